//! Refuses what would seem to work, but lacks the guarantee for which clients send it: a lock that
//! can get two holders, and a transaction that can be half done.

use super::Front;
use super::request::Step;
use crate::commands::{Call, Command, LockSign, NO_REDISSON, Writes, option_for_lock};
use crate::log::ClientInfo;
use crate::resp::Reply;
use crate::store::Store;

/// Refuses a call that takes an unsafe lock. If it may be no lock, the call is only logged.
pub(super) fn check_lock(
    front: &Front,
    client: &ClientInfo,
    command: &Command,
    call: &Call,
) -> Result<(), Reply> {
    if call.takes_lock_of_redisson() {
        return Err(Reply::unsupported(NO_REDISSON));
    }
    match call.lock_sign(command) {
        None => {}
        Some(_) if front.store.settings.is_strong(&call.key) => {}
        Some(LockSign::Named(option)) => return Err(weak_lock(&option)),
        Some(LockSign::Token) => front.log.warn_of_lock(client),
    }
    Ok(())
}

/// Refuses a transaction that takes an unsafe lock by writing the key that it watches.
pub(super) fn check_watched(store: &Store, steps: &[Step]) -> Result<(), Reply> {
    let write = writes(steps).find(|call| call.writes != Writes::Delete);
    let write = write.filter(|call| !store.settings.is_strong(&call.key));
    match write.and_then(|call| option_for_lock(&call.key)) {
        Some(option) => Err(weak_lock(&option)),
        None => Ok(()),
    }
}

/// Refuses a transaction that writes several keys.
pub(super) fn check_atomic(store: &Store, steps: &[Step]) -> Result<(), Reply> {
    if store.settings.allows_partial_multi {
        return Ok(());
    }
    let mut writes = writes(steps);
    match writes.next() {
        Some(first) if writes.any(|call| call.key != first.key) => {
            Err(Reply::Refusal(WRITES_SEVERAL_KEYS.to_owned()))
        }
        _ => Ok(()),
    }
}

fn writes(steps: &[Step]) -> impl Iterator<Item = &Call> {
    let calls = steps.iter().flatten().flat_map(|plan| &plan.calls);
    calls.filter(|call| call.writes != Writes::Never)
}

fn weak_lock(option: &str) -> Reply {
    Reply::refused(format_args!(
        "this lock needs {option} at all fronts, or it could get two holders; the lock was not \
         taken"
    ))
}

const WRITES_SEVERAL_KEYS: &str = "EXECABORT a MULTI that writes several keys is not atomic, and \
    can be seen or left half done; nothing was done: keep the values in one hash. If the MULTI is \
    only a pipeline, start the front with --allow-partial-multi";
