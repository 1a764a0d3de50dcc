//! `get`, `put` and `delete` of strong keys.

use serde_json::json;

use super::CommandEnv;
use super::operation::FirstTry;
use super::options::{ReadOptions, WriteOptions};
use super::read::exit_of;
use super::render::{note_ttl, print_state, state_json};
use super::target::TargetArgs;
use crate::exit::{Exit, UsageError};
use starling::{BucketProperties, FieldState, StrongCall, StrongWritten};
use views::text::milliseconds;

/// Returns whether a command names a strong bucket.
pub(super) async fn is_meant(env: &CommandEnv, target: &TargetArgs) -> bool {
    let found = env.client.find_bucket(&target.key.bucket).await;
    found.is_ok_and(|bucket| bucket.as_ref().is_some_and(BucketProperties::is_strong))
}

pub(super) async fn get(
    env: &CommandEnv,
    target: &TargetArgs,
    options: &ReadOptions,
) -> anyhow::Result<Exit> {
    refuse(env, target, &options.weak_options())?;
    let found = timed(
        env,
        env.client
            .strong(&target.key.bucket)
            .get_with_ttl(target.key.key()),
    )
    .await?;
    let (found, ttl) = found.unzip();
    let ttl = ttl.flatten();
    let (value, version) = found.map(|found| (found.value, found.version)).unzip();
    let state = FieldState::Value(value.into_iter().collect());
    env.value_file.write(&state)?;
    let output = env.output;
    if output.is_json() {
        let mut answer = target.json();
        answer["kind"] = json!("strong");
        answer["state"] = state_json(&state);
        // As text, because JavaScript would round it.
        answer["version"] = json!(version.map(|version| version.to_string()));
        answer["ttl_ms"] = json!(ttl.map(milliseconds));
        output.json(&answer)?;
    } else {
        if !env.value_file.is_named() {
            print_state(&state, output)?;
        }
        note_ttl(ttl, output);
        output.note(version.map_or_else(
            || "there is no value".to_owned(),
            |version| format!("version: {version}"),
        ));
    }
    Ok(exit_of(&state))
}

pub(super) async fn write(
    env: &CommandEnv,
    target: &TargetArgs,
    options: &WriteOptions,
    if_version: Option<u64>,
    mut write: StrongCall<StrongWritten>,
) -> anyhow::Result<Exit> {
    refuse(env, target, &options.weak_options())?;
    if let Some(version) = if_version {
        write = write.if_version(version);
    }
    if let Some(ttl) = options.ttl {
        write = write.ttl(ttl);
    }
    if let Some(operation) = options.operation {
        write = write
            .operation_id(operation.id)
            .tried_before(operation.age());
    }
    if let Some(name) = &options.idempotency_key {
        write = write.idempotency_key(name);
    }
    let first_try = FirstTry::of(options.operation);
    let written = timed(env, write).await;
    let written = written.map_err(|error| first_try.explain_condition(error))?;
    let output = env.output;
    let version = Some(written.version()).filter(|&version| version != 0);
    if output.is_json() {
        let mut answer = target.json();
        answer["version"] = json!(version.map(|version| version.to_string()));
        answer["repeated"] = json!(written.is_repeated());
        output.json(&answer)?;
        return Ok(Exit::Done);
    }
    if written.is_repeated() {
        output.note("this operation was already applied, and counts once");
    }
    if let Some(version) = version {
        output.note(format_args!("version: {version}"));
    }
    Ok(Exit::Done)
}

fn timed<T>(env: &CommandEnv, call: StrongCall<T>) -> StrongCall<T> {
    match env.timeout {
        Some(timeout) => call.timeout(timeout),
        None => call,
    }
}

/// Refuses the first of these options that is given.
fn refuse(
    env: &CommandEnv,
    target: &TargetArgs,
    options: &[(&str, bool)],
) -> Result<(), UsageError> {
    let common = [
        ("--field", target.field.is_some()),
        ("--session", env.session.is_some()),
    ];
    match options
        .iter()
        .chain(&common)
        .find(|(_, is_given)| *is_given)
    {
        Some((name, _)) => {
            let advice = match *name {
                "--if-unchanged" | "--if-current" => "use --if-version",
                _ => "leave it out",
            };
            Err(UsageError(format!(
                "{name} does not apply to a strong key, which has one value and a version, and \
                 always needs a majority; nothing was sent: {advice}"
            )))
        }
        None => Ok(()),
    }
}
