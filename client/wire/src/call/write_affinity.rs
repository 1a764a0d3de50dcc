//! Write affinity: which writes go to their first owner even if it is slow.
//!
//! A coordinator applies a write to the state that it has seen of the key. Most writes can go to
//! any coordinator, as long as the writes of one client go to the same one: a removal without a
//! context removes what its coordinator has seen, which should include the client's own earlier
//! writes. That is why either all writes of a kind may move away from a slow node, or none.
//!
//! These writes have affinity, because the coordinator matters for their result:
//!
//! - bounded counters, since each node spends from its own rights;
//! - lists, since an item is placed between the items that the coordinator has seen;
//! - sets in which a removal wins and flags in which disabling wins, since writes to these affect
//!   only what the coordinator has seen;
//! - conditional writes, since each change of their coordinator takes a new term;
//! - deletes of values, since a concurrent update at another coordinator would undo them;
//! - writes that return their value, for the same reason;
//! - writes with a time to live, since two coordinators would each begin a life of the key;
//! - writes with an idempotency key, since the program may repeat them.
//!
//! All of them go to a second owner after a short silence of the first. Those that a majority must
//! choose also stay with a first owner that is only busy, because that owner usually has the term.

use super::request::is_of_idempotency_key;
use crate::{Edit, Kind, Mutation, NO_TTL, WriteItem, WriteRequest};

/// Returns whether a write stays with its first owner for as long as that answers.
pub(super) fn has_write_affinity(write: &WriteRequest) -> bool {
    let mut edits = write.items.iter().flat_map(|item| &item.edits);
    write.ttl_ms.is_some_and(|ttl_ms| ttl_ms != NO_TTL)
        || needs_one_coordinator(write)
        || is_of_idempotency_key(write.operation)
        || (write.items.iter()).any(|item| item.only_if_current || deletes(item, Kind::Value))
        || edits.any(|edit| edit.expiry().is_some() || depends_on_coordinator(edit.kind))
}

/// Returns whether a write leaves its first owner only if that seems to have failed.
pub(super) fn needs_one_coordinator(write: &WriteRequest) -> bool {
    let mut items = write.items.iter();
    write.return_value || items.any(|item| promises_one_winner(item) || deletes(item, Kind::Map))
}

/// `only_if_current` alone does not: it makes siblings rare, and a second winner only leaves one.
fn promises_one_winner(item: &WriteItem) -> bool {
    item.fingerprint.is_some() || !item.requirements.is_empty()
}

fn deletes(item: &WriteItem, kind: Kind) -> bool {
    item.edits == [Edit::of_key(kind, Mutation::Delete)]
}

fn depends_on_coordinator(kind: Kind) -> bool {
    match kind {
        Kind::BoundedCounter | Kind::List | Kind::RemoveSet | Kind::DisableFlag => true,
        Kind::Value
        | Kind::Counter
        | Kind::Set
        | Kind::Register
        | Kind::Max
        | Kind::Min
        | Kind::Flag
        | Kind::GrowSet
        | Kind::Sketch
        | Kind::Map => false,
    }
}

#[cfg(test)]
mod tests {
    use super::{Kind, WriteRequest, has_write_affinity};
    use crate::{Edit, Expiry, Mutation};

    fn increment(change: impl FnOnce(&mut WriteRequest)) -> WriteRequest {
        let mut write = crate::call::tests::write(Mutation::Increment(1));
        change(&mut write);
        write
    }

    #[test]
    fn writes_whose_result_depends_on_the_coordinator_have_affinity() {
        let spend = Edit::of_key(Kind::BoundedCounter, Mutation::Increment(-1));
        let extend = Edit::of_expiry(Expiry::AtLeast(1));
        let delete = Edit::of_key(Kind::Map, Mutation::Delete);
        assert!(!has_write_affinity(&increment(|_| ())));
        for write in [
            increment(|write| write.items[0].edits = vec![delete]),
            increment(|write| write.items[0].only_if_current = true),
            increment(|write| write.items[0].edits.push(spend)),
            increment(|write| write.items[0].edits.push(extend)),
            increment(|write| write.return_value = true),
            increment(|write| write.ttl_ms = Some(1)),
            increment(|write| write.operation.sequence = 0),
        ] {
            assert!(has_write_affinity(&write), "{write:?}");
        }
    }
}
