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
//! - conditional writes, since concurrent writers are detected only at a common coordinator.

use wire::{Kind, WriteItem};

/// Returns whether a write of these items stays with its first owner for as long as that answers.
pub(crate) fn has_write_affinity(items: &[WriteItem]) -> bool {
    items.iter().any(|item| {
        let mut kinds = item.edits.iter().map(|edit| edit.kind);
        item.only_if_current || kinds.any(depends_on_coordinator)
    })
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
    use serde_bytes::ByteBuf;

    use super::{Kind, WriteItem, has_write_affinity};
    use wire::{Edit, Mutation};

    fn item(only_if_current: bool, edits: &[(Kind, Mutation)]) -> WriteItem {
        let edit = |(kind, mutation): &(Kind, Mutation)| Edit::of_key(*kind, mutation.clone());
        WriteItem {
            sort: ByteBuf::new(),
            edits: edits.iter().map(edit).collect(),
            context: ByteBuf::new(),
            only_if_current,
        }
    }

    #[test]
    fn affinity_depends_on_the_kind_and_on_conditions_alone() {
        let bytes = || ByteBuf::from("x");
        let put = (Kind::Value, Mutation::Put(bytes()));
        let add = (Kind::Set, Mutation::Add(vec![bytes()]));
        let remove = (Kind::Set, Mutation::Remove(vec![bytes()]));
        let plain = item(false, &[put.clone(), add, remove]);
        let conditional = item(true, std::slice::from_ref(&put));
        let spend = (Kind::BoundedCounter, Mutation::Increment(-1));
        let spending = item(false, &[put, spend]);
        assert!(!has_write_affinity(std::slice::from_ref(&plain)));
        assert!(has_write_affinity(&[plain.clone(), conditional]));
        assert!(has_write_affinity(&[plain, spending]));
    }
}
