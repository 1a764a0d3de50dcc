//! The keys of journals and of the subscriptions that keep them ([`crate::journal`]).

use crate::base::keys::{Bounds, KeyPrefix, RESERVED_BUCKET, RowKey, vnode_end, vnode_prefix};
use crdt::Dot;
use crdt::codec::Encoder;
use crdt::kinds::Leaf;
use ring::{BucketId, QBits, VnodeId};

/// The key of a journal's state.
pub(crate) fn journal_key(vnode: VnodeId, bucket: BucketId) -> Vec<u8> {
    [JOURNAL, &vnode_prefix(vnode), &bucket.0.to_be_bytes()].concat()
}

/// The range of a vnode's [`journal_key`]s.
pub(crate) fn journal_range(vnode: VnodeId) -> Bounds {
    let from = [JOURNAL, &vnode_prefix(vnode)].concat();
    (from, [JOURNAL, &vnode_end(vnode)].concat())
}

/// The key of the entry of an event in a journal.
pub(crate) fn entry_key(vnode: VnodeId, bucket: BucketId, dot: Dot) -> Vec<u8> {
    let mut encoder = Encoder::with_capacity(44);
    encoder.raw(ENTRY);
    encoder.raw(&vnode_prefix(vnode));
    encoder.u64(bucket.0);
    dot.actor.encode(&mut encoder);
    encoder.u64(dot.counter);
    encoder.finish()
}

/// The range of the entries of all journals of a vnode.
pub(crate) fn entry_range(vnode: VnodeId) -> Bounds {
    let from = [ENTRY, &vnode_prefix(vnode)].concat();
    (from, [ENTRY, &vnode_end(vnode)].concat())
}

/// Returns the number at the end of a key: the bucket of a journal, or the counter of an entry.
pub(crate) fn last_number(key: &[u8]) -> u64 {
    key.last_chunk()
        .map_or(0, |&bytes| u64::from_be_bytes(bytes))
}

/// The key of the row that holds a bucket's subscriptions, at the vnode's last token.
pub(crate) fn subscription_key(vnode: VnodeId, bits: QBits, bucket: BucketId) -> RowKey {
    let (_, last) = vnode.partition.range(bits);
    let prefix = KeyPrefix::new(vnode.n.into(), last, RESERVED_BUCKET, b"watch", &[]);
    prefix.row(Leaf::Value, &bucket.0.to_be_bytes())
}

impl RowKey {
    /// The subscribed bucket; `None` unless this is a subscription row.
    pub fn subscribed_bucket(&self) -> Option<BucketId> {
        let part = self.part().try_into().ok();
        let part = part.filter(|_| self.bucket() == Some(RESERVED_BUCKET));
        part.map(|part| BucketId(u64::from_be_bytes(part)))
    }
}

const JOURNAL: &[u8] = b"journal";
const ENTRY: &[u8] = b"log";
