//! Waits for writes whose fate is unknown.
//!
//! An unanswered write may be stored at a single owner. A majority then reports the key as missing,
//! and a second write would count twice once that owner returns. So before such a key is read
//! again, every owner in every region must report its clock, and must receive the events in the
//! clocks of the others. From then on, any majority shows the write, or the write does not exist.
//!
//! A paused owner may still hold such a write, and carry it out only after it has reported its
//! clock. So the clocks count only once all owners have been running for as long as a write takes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::TryStreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Semaphore;

use super::claims::WRITE_TIMEOUT;
use super::targets::Target;
use crate::clock;
use crate::error::{Error, persist};
use common::shell::shell_word;
use ring::{BucketId, NodeId, mutant};
use starling::wire::ReplicaState;
use starling::{Client, Key};

/// A vnode's clock: the ranges of counters of each actor.
type Clock = BTreeMap<String, Vec<RangeInclusive<u64>>>;

/// The wait for the writes that any owner of a partition has. Real restores and the simulator both
/// drive this machine.
#[derive(Debug, Default)]
pub struct WritesInFlight {
    has_heard_all: bool,
    /// Programs may keep writing, so only the first clock of each owner has to be covered.
    first_clocks: BTreeMap<u64, Clock>,
}

/// The owners that a [`WritesInFlight`] still waits for.
#[derive(Debug, Default)]
pub struct Lacking<'a> {
    /// These have not reported their clocks.
    pub absent: Vec<&'a ReplicaState>,
    /// These lack events of other owners.
    pub behind: Vec<&'a ReplicaState>,
    /// All owners have just answered for the first time. The driver must wait for the timeout of a
    /// write before the next inspection.
    pub may_hold_writes: bool,
}

impl Lacking<'_> {
    /// Returns whether the wait is over.
    pub fn is_empty(&self) -> bool {
        self.absent.is_empty() && self.behind.is_empty() && !self.may_hold_writes
    }
}

impl WritesInFlight {
    /// Handles an inspection of the owners that were not removed.
    pub fn handle_owners<'a>(&mut self, owners: &'a [ReplicaState]) -> Result<Lacking<'a>, Error> {
        mutant!(WritesInFlightIgnored => return Ok(Lacking::default()));
        let (present, absent): (Vec<_>, Vec<_>) =
            owners.iter().partition(|owner| owner.error.is_empty());
        mutant!(HeldWriteIgnored => self.has_heard_all = true);
        if !self.has_heard_all {
            self.has_heard_all = absent.is_empty();
            return Ok(Lacking {
                absent,
                behind: Vec::new(),
                may_hold_writes: self.has_heard_all,
            });
        }
        let clocks = present.iter().map(|&owner| Ok((owner, clock_of(owner)?)));
        let clocks: Vec<_> = clocks.collect::<Result<_, Error>>()?;
        for (owner, clock) in &clocks {
            let first = self.first_clocks.entry(owner.node);
            first.or_insert_with(|| clock.clone());
        }
        // An owner that is catching up counts for no read until it has what the others have.
        let behind = clocks.iter().filter(|(owner, clock)| {
            !owner.catching_up && !self.first_clocks.values().all(|first| covers(clock, first))
        });
        let behind = behind.map(|(owner, _)| *owner).collect();
        Ok(Lacking {
            absent,
            behind,
            may_hold_writes: false,
        })
    }
}

/// Waits until all owners have the writes that any owner has in these buckets.
pub(super) async fn await_buckets(
    client: &Client,
    targets: impl Iterator<Item = &Target>,
) -> Result<(), Error> {
    // Buckets with the same n share their vnodes. Strong keys are written by compare-and-set.
    let by_n: BTreeMap<u8, &str> = targets
        .filter(|target| !target.saved.is_strong)
        .map(|target| (target.n(), target.name.as_str()))
        .collect();
    // The partitions wait side by side, and only their inspections take turns.
    let inspections = &Semaphore::new(INSPECTIONS_AT_ONCE);
    let waits = by_n.into_values().flat_map(|bucket| {
        let keys = key_of_each_partition(client, bucket).into_iter();
        keys.map(move |key| async move { await_owners(client, bucket, &key, inspections).await })
    });
    FuturesUnordered::from_iter(waits).try_collect().await
}

/// Waits until all owners have the writes that any owner has in the partition of `key`.
pub(super) async fn await_partition(client: &Client, bucket: &str, key: &Key) -> Result<(), Error> {
    await_owners(client, bucket, key, &Semaphore::new(1)).await
}

