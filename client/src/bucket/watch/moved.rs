//! Starts a watch whose cursors or checkpoints were restored from another cluster.
//!
//! The new cluster places keys in other partitions, and may have another number of partitions. So
//! all old partitions are reset first: a later reset could discard keys from a new snapshot.

use std::collections::{BTreeMap, BTreeSet};

use super::changes::{Changes, Event, Raw};
use super::checkpoint::register_of;
use super::follower::{Sender, deliver};
use super::plan::Plan;
use crate::bucket::handle::Bucket;
use crate::error::Error;
use crate::key_target::KeyTarget;

/// Resets the partitions of another cluster's cursors, if there are any. `own` are the partitions
/// that the watch follows. Returns `None` if the watch has ended.
pub(super) async fn reset_cursors(
    moved: &BTreeSet<u32>,
    own: &BTreeSet<u32>,
    sender: &Sender,
) -> Option<()> {
    // The new partitions too: without a cursor, `from_now` would skip their snapshots next time.
    for &partition in moved.union(own).filter(|_| !moved.is_empty()) {
        deliver(sender, reset_of(partition, own)).await?;
    }
    Some(())
}

/// Resets the checkpoints of another cluster. `own` are the partitions that the watch follows.
pub(super) async fn reset_checkpoints(
    plan: &Plan,
    own: &BTreeSet<u32>,
    sender: &Sender,
) -> Result<(), Error> {
    let (Some(target), Some(&first)) = (&plan.options.checkpoints, own.first()) else {
        return Ok(());
    };
    let set = async |sort: &str, text: &str| {
        let write = || register_of(target, sort).set(text.to_owned());
        plan.persist(first, write).await.map(drop)
    };
    let texts = plan.persist(first, || read_all(target)).await?;
    let map = target.client.map();
    let (worker, workers) = plan.options.share;
    let saved: BTreeMap<u32, &String> = texts
        .iter()
        .filter_map(|(sort, text)| Some((sort.parse().ok()?, text)))
        .filter(|(partition, _)| partition % workers == worker)
        .collect();
    let here = map.forming().map(|forming| forming.to_string());
    let noted = texts.get(FORMING);
    // Other workers may have yet to find that they have moved.
    let after_move = here.as_ref().map(|forming| format!("{forming} moved"));
    let is_here = here.is_some() && noted == here.as_ref();
    let has_other_forming =
        here.is_some() && noted.is_some() && !is_here && noted != after_move.as_ref();
    let is_foreign =
        |(partition, text): (&u32, &&String)| plan.options.is_foreign(*partition, text);
    if is_here || !(has_other_forming || saved.iter().any(is_foreign)) {
        return match here.filter(|_| noted.is_none()) {
            Some(here) => set(FORMING, &here).await,
            None => Ok(()),
        };
    }
    // Without a checkpoint, `from_now` would skip their snapshots.
    for partition in own
        .iter()
        .filter(|partition| !saved.contains_key(partition))
    {
        set(&partition.to_string(), &format!("{partition}:")).await?;
    }
    for &partition in saved.keys() {
        let sort = partition.to_string();
        let is_left = !own.contains(&partition);
        let changes = reset_of(partition, own);
        let cursor = changes.cursor.clone();
        // A key or a range has one partition, so the first batch of its snapshot is enough.
        if plan.options.scope.is_none() && deliver(sender, changes).await.is_none() {
            return Ok(());
        } else if is_left {
            let delete = || register_of(target, &sort).delete();
            plan.persist(first, delete).await?;
        } else {
            set(&sort, &cursor).await?;
        }
    }
    match after_move {
        Some(text) => set(FORMING, &text).await,
        None => Ok(()),
    }
}

/// Returns the batch that makes a program forget a partition. Nothing follows it unless the
/// partition is among those that the watch follows.
fn reset_of(partition: u32, own: &BTreeSet<u32>) -> Changes<Raw> {
    Changes {
        partition,
        events: vec![Event::Reset],
        cursor: format!("{partition}:"),
        is_caught_up: !own.contains(&partition),
    }
}

/// Returns the texts of all registers of a watch, by their sort keys.
async fn read_all(target: &KeyTarget) -> Result<BTreeMap<String, String>, Error> {
    let bucket = Bucket::new(target.client.clone(), target.bucket.clone());
    let entries = bucket.scan_registers(&target.key.partition).collect();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let entries = entries.await?.into_iter();
    Ok(entries
        .filter_map(|entry| Some((text(&entry.key.sort), text(entry.read.value().as_ref()?))))
        .collect())
}

/// The sort key of the register that names the forming whose cursors the others hold.
const FORMING: &str = "forming";
