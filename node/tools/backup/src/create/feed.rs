//! The state machine that reads one partition for a backup. It chooses the owners to ask, and
//! decides when to fall back to a full scan. Real backups and the simulator both drive this
//! machine.
//!
//! An attempt first queries the clocks of at least half of the owners in each region. That set
//! intersects every majority, so the clocks include every write acknowledged by a majority there.
//! Pages are then read only from an owner that covers all these clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::survey::{Silent, Survey, TIMEOUT, note_result};
use ring::mutant;
use ring::{Layout, NodeId, PartitionId, Region, ReplicaCount};
use starling::wire::{BackupPage, BackupRead, BackupResponse, WatchStart};

/// Fetches the pages of one partition.
#[derive(Debug)]
pub struct Feed {
    read: BackupRead,
    attempts: usize,
    /// The requests for pages that have failed, in all attempts.
    failures: u32,
    /// The regions whose clocks are still to be collected. `None` before an attempt has begun.
    pending: Option<Vec<Region>>,
    /// The owners that did not reply to the clock query. Pages need not cover their clocks.
    unheard: Vec<NodeId>,
    /// The owner that sent the last page, and is asked first for the next.
    preferred: Option<NodeId>,
    /// Whether the cursor is that of an earlier backup.
    is_resumed: bool,
    /// When the wait for the clocks or for the next page began.
    began: Option<Duration>,
    round: Round,
    /// The current round's number, used to discard late replies.
    number: u64,
}

/// The nodes that a backup may ask, as the client's map shows them.
#[derive(Debug, Clone, Copy)]
pub struct FeedMap<'a> {
    /// The owners in all regions.
    pub layout: &'a Layout,
    /// The region that serves the client.
    pub home: Option<&'a Region>,
    /// The regions that are not asked.
    pub without: &'a BTreeSet<String>,
}

/// The next action for the driver of a [`Feed`].
#[derive(Debug)]
pub enum FeedStep {
    /// Send the request to these nodes, and report each result with the round number.
    Ask(u64, Vec<NodeId>, BackupRead),
    /// Wait for a result, for at most this long.
    Wait(Duration),
    /// Refresh the cluster map.
    Refresh,
    /// Apply this page. A page with `is_caught_up` completes the partition.
    Page(BackupPage),
    /// Discard the pages received so far. A full scan follows.
    Restart,
}

/// Why a partition cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FeedError {
    /// Too few owners in this region have sent their clocks.
    Unheard(Region),
    /// This region left the cluster during the clock query. The other regions' clocks may predate
    /// the handover of its writes.
    RegionLeft(Region),
    /// Every attempt ran out of owners before the last page.
    Exhausted,
}

#[derive(Debug)]
enum Round {
    Due,
    Paused {
        until: Duration,
        refreshes: bool,
    },
    Clocks {
        survey: Survey,
        regions: Vec<(Region, Vec<NodeId>)>,
        cursors: BTreeMap<NodeId, ByteBuf>,
    },
    Pages(PageRound),
    Answered(BackupPage),
}

/// A round that asks the owners for a page in turn.
#[derive(Debug, Default)]
struct PageRound {
    /// A stack of owners, with the most preferred on top.
    unasked: Vec<NodeId>,
    is_waiting: bool,
    gaps: usize,
    behind: usize,
}

impl Feed {
    /// Creates a feed that continues from an earlier backup's cursor, or scans if `cursor` is
    /// `None`.
    pub fn new(n: u8, partition: u32, keep_ms: u64, cursor: Option<ByteBuf>) -> Self {
        Self {
            is_resumed: cursor.is_some(),
            read: BackupRead {
                n,
                partition,
                start: cursor.map_or(WatchStart::Snapshot, WatchStart::Cursor),
                covers: Vec::new(),
                keep_ms,
                timeout_ms: 0,
            },
            attempts: 0,
            failures: 0,
            pending: None,
            unheard: Vec::new(),
            preferred: None,
            began: None,
            round: Round::Due,
            number: 0,
        }
    }

    /// Returns the owners whose writes with w = 1 the pages may lack.
    pub fn unheard(&self) -> &[NodeId] {
        &self.unheard
    }

    /// Returns how long the requests of the last [`FeedStep::Ask`] may take. The time for a page
    /// doubles with each failure, because a key with many large siblings makes a page of any size.
    pub fn timeout(&self) -> Duration {
        match self.round {
            Round::Pages(_) => TIMEOUT * (1 << self.failures.min(MOST_DOUBLINGS)),
            _ => TIMEOUT,
        }
    }

    /// Abandons the current attempt. The next attempt does a full scan.
    pub fn restart(&mut self) {
        let read = &self.read;
        *self = Self {
            attempts: self.attempts + 1,
            failures: self.failures,
            number: self.number,
            ..Self::new(read.n, read.partition, read.keep_ms, None)
        };
    }

