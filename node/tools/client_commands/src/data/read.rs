//! Reads a key or field of any kind, and prints it.

use serde_json::{Value, json};

use super::options::ReadOptions;
use super::render::{note_ttl, print_state, state_json};
use super::target::{TargetArgs, TargetHandle};
use super::{CommandEnv, kinds};
use crate::exit::{Exit, UsageError};
use crate::record_options::plain_record;
use starling::{FieldState, Found, Kind};
use views::record::RecordForm;
use views::text::milliseconds;

/// Reads a key or field of one of the `allowed` kinds, and prints it.
pub(super) async fn run(
    env: &CommandEnv,
    target: &TargetArgs,
    allowed: &[Kind],
    options: &ReadOptions,
) -> anyhow::Result<Exit> {
    let kind = target.kind(env, allowed).await?;
    let query = options.apply(env, target.handle(env).state(kind))?;
    let found = query.await?;
    let state = FieldState::from(found.value().clone());
    print(env, target, options, kind, &state, &found)
}

/// Reads a key or field of any kind. If the kind of a field is not given, this reads the enclosing
/// map, which contains the kinds.
pub(super) async fn run_any(
    env: &CommandEnv,
    target: &TargetArgs,
    options: &ReadOptions,
) -> anyhow::Result<Exit> {
    let TargetHandle::Field(map, name) = target.handle(env) else {
        return run(env, target, &kinds(), options).await;
    };
    if target.kind.is_some() {
        return run(env, target, &kinds(), options).await;
    }
    let found = options.apply(env, map.read())?.await?;
    let all: Vec<(Kind, &FieldState)> = found
        .value()
        .iter()
        .filter(|(own, ..)| own.as_ref() == name)
        .map(|(_, kind, state)| (kind, state))
        .collect();
    if all.is_empty() {
        if env.output.is_json() {
            env.output.json(&answer(target, None, &found))?;
        }
        env.output.note("there is no such field");
        return Ok(Exit::Failed);
    }
    if all.len() > 1 && env.value_file.is_named() {
        let why = "this name has fields of several kinds; no file was written: pass --kind";
        return Err(UsageError(why.to_owned()).into());
    }
    let mut exit = Exit::Done;
    for (kind, state) in &all {
        if all.len() > 1 {
            env.output.note(format_args!(
                "as a {kind} (--kind {kind} reads only this one):"
            ));
        }
        exit = exit.max(print(env, target, options, *kind, state, &found)?);
    }
    Ok(exit)
}

/// Reads a document, and prints it as a plain record.
pub(super) async fn run_record(
    env: &CommandEnv,
    target: &TargetArgs,
    form: &RecordForm,
    options: &ReadOptions,
) -> anyhow::Result<Exit> {
    if target.field.is_some() {
        let why = "a record is a whole document; nothing was sent: remove --field or --records";
        return Err(UsageError(why.to_owned()).into());
    }
    let found = options.apply(env, target.handle(env).map().read())?.await?;
    if found.value().is_empty() {
        env.output.note("there is no such document");
        return Ok(Exit::Failed);
    }
    env.output
        .json(&plain_record(form, &target.key.key(), found.value())?)?;
    print_notes(env, options, &found);
    Ok(Exit::Done)
}

fn print<T>(
    env: &CommandEnv,
    target: &TargetArgs,
    options: &ReadOptions,
    kind: Kind,
    state: &FieldState,
    found: &Found<T>,
) -> anyhow::Result<Exit> {
    let output = env.output;
    env.value_file.write(state)?;
    if output.is_json() {
        output.json(&answer(target, Some((kind, state)), found))?;
    } else {
        if !env.value_file.is_named() {
            print_state(state, output)?;
        }
        print_notes(env, options, found);
    }
    Ok(report_missing(env, state))
}

fn print_notes<T>(env: &CommandEnv, options: &ReadOptions, found: &Found<T>) {
    note_ttl(found.ttl(), env.output);
    if options.show_context {
        let token = found.context().to_token();
        env.output.note(format_args!("context: {token}"));
    }
}

fn answer<T>(target: &TargetArgs, state: Option<(Kind, &FieldState)>, found: &Found<T>) -> Value {
    let mut all = target.json();
    all["kind"] = json!(state.map(|(kind, _)| kind.name()));
    all["state"] = json!(state.map(|(_, state)| state_json(state)));
    all["context"] = json!(found.context().to_token());
    all["ttl_ms"] = json!(found.ttl().map(milliseconds));
    all["answered"] = json!(found.answered());
    all["node"] = json!(found.node().to_string());
    all
}

/// Notes a missing value or siblings, and returns the exit code.
fn report_missing(env: &CommandEnv, state: &FieldState) -> Exit {
    let exit = exit_of(state);
    match state {
        _ if exit == Exit::Failed => env.output.note("there is no value"),
        FieldState::Value(siblings) if exit == Exit::Conflict => env.output.note(format_args!(
            "{} siblings: concurrent writes, all of them kept. Merge them, and put the result with \
             --context (get --show-context prints it)",
            siblings.len()
        )),
        _ => {}
    }
    exit
}

/// Returns the exit code for a value that was read. A missing value is a failure, so that scripts
/// notice it.
pub(super) fn exit_of(state: &FieldState) -> Exit {
    match state {
        FieldState::Value(siblings) => match siblings.len() {
            0 => Exit::Failed,
            1 => Exit::Done,
            _ => Exit::Conflict,
        },
        FieldState::Register(None) | FieldState::Number(None) => Exit::Failed,
        _ => Exit::Done,
    }
}
