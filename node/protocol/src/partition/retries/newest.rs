//! Which operations certainly have no record.
//!
//! A client numbers its operations. So one with a higher number than all recorded ones of its
//! client is new, and the store need not be searched for it. That is so for most writes. Operations
//! with an idempotency key have the number 0, and each has a client of its own: these are always
//! searched for.

use std::collections::BTreeMap;

use crdt::OpId;

/// The highest recorded number of each client.
#[derive(Debug, Default)]
pub(super) struct Newest {
    numbers: BTreeMap<u128, u64>,
    /// There were more clients than there is room for.
    is_partial: bool,
    /// There are records that were not noted.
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

    /// Is it certain that this operation has no record?
    pub(super) fn is_new(&self, id: OpId) -> bool {
        match self.numbers.get(&id.client) {
            _ if self.is_unknown => false,
            Some(&number) => id.sequence > number,
            None => id.sequence > 0 && !self.is_partial,
        }
    }
}

/// Clients that a vnode remembers. They take about 10 KiB.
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
    fn with_too_many_clients_nothing_is_known_of_the_others() {
        let mut newest = Newest::default();
        (0..MOST_CLIENTS).for_each(|client| newest.note(id(client, 1)));
        assert!(newest.is_new(id(MOST_CLIENTS, 1)));
        newest.note(id(MOST_CLIENTS, 1));
        assert!(!newest.is_new(id(MOST_CLIENTS, 2)) && !newest.is_new(id(MOST_CLIENTS + 1, 1)));
        assert!(newest.is_new(id(0, 2)));
    }
}