    /// Returns the next action. `now` comes from a monotonic clock.
    ///
    /// # Errors
    /// If the backup has to fail.
    pub fn poll(
        &mut self,
        now: Duration,
        map: FeedMap<'_>,
        silent: &mut Silent,
    ) -> Result<FeedStep, FeedError> {
        loop {
            let step = match std::mem::replace(&mut self.round, Round::Due) {
                Round::Due => self.begin_round(now, map, silent)?,
                paused @ Round::Paused { until, .. } if now < until => {
                    self.round = paused;
                    Some(FeedStep::Wait(until.saturating_sub(now)))
                }
                Round::Paused { refreshes, .. } => refreshes.then_some(FeedStep::Refresh),
                Round::Clocks {
                    survey,
                    regions,
                    cursors,
                } => match survey.time_left(now, silent) {
                    Some(left) => {
                        self.round = Round::Clocks {
                            survey,
                            regions,
                            cursors,
                        };
                        Some(FeedStep::Wait(left))
                    }
                    None => {
                        self.end_survey(now, &survey, regions, cursors)?;
                        None
                    }
                },
                Round::Pages(round) => self.ask_next(now, round, silent),
                Round::Answered(page) => {
                    self.read.start = WatchStart::Cursor(page.cursor.clone());
                    self.began = None;
                    self.is_resumed = false;
                    Some(FeedStep::Page(page))
                }
            };
            if let Some(step) = step {
                return Ok(step);
            }
        }
    }

    /// Handles a node's reply in round `number`. `answer` is `None` if the request failed.
    pub fn handle_result(
        &mut self,
        now: Duration,
        (number, node): (u64, NodeId),
        answer: Option<BackupResponse>,
        silent: &mut Silent,
    ) {
        note_result(silent, node, answer.is_some());
        match (&mut self.round, answer) {
            _ if number != self.number => {}
            (
                Round::Clocks {
                    survey, cursors, ..
                },
                answer,
            ) => {
                if let Some(BackupResponse::Page(page)) = answer {
                    cursors.insert(node, page.cursor);
                }
                survey.handle_result(now, node, cursors.contains_key(&node));
            }
            (Round::Pages(_), Some(BackupResponse::Page(page))) => {
                self.preferred = Some(node);
                self.round = Round::Answered(page);
            }
            (Round::Pages(round), answer) => {
                round.is_waiting = false;
                match answer {
                    Some(BackupResponse::Gap) => round.gaps += 1,
                    Some(_) => round.behind += 1,
                    None => self.failures += 1,
                }
            }
            (Round::Due | Round::Paused { .. } | Round::Answered(_), _) => {}
        }
    }

    /// Starts a clock query for the pending regions, or a round of page requests if none is
    /// pending. Returns the query, or `None` for a round of pages.
    fn begin_round(
        &mut self,
        now: Duration,
        map: FeedMap<'_>,
        silent: &Silent,
    ) -> Result<Option<FeedStep>, FeedError> {
        if self.attempts >= ATTEMPTS {
            return Err(FeedError::Exhausted);
        }
        self.began.get_or_insert(now);
        self.number += 1;
        let mut regions = map.owners(&self.read);
        let pending = self
            .pending
            .get_or_insert_with(|| regions.iter().map(|region| region.0.clone()).collect());
        if pending.is_empty() {
            // All clocks are collected. Read pages from a single region, preferably the client's,
            // to avoid cross-region traffic.
            let mut unasked = regions.into_iter().next().unwrap_or_default().1;
            unasked.sort_by_key(|node| (silent.contains(node), self.preferred != Some(*node)));
            unasked.reverse();
            self.round = Round::Pages(PageRound {
                unasked,
                ..PageRound::default()
            });
            return Ok(None);
        }
        regions.retain(|(region, _)| pending.contains(region));
        let has_left = |region: &&Region| regions.iter().all(|known| known.0 != **region);
        if let Some(region) = pending.iter().find(has_left) {
            return Err(FeedError::RegionLeft(region.clone()));
        }
        let groups: Vec<_> = regions.iter().map(|region| region.1.clone()).collect();
        let read = BackupRead {
            start: WatchStart::Now,
            covers: Vec::new(),
            ..self.read
        };
        let step = FeedStep::Ask(self.number, groups.concat(), read);
        self.round = Round::Clocks {
            survey: Survey::new(now, groups),
            regions,
            cursors: BTreeMap::new(),
        };
        Ok(Some(step))
    }

