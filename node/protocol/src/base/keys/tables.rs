//! The keys of the tables `dotlog`, `records` and `meta`. Each contains its vnode.

use crate::base::keys::RowKey;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use crdt::{Actor, Dot, OpId};
use ring::{PartitionId, ReplicaCount, VnodeId};

/// A range of keys: the inclusive start and the exclusive end.
pub type Bounds = (Vec<u8>, Vec<u8>);

/// The smallest key that is greater than `key`.
pub fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// The common part of all keys of a vnode in these tables.
pub fn vnode_prefix(vnode: VnodeId) -> [u8; 5] {
    let [a, b, c, d] = vnode.partition.0.to_be_bytes();
    [u8::from(vnode.n), a, b, c, d]
}

/// The first key after all keys of a vnode.
pub fn vnode_end(vnode: VnodeId) -> Vec<u8> {
    match vnode.partition.0.checked_add(1) {
        Some(next) => [&[u8::from(vnode.n)][..], &next.to_be_bytes()].concat(),
        None => vec![u8::from(vnode.n) + 1],
    }
}

/// The dotlog key of an event.
pub fn event_key(vnode: VnodeId, dot: Dot) -> Vec<u8> {
    let mut encoder = Encoder::with_capacity(29);
    encoder.raw(&vnode_prefix(vnode));
    dot.actor.encode(&mut encoder);
    encoder.u64(dot.counter);
    encoder.finish()
}

/// The dot in a dotlog key.
pub fn dot_of_event_key(key: &[u8]) -> Result<Dot, DecodeError> {
    let rest = key.get(5..).ok_or(DecodeError::Truncated {
        field: "dotlog key",
    })?;
    let mut decoder = Decoder::new(rest);
    let actor = Actor::decode(&mut decoder)?;
    let counter = decoder.u64("dotlog key's counter")?;
    decoder.finish()?;
    Ok(Dot::new(actor, counter))
}

/// The dots in a trimmed range of the dotlog, from the key of the first event to the successor of
/// the last. Empty if the range covers a whole vnode.
pub fn dots_of_event_keys(from: &[u8], to: &[u8]) -> DotSet {
    let mut dots = DotSet::default();
    let last = to.strip_suffix(&[0]).map(dot_of_event_key);
    if let (Ok(first), Some(Ok(last))) = (dot_of_event_key(from), last) {
        dots.insert_range(first.actor, first.counter, last.counter);
    }
    dots
}

/// The key of an operation's record.
pub fn record_key(vnode: VnodeId, op: OpId) -> Vec<u8> {
    let mut encoder = Encoder::with_capacity(29);
    encoder.raw(&vnode_prefix(vnode));
    op.encode(&mut encoder);
    encoder.finish()
}

/// The key of a vnode's checkpoint.
pub fn checkpoint_key(vnode: VnodeId) -> Vec<u8> {
    [&b"vnode"[..], &vnode_prefix(vnode)].concat()
}

/// The key of the marker that a vnode is catching up.
pub fn catch_up_key(vnode: VnodeId) -> Vec<u8> {
    [&b"behind"[..], &vnode_prefix(vnode)].concat()
}

/// The key of the missing causes of a vnode.
pub fn missing_causes_key(vnode: VnodeId) -> Vec<u8> {
    [&b"borrowed"[..], &vnode_prefix(vnode)].concat()
}

/// The key that stores the progress of a vnode's full sync.
pub fn full_sync_key(vnode: VnodeId) -> Vec<u8> {
    [&b"syncing"[..], &vnode_prefix(vnode)].concat()
}

/// The key of the marker that the rows of a vnode are being settled after a full sync.
pub fn settling_key(vnode: VnodeId) -> Vec<u8> {
    [&b"settling"[..], &vnode_prefix(vnode)].concat()
}

/// The key of the summary of a vnode's event log and records.
pub fn summary_key(vnode: VnodeId) -> Vec<u8> {
    [&b"summary"[..], &vnode_prefix(vnode)].concat()
}

/// The key of the marker that a vnode votes on strong keys.
pub fn voter_key(vnode: VnodeId) -> Vec<u8> {
    [&b"voter"[..], &vnode_prefix(vnode)].concat()
}

/// The range of the [`voter_key`]s of all vnodes.
pub fn voter_range() -> Bounds {
    (b"voter".to_vec(), b"votes".to_vec())
}

/// The key of a vnode's pledge.
pub fn pledge_key(vnode: VnodeId) -> Vec<u8> {
    [&b"pledge"[..], &vnode_prefix(vnode)].concat()
}

/// The key of the marker that an operation was applied more than once.
pub fn duplicate_key(vnode: VnodeId, op: OpId) -> Vec<u8> {
    [DUPLICATE, &record_key(vnode, op)].concat()
}

/// The range of a vnode's [`duplicate_key`]s.
pub fn duplicate_range(vnode: VnodeId) -> Bounds {
    let from = [DUPLICATE, &vnode_prefix(vnode)].concat();
    (from, [DUPLICATE, &vnode_end(vnode)].concat())
}

/// Extracts the [`record_key`] from a [`duplicate_key`].
pub fn record_of_duplicate_key(key: &[u8]) -> &[u8] {
    key.strip_prefix(DUPLICATE).unwrap_or_default()
}

/// The key of the marker that a vnode is damaged and quarantined.
pub fn damaged_key(vnode: VnodeId) -> Vec<u8> {
    [&b"damaged"[..], &vnode_prefix(vnode)].concat()
}

/// The range of the [`checkpoint_key`]s of all vnodes.
pub fn checkpoint_range() -> (Vec<u8>, Vec<u8>) {
    (b"vnode".to_vec(), b"vnodf".to_vec())
}

/// Converts a [`checkpoint_key`] to the same vnode's [`catch_up_key`]; `None` for any other key.
pub fn catch_up_key_beside(checkpoint: &[u8]) -> Option<Vec<u8>> {
    let vnode = checkpoint.strip_prefix(b"vnode")?;
    Some([&b"behind"[..], vnode].concat())
}

/// Extracts the vnode from a [`checkpoint_key`]; `None` for any other key.
pub fn vnode_of_checkpoint(key: &[u8]) -> Option<VnodeId> {
    let (&n, partition) = key.strip_prefix(b"vnode")?.split_first()?;
    Some(VnodeId {
        n: ReplicaCount::new(n).ok()?,
        partition: PartitionId(u32::from_be_bytes(partition.try_into().ok()?)),
    })
}

/// The key of the marker that a range of a vnode was cleared, but is not purged yet.
pub fn cleared_key(vnode: VnodeId, row: &RowKey) -> Vec<u8> {
    [CLEARED, &vnode_prefix(vnode), row.as_bytes()].concat()
}

/// The range of a vnode's [`cleared_key`]s.
pub fn cleared_range(vnode: VnodeId) -> Bounds {
    let from = [CLEARED, &vnode_prefix(vnode)].concat();
    let to = [CLEARED, &vnode_end(vnode)].concat();
    (from, to)
}

/// Extracts the clear's row key from a [`cleared_key`].
pub fn row_of_cleared_key(key: &[u8]) -> Result<RowKey, DecodeError> {
    let truncated = DecodeError::Truncated {
        field: "cleared key",
    };
    RowKey::decode(key.get(CLEARED.len() + 5..).ok_or(truncated)?)
}

const CLEARED: &[u8] = b"cleared";
const DUPLICATE: &[u8] = b"twice";
