//! Avoids the record lookup for operations that are certainly new, as most writes are.
//!
//! A client numbers its operations, so an operation above the client's highest recorded number has
//! no record. Operations with an idempotency key have the number 0 and a client id of their own,
//! and are always looked up.

use std::collections::BTreeMap;

use crdt::OpId;

/// The highest recorded number of each client.
#[derive(Debug, Default)]
pub(super) struct Newest {
    numbers: BTreeMap<u128, u64>,
    /// The map overflowed, so a client without an entry may have records.
    is_partial: bool,
    /// The stored records have not been scanned yet, so any operation may have a record.
    is_unknown: bool,
}

impl Newest {
    /// Returns the state of a vnode that has not read its records yet.
    pub(super) fn unknown() -> Self {
        Self {
            is_unknown: true,
            ..Self::default()
        }
    }

    /// Notes the record of an operation.
    pub(super) fn note(&mut self, id: OpId) {
        if id.sequence == 0 {
            return;
        }
        if let Some(number) = self.numbers.get_mut(&id.client) {
            *number = id.sequence.max(*number);
        } else if self.numbers.len() < MOST_CLIENTS {
            self.numbers.insert(id.client, id.sequence);
        } else {
            self.is_partial = true;
        }
    }

    /// Returns true if the operation certainly has no stored record.
    pub(super) fn is_new(&self, id: OpId) -> bool {
        match self.numbers.get(&id.client) {
            _ if self.is_unknown => false,
            Some(&number) => id.sequence > number,
            None => id.sequence > 0 && !self.is_partial,
        }
    }
}

/// The most clients that a vnode tracks, in about 10 KiB.
const MOST_CLIENTS: usize = 256;

#[cfg(test)]
mod tests {
    use super::{MOST_CLIENTS, Newest, OpId};

    fn id(client: usize, sequence: u64) -> OpId {
        let client = client as u128;
        OpId { client, sequence }
    }

    #[test]
    fn only_an_operation_after_all_recorded_ones_of_its_client_is_new() {
        let mut newest = Newest::default();
        assert!(newest.is_new(id(1, 1)));
        newest.note(id(1, 5));
        newest.note(id(1, 3));
        assert!(!newest.is_new(id(1, 4)) && !newest.is_new(id(1, 5)));
        assert!(newest.is_new(id(1, 6)) && newest.is_new(id(2, 1)));
        assert!(!newest.is_new(id(2, 0)), "it has an idempotency key");
    }

    #[test]
    fn clients_beyond_the_limit_are_always_looked_up() {
        let mut newest = Newest::default();
        (0..MOST_CLIENTS).for_each(|client| newest.note(id(client, 1)));
        assert!(newest.is_new(id(MOST_CLIENTS, 1)));
        newest.note(id(MOST_CLIENTS, 1));
        assert!(!newest.is_new(id(MOST_CLIENTS, 2)) && !newest.is_new(id(MOST_CLIENTS + 1, 1)));
        assert!(newest.is_new(id(0, 2)));
    }
}
