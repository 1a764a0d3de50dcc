//! How much a request counts towards the bytes on their way to a node.
//!
//! Large requests take turns. If many were sent at once, they would share the network, run out of
//! time, and send all their bytes again.

use crate::client::call::as_write;
use wire::{Mutation, Request};

/// Returns the weight of a request, in units of [`UNIT`] bytes. Requests below one unit weigh
/// nothing.
pub(super) fn weight(request: &Request) -> u32 {
    let edits = as_write(request).into_iter().flat_map(|write| &write.items);
    let edits = edits.flat_map(|item| &item.edits);
    let bytes: usize = edits.map(|edit| size(&edit.mutation)).sum();
    u32::try_from(bytes / UNIT).unwrap_or(u32::MAX).min(ROOM)
}

fn size(mutation: &Mutation) -> usize {
    match mutation {
        Mutation::Put(value) => value.len(),
        Mutation::Add(elements)
        | Mutation::Remove(elements)
        | Mutation::Insert {
            items: elements, ..
        } => elements.iter().map(|element| element.len()).sum(),
        Mutation::Delete | Mutation::Increment(_) | Mutation::Offer(_) | Mutation::Switch(_) => 0,
    }
}

const UNIT: usize = 64 << 10;
/// The weight of all large requests that are on their way to a node at one time: 2 MiB.
pub(super) const ROOM: u32 = 32;

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::{Mutation, ROOM, Request, UNIT, weight};
    use wire::{Edit, OperationId, WriteItem, WriteRequest};

    fn write(mutation: Mutation) -> Request {
        let edit = Edit {
            path: Vec::new(),
            kind: wire::Kind::Value,
            mutation,
        };
        Request::Write(WriteRequest {
            bucket: "b".to_owned(),
            partition: ByteBuf::new(),
            items: vec![WriteItem {
                sort: ByteBuf::new(),
                edits: vec![edit],
                context: ByteBuf::new(),
                only_if_current: false,
            }],
            operation: OperationId {
                client: (1, 1),
                sequence: 1,
            },
            age_ms: 0,
            ttl_ms: None,
            w: None,
            durability: None,
            return_value: false,
            timeout_ms: 1,
            sloppy: None,
            pw: None,
        })
    }

    #[test]
    fn only_large_requests_have_a_weight_and_each_fits() {
        let of = |length| weight(&write(Mutation::Put(ByteBuf::from(vec![0; length]))));
        assert_eq!([of(0), of(UNIT - 1), of(UNIT), of(3 * UNIT)], [0, 0, 1, 3]);
        assert_eq!(of(100 * UNIT), ROOM);
        let elements = vec![ByteBuf::from(vec![0; 4_096]); 32];
        assert_eq!(weight(&write(Mutation::Add(elements))), 2);
        assert_eq!(weight(&Request::Topology), 0);
    }
}
