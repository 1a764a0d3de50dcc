//! Keys of any kind, for tools that learn the kind only at run time.

use super::handle::Bucket;
use crate::answers::{Found, ReadAnswer};
use crate::operations::{Entry, MultiGet, Plain, Query, Scan, Write};
use wire::{Key, Kind, Mutation, Part, Pick, State};

impl Bucket {
    /// Reads a key of a bucket of any kind.
    #[doc(hidden)]
    pub fn state(&self, key: impl Into<Key>, kind: Kind) -> Query<Found<State>> {
        Query::whole(&self.target(key), kind, ReadAnswer::any)
    }

    /// Reads some parts of a map. Only the cost of a [count](Pick::Count) grows with its size.
    ///
    /// The result is `None` in the rare case that only a read of the whole key can tell what else
    /// the map holds. Its context serves only for its [fingerprint](crate::Context::fingerprint),
    /// which covers the key's time to live too. A write checks it with
    /// [`excerpt`](Write::excerpt).
    #[doc(hidden)]
    pub fn excerpt(&self, key: impl Into<Key>, picks: Vec<Pick>) -> Query<Option<Found<State>>> {
        Query::new(
            self.target(key),
            Kind::Map,
            Part::Excerpt(picks),
            |answer| {
                let is_certain = !answer.response.context.is_empty();
                is_certain.then(|| answer.any()).transpose()
            },
        )
    }

    /// Reads several keys of a bucket of any kind, like [`multi_get`](Bucket::multi_get).
    #[doc(hidden)]
    pub fn multi_get_states<K: Into<Key> + 'static, I: IntoIterator<Item = K>>(
        &self,
        keys: I,
        kind: Kind,
    ) -> MultiGet<Found<State>>
    where
        I::IntoIter: Send + 'static,
    {
        let bucket = self.clone();
        MultiGet::new(keys, move |key| bucket.state(key, kind))
    }

    /// Reads the keys with this partition key in a bucket of any kind, in order of their sort keys.
    #[doc(hidden)]
    pub fn scan_states(
        &self,
        partition_key: impl AsRef<[u8]>,
        kind: Kind,
    ) -> Scan<Entry<Found<State>>> {
        self.scan_of(partition_key, kind, ReadAnswer::any)
    }

    /// Changes a key of a bucket of any kind. The node refuses mutations that the kind does not
    /// support.
    #[doc(hidden)]
    pub fn change(&self, key: impl Into<Key>, kind: Kind, mutation: Mutation) -> Write<Plain> {
        Write::new(self.target(key), kind, mutation)
    }
}