async fn await_owners(
    client: &Client,
    bucket: &str,
    key: &Key,
    inspections: &Semaphore,
) -> Result<(), Error> {
    let mut in_flight = WritesInFlight::default();
    let mut began = None;
    loop {
        let turn = inspections.acquire().await;
        let began_at = *began.get_or_insert_with(clock::now);
        let inspection = persist(|_| client.inspect(bucket, key).timeout(TIMEOUT)).await?;
        drop(turn);
        let mut owners = inspection.replicas;
        // A removed node stays an owner for a while, but no node accepts its events any more.
        let map = client.topology();
        owners.retain(|owner| owner.error.is_empty() || map.node(NodeId(owner.node)).is_some());
        let lacking = in_flight.handle_owners(&owners)?;
        if lacking.is_empty() {
            return Ok(());
        } else if lacking.may_hold_writes {
            tokio::time::sleep(WRITE_TIMEOUT).await;
            began = None;
        } else if !lacking.absent.is_empty() && began_at.elapsed() > TIMEOUT {
            let names = names_of(&lacking.absent);
            return Err(Error::Refused(format!(
                "an unanswered write of a restore to bucket {bucket} may be stored only at \
                 {names}, which cannot be reached; the restore has stopped, because writing again \
                 could count twice: start {names} and repeat this command. If a node is gone for \
                 good, first run `starling ring remove {names} --apply`, or replace the machine"
            )));
        } else if began_at.elapsed() > CATCH_UP_PATIENCE {
            return Err(Error::Refused(format!(
                "earlier writes to bucket {bucket} have not reached {}; the restore has stopped, \
                 because writing again could count twice: repeat this command when `starling \
                 status` shows that no node lacks writes",
                names_of(&lacking.behind)
            )));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns a key in each partition of the ring, since only keys can be inspected.
fn key_of_each_partition(client: &Client, bucket: &str) -> Vec<Key> {
    let map = client.topology();
    let mut found = BTreeSet::new();
    let keys = (0_u64..).map(|number| Key::new(number.to_string(), "restore"));
    let keys = keys.filter(|key| {
        let token = map.ring().token(BucketId::of_name(bucket), &key.partition);
        found.insert(map.ring().partition(token))
    });
    keys.take(map.partitions() as usize).collect()
}

fn clock_of(owner: &ReplicaState) -> Result<Clock, Error> {
    parse_clock(&owner.clock).ok_or_else(|| {
        Error::Refused(format!(
            "the clock of node {} cannot be read; the restore has stopped: use the same version \
             as the node",
            owner.name
        ))
    })
}

/// Parses entries such as `0a1b2c3d.4e5f6071 1-57 60`.
fn parse_clock(entries: &[String]) -> Option<Clock> {
    let mut clock = Clock::new();
    for entry in entries {
        let mut words = entry.split(' ');
        let ranges = clock.entry(words.next()?.to_owned()).or_default();
        for range in words {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            ranges.push(first.parse().ok()?..=last.parse().ok()?);
        }
    }
    Some(clock)
}

/// Returns whether `clock` has all events of `other`. The ranges of an actor never touch.
fn covers(clock: &Clock, other: &Clock) -> bool {
    other.iter().all(|(actor, wanted)| {
        let held = clock.get(actor).map_or(&[][..], Vec::as_slice);
        wanted.iter().all(|wanted| {
            let mut held = held.iter();
            held.any(|held| held.contains(wanted.start()) && held.contains(wanted.end()))
        })
    })
}

fn names_of(owners: &[&ReplicaState]) -> String {
    Vec::from_iter(owners.iter().map(|owner| shell_word(&owner.name))).join(" ")
}

const INSPECTIONS_AT_ONCE: usize = 32;
/// How long an owner may take to answer.
const TIMEOUT: Duration = Duration::from_secs(3);
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::{ReplicaState, WritesInFlight, covers, parse_clock};
    use crate::mutants::{Mutant, assert_catches};

    /// Returns whether a restore goes on before all owners have the write that a paused owner
    /// carries out just after its first report.
    fn misses_a_held_write() -> bool {
        let owner = |node, clock: &str| ReplicaState {
            node,
            name: String::new(),
            error: String::new(),
            catching_up: false,
            rows: Vec::new(),
            clock: vec![clock.to_owned()],
            lacks: Vec::new(),
        };
        let mut in_flight = WritesInFlight::default();
        let mut goes_on = |first, second| {
            let owners = [owner(1, first), owner(2, second)];
            in_flight.handle_owners(&owners).unwrap().is_empty()
        };
        let is_early = goes_on("a 1", "a 1") || goes_on("a 1-2", "a 1");
        assert!(goes_on("a 1-2", "a 1-2"));
        is_early
    }

    #[test]
    fn a_write_that_a_paused_owner_still_holds_is_awaited() {
        assert_catches(Mutant::HeldWriteIgnored, || !misses_a_held_write());
    }

    #[test]
    fn a_clock_with_a_gap_or_without_an_actor_does_not_cover() {
        let clock = |text: &str| parse_clock(&Vec::from_iter(text.split(',').map(str::to_owned)));
        let wanted = clock("a 1-5 7,b 1").unwrap();
        for (text, is_covering) in [
            ("a 1-5 7,b 1", true),
            ("a 1-9,b 1-2,c 4", true),
            ("a 1-2 4-9,b 1", false),
            ("a 1-6,b 1", false),
            ("a 1-9", false),
        ] {
            let covering = covers(&clock(text).unwrap(), &wanted);
            assert_eq!(covering, is_covering, "{text}");
        }
        assert_eq!(clock("a 1-x"), None);
    }
}
