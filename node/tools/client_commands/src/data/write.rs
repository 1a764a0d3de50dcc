//! Runs a write with its options, and prints the result.

use serde_json::json;

use super::CommandEnv;
use super::operation::FirstTry;
use super::options::WriteOptions;
use super::render::{note_ttl, print_state, state_json};
use super::target::TargetArgs;
use crate::exit::Exit;
use starling::{FieldState, Write, Written};
use views::text::milliseconds;

/// Applies the options to a write, runs it, and prints the result.
pub(super) async fn run<M>(
    env: &CommandEnv,
    target: &TargetArgs,
    options: &WriteOptions,
    write: Write<M>,
) -> anyhow::Result<Exit> {
    let first_try = FirstTry::of(options.operation);
    let written = options.apply(env, write)?.await;
    let written = written.map_err(|error| first_try.explain(error))?;
    print(env, target, options, &written)?;
    Ok(Exit::Done)
}

/// Works like [`run`], but writes only if the key is empty.
pub(super) async fn create<M>(
    env: &CommandEnv,
    target: &TargetArgs,
    options: &WriteOptions,
    write: Write<M>,
) -> anyhow::Result<Exit> {
    let first_try = FirstTry::of(options.operation);
    let written = options.apply(env, write.only_if_unchanged())?.await;
    let written = written.map_err(|error| first_try.explain_condition(error))?;
    print(env, target, options, &written)?;
    Ok(Exit::Done)
}

fn print(
    env: &CommandEnv,
    target: &TargetArgs,
    options: &WriteOptions,
    written: &Written,
) -> anyhow::Result<()> {
    let output = env.output;
    let state = written.state().cloned().map(FieldState::from);
    if output.is_json() {
        let mut answer = target.json();
        answer["acks"] = json!(written.acks());
        answer["stand_ins"] = json!(written.stand_ins());
        answer["owners"] = json!(written.owners());
        answer["repeated"] = json!(written.is_repeated());
        answer["new"] = json!(written.is_new());
        answer["node"] = json!(written.node().to_string());
        answer["context"] = json!(written.context().to_token());
        answer["state"] = json!(state.as_ref().map(state_json));
        answer["ttl_ms"] = json!(written.ttl().map(milliseconds));
        output.json(&answer)?;
        return Ok(());
    }
    if let Some(state) = &state {
        print_state(state, output)?;
        note_ttl(written.ttl(), output);
    } else if options.return_value {
        output.note("the write succeeded, but the key's state could not be returned: read the key");
    }
    if written.stand_ins() > 0 {
        output.note(stand_in_note(written));
    }
    if written.is_repeated() {
        output.note("this operation was already applied, and counts once");
    }
    if options.show_context {
        output.note(format_args!("context: {}", written.context().to_token()));
    }
    Ok(())
}

/// Says how many owners and stand-ins have accepted a write.
fn stand_in_note(written: &Written) -> String {
    let stand_ins = written.stand_ins();
    let owners = written.owners();
    let reached = written.acks() - stand_ins;
    let word = if stand_ins == 1 {
        "stand-in"
    } else {
        "stand-ins"
    };
    format!(
        "reached {reached} of {owners} owners and {stand_ins} {word}, which will pass the write on \
         when the other owners are back"
    )
}
