//! Derives operation ids, by which a write that arrives twice counts once.

use crate::context::hash;
use wire::{Key, OperationId};

/// The sequence number of a client's first operation.
pub(crate) const FIRST_SEQUENCE: u64 = 1;

/// Returns the operation id for an idempotency key and a key. It is the same in every process at
/// any time.
pub(crate) fn of_idempotency_key(bucket: &str, key: &Key, idempotency_key: &str) -> OperationId {
    let part = |domain| hash(domain, bucket, key, idempotency_key.as_bytes());
    OperationId {
        client: (part(UPPER), part(LOWER)),
        sequence: 0,
    }
}

/// Returns the id for the writes of an update. No other operation uses it. So if a node refuses it
/// as used, this update was applied.
pub(crate) fn of_update(update: OperationId, bucket: &str, key: &Key) -> OperationId {
    let (high, low) = update.client;
    let more = [high, low, update.sequence].map(u64::to_be_bytes).concat();
    let part = |domain| hash(domain, bucket, key, &more);
    OperationId {
        client: (part(UPPER_OF_UPDATE), part(LOWER_OF_UPDATE)),
        sequence: update.sequence,
    }
}

/// Returns the id of one round of a strong update.
pub(crate) fn of_round(update: OperationId, round: u64, bucket: &str, key: &Key) -> OperationId {
    let round = OperationId {
        sequence: round,
        ..of_update(update, bucket, key)
    };
    OperationId {
        sequence: OperationId::UPDATE_ROUND,
        ..of_update(round, bucket, key)
    }
}

/// The hash domains of operation ids. Contexts and cursors have others.
const UPPER: u128 = 2;
const LOWER: u128 = 3;
const UPPER_OF_UPDATE: u128 = 6;
const LOWER_OF_UPDATE: u128 = 7;

#[cfg(test)]
mod tests {
    use super::{Key, OperationId, of_idempotency_key, of_update};

    #[test]
    fn an_idempotency_key_stands_for_one_operation_on_one_key() {
        let id = |bucket, key, name| of_idempotency_key(bucket, &Key::from(key), name);
        assert_eq!(id("b", "k", "order-42"), id("b", "k", "order-42"));
        assert_ne!(id("b", "k", "order-42"), id("b", "k", "order-43"));
        assert_ne!(id("b", "k", "order-42"), id("b", "l", "order-42"));
        assert_ne!(id("b", "k", "order-42"), id("c", "k", "order-42"));
        assert_ne!(id("b", "k", "x").client.0, id("b", "k", "x").client.1);
    }

    #[test]
    fn the_writes_of_an_update_have_an_id_of_their_own() {
        let given = OperationId {
            client: (1, 2),
            sequence: 3,
        };
        let id = |bucket, key| of_update(given, bucket, &Key::from(key));
        assert_eq!(id("b", "k"), id("b", "k"));
        for other in [given, id("b", "l"), id("c", "k")] {
            assert_ne!(id("b", "k"), other);
        }
    }
}