    /// Ends a clock query. Keeps the clocks of regions with enough replies, and schedules a retry
    /// for the other regions.
    fn end_survey(
        &mut self,
        now: Duration,
        survey: &Survey,
        regions: Vec<(Region, Vec<NodeId>)>,
        mut cursors: BTreeMap<NodeId, ByteBuf>,
    ) -> Result<(), FeedError> {
        debug_assert_eq!(
            self.pending.as_ref().map(Vec::is_empty),
            Some(false),
            "a clock query ran without a pending region"
        );
        let (heard, pending): (Vec<_>, Vec<_>) = regions
            .into_iter()
            .partition(|(_, owners)| survey.has_heard(owners));
        for owner in heard.into_iter().flat_map(|(_, owners)| owners) {
            match cursors.remove(&owner) {
                Some(cursor) => self.demand(cursor),
                None => self.unheard.push(owner),
            }
        }
        match pending.first() {
            None => self.began = None,
            Some((region, _)) if self.waited(now) > CLOCKS_PATIENCE => {
                return Err(FeedError::Unheard(region.clone()));
            }
            Some(_) => self.pause(now),
        }
        self.pending = Some(pending.into_iter().map(|(region, _)| region).collect());
        Ok(())
    }

    /// Requires every later page to cover the clock in `cursor`.
    fn demand(&mut self, cursor: ByteBuf) {
        mutant!(ClocksNotDemanded => return);
        self.read.covers.push(cursor);
    }

    /// Asks the next owner for a page. When no owner is left, backs off or restarts with a scan.
    fn ask_next(
        &mut self,
        now: Duration,
        mut round: PageRound,
        silent: &Silent,
    ) -> Option<FeedStep> {
        debug_assert!(
            self.pending.as_ref().is_some_and(Vec::is_empty),
            "pages are requested before the clock query has ended"
        );
        if round.is_waiting {
            self.round = Round::Pages(round);
            return Some(FeedStep::Wait(PAGE_PATIENCE));
        }
        // Once any owner has replied, do not risk a timeout on an unresponsive owner.
        let has_answer = round.gaps + round.behind > 0;
        let next = round.unasked.pop();
        if let Some(node) = next.filter(|node| !(has_answer && silent.contains(node))) {
            round.is_waiting = true;
            self.round = Round::Pages(round);
            return Some(FeedStep::Ask(self.number, vec![node], self.read.clone()));
        }
        // A scan is always correct, so an old cursor is not worth a long wait.
        let patience = if self.is_resumed {
            Duration::from_secs(2)
        } else {
            PAGE_PATIENCE
        };
        if (round.gaps > 0 && round.behind == 0) || self.waited(now) > patience {
            self.restart();
            return Some(FeedStep::Restart);
        }
        self.pause(now);
        None
    }

    /// Backs off before the next round. A longer wait also refreshes the map, in case the ring has
    /// changed.
    fn pause(&mut self, now: Duration) {
        let waited = self.waited(now);
        self.round = Round::Paused {
            until: now + waited.clamp(Duration::from_millis(5), Duration::from_millis(500)),
            refreshes: waited > Duration::from_millis(100),
        };
    }

    fn waited(&self, now: Duration) -> Duration {
        now.saturating_sub(self.began.unwrap_or(now))
    }
}

impl FeedMap<'_> {
    /// Returns the partition's owners by region, with the client's region first.
    fn owners(&self, read: &BackupRead) -> Vec<(Region, Vec<NodeId>)> {
        let Ok(n) = ReplicaCount::new(read.n) else {
            return Vec::new();
        };
        let regions = self.layout.owners_by_region(n, PartitionId(read.partition));
        let mut regions: Vec<_> = regions
            .filter(|(region, _)| !self.without.contains(region.as_str()))
            .map(|(region, owners)| (region.clone(), owners.iter().collect()))
            .collect();
        regions.sort_by_key(|(region, _)| Some(region) != self.home);
        regions
    }
}

const ATTEMPTS: usize = 5;
const MOST_DOUBLINGS: u32 = 5;
const CLOCKS_PATIENCE: Duration = Duration::from_secs(30);
const PAGE_PATIENCE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::{Duration, Feed, NodeId, PageRound, Round, Silent, TIMEOUT};

    #[test]
    fn a_page_gets_more_time_after_each_failure_also_in_the_next_scan() {
        let mut feed = Feed::new(3, 0, 0, None);
        for factor in [1, 2, 4, 8, 16, 32, 32] {
            assert_eq!(feed.timeout(), TIMEOUT, "a clock query is always small");
            feed.round = Round::Pages(PageRound::default());
            assert_eq!(feed.timeout(), TIMEOUT * factor);
            let asked = (feed.number, NodeId(1));
            feed.handle_result(Duration::ZERO, asked, None, &mut Silent::default());
            feed.restart();
        }
    }
}
