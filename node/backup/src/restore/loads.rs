//! Collects the small keys of empty buckets, and writes many of them at once.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::plan::Step;
use super::{Event, Outcome, Restore};
use crate::clock::millis;
use crate::error::{Error, persist};
use starling::Key;
use starling::wire::{Edit, LoadRequest, NO_TTL, WriteItem, WriteRequest};

/// The loads in the making, by target and by partition of the live ring.
#[derive(Debug, Default)]
pub(super) struct Loads {
    open: BTreeMap<(usize, u32), Load>,
    bytes: usize,
}

/// Keys of one bucket in one partition of the ring.
#[derive(Debug, Default)]
pub(super) struct Load {
    target: usize,
    keys: Vec<(Key, Vec<Edit>)>,
    pieces: usize,
    bytes: usize,
}

impl Loads {
    /// Returns whether a key with this one write can share a load.
    pub(super) fn takes(step: &Step) -> bool {
        step.expires_ms.is_none() && step.pieces <= MAX_PIECES && step.bytes <= MAX_BYTES
    }

    /// Adds a key. Returns a load that is to be sent.
    pub(super) fn add(
        &mut self,
        (target, partition): (usize, u32),
        key: Key,
        step: Step,
    ) -> Option<Load> {
        let bytes =
            step.bytes + key.partition.len() + key.sort.len() + step.pieces * size_of::<Edit>();
        let load = self.open.entry((target, partition)).or_default();
        load.target = target;
        load.keys.push((key, step.edits));
        load.pieces += step.pieces;
        load.bytes += bytes;
        self.bytes += bytes;
        if load.pieces >= MAX_PIECES || load.bytes >= MAX_BYTES || self.bytes >= MAX_OPEN_BYTES {
            self.bytes -= load.bytes;
            return self.open.remove(&(target, partition));
        }
        None
    }

    pub(super) fn into_rest(self) -> impl Iterator<Item = Load> {
        self.open.into_values()
    }
}

impl Load {
    pub(super) async fn send(self, restore: &Restore<'_>) -> Result<(), Error> {
        let (target, operation) = (
            &restore.targets[self.target],
            restore.client.next_operation(),
        );
        let Some(((key, edits), others)) = self.keys.split_first() else {
            return Ok(());
        };
        let _turn = restore.load_turns.acquire().await;
        (restore.observer)(Event::Writing);
        persist(|age| {
            let item = WriteItem {
                sort: key.sort.clone(),
                edits: edits.clone(),
                context: ByteBuf::new(),
                only_if_current: false,
            };
            let first = WriteRequest {
                bucket: target.name.clone(),
                partition: key.partition.clone(),
                items: vec![item],
                operation,
                age_ms: millis(age),
                ttl_ms: Some(NO_TTL),
                w: Some(restore.majority(target, key)),
                durability: None,
                return_value: false,
                timeout_ms: 0,
                sloppy: Some(false),
                pw: None,
                scope: starling::Scope::Local,
            };
            restore.client.load(LoadRequest {
                first,
                others: others.to_vec(),
            })
        })
        .await?;
        self.keys
            .iter()
            .for_each(|(key, _)| restore.report(target, key, &Outcome::Created));
        Ok(())
    }
}

const MAX_PIECES: usize = 128;
const MAX_BYTES: usize = 64 << 10;
const MAX_OPEN_BYTES: usize = 16 << 20;
