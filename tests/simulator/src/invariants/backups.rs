//! A backup holds every write that a majority acknowledged before it began, and each partition as
//! one owner had it at one moment. A restore brings back what it holds.

use super::quorum_reads::must_see;
use super::{Observation, ReadQuorum};
use crate::sim::buckets::bucket_of;
use crate::sim::ledger::{Ledger, TestKey};
use crate::sim::queue::Instant;
use crate::sim::restores::described;
use backup::{KeyRestore, KeyRules};
use crdt::dots::DotSet;
use ring::VnodeId;
use wire::{Content, Kind};

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match *observation {
        Observation::PartitionBackedUp {
            vnode,
            began,
            is_at_rest,
            backup,
            shown,
        } => {
            has_acknowledged(vnode, began, &shown.clock, ledger)?;
            for (subject, read) in &shown.contents {
                // A backup leaves out the duplicates that a read shows until they are cancelled.
                let counts =
                    [Kind::Counter, Kind::BoundedCounter, Kind::Map].contains(&subject.kind);
                let saved = backup
                    .contents_of(subject)
                    .filter(|_| is_at_rest || !counts);
                saved.map_or(Ok(()), |saved| compare(subject, &saved, read, ledger))?;
            }
            Ok(())
        }
        Observation::StrongKeysBackedUp { copy, expected } if copy != expected => {
            Err(format!("a backup has {copy:?}, not {expected:?}"))
        }
        Observation::KeyRestored {
            subject,
            saved,
            restored,
        } => compare(subject, saved, restored, ledger),
        Observation::RestoreFailed(why) => Err(format!("a restore has failed: {why}")),
        _ => Ok(()),
    }
}

/// Checks that a backup has the writes that a read of half of the owners in each region would see.
fn has_acknowledged(
    vnode: VnodeId,
    began: Instant,
    shown: &DotSet,
    ledger: &Ledger,
) -> Result<(), String> {
    let quorum = ReadQuorum {
        r: u8::from(vnode.n).div_ceil(2),
        n: vnode.n,
        region: None,
        began,
    };
    let subjects = ledger.subjects.iter().enumerate();
    let subjects = subjects.filter(|(_, subject)| subject.vnode == vnode && !subject.is_dropped);
    let acked = subjects.flat_map(|(subject, _)| ledger.acked(subject));
    let mut dots = acked
        .filter(|acked| must_see(quorum, acked, ledger))
        .flat_map(|acked| &acked.dots);
    let lacking = dots.find(|&&dot| !shown.contains(dot));
    lacking.map_or(Ok(()), |dot| {
        Err(format!("a backup from {began} us lacks {dot}"))
    })
}

/// Compares what a backup holds of a key with what a read shows.
fn compare(
    subject: &TestKey,
    saved: &[Content],
    read: &[Content],
    ledger: &Ledger,
) -> Result<(), String> {
    // The backup and the read each hide expired values as of their own time. Such a value may be
    // the latest of a register, so the whole key is skipped. Keys that expire as a whole may
    // outlast the run.
    let soon_ms = match subject.bucket == bucket_of(subject.kind) {
        true => u64::MAX,
        false => ledger.wall_ms + 600_000,
    };
    let expires = |content: &Content| content.expires_ms.is_some_and(|at_ms| at_ms < soon_ms);
    let difference = KeyRestore::new(
        &described(subject),
        saved.to_vec(),
        read.to_vec(),
        KeyRules::default(),
        ledger.wall_ms,
    );
    if difference.is_needed() && !saved.iter().chain(read).any(expires) {
        let key = &subject.key;
        return Err(format!(
            "a backup has {key} as {saved:?}, and a read as {read:?}"
        ));
    }
    Ok(())
}
