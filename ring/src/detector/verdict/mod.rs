//! Verdicts: when suspicions make a node suspect or down.
//!
//! A single observer can be wrong, because of its link, its processor or its clock. So a node is
//! *suspect* as soon as one observer suspects it, but *down* only when H of its K observers do,
//! which is more than half. Suspicions are spread by gossip, and every node computes the verdict
//! itself:
//!
//! ```text
//!   alive --one observer--> suspect --H observers, and the timeout has passed--> down
//!     ^                        |                                                  |
//!     '--withdrawn, expired----'                                                  |
//!     '------------------------a higher incarnation of the node-------------------'
//! ```
//!
//! A suspicion must last for a timeout before the verdict. As in Lifeguard, the timeout shrinks
//! with every observer that joins: `max - (max - min) * ln(c + 1) / ln(k + 1)` for c further
//! observers of k possible ones. In this time a live node can refute: it learns that it is
//! suspected and raises its incarnation, which ends all suspicions of the former one.
//!
//! If the observers of a node are down or cut off, the remaining ones cannot declare it down unless
//! they are enough. So the smaller side of a network partition declares few nodes down, and relies
//! on the timeouts of its requests. That is intended: `down` only changes routing and never moves
//! data.

use std::collections::BTreeMap;
use std::time::Duration;

use super::config::DetectorConfig;
use super::suspicion::{Level, Suspicion};
use crate::id::NodeId;
use crate::membership::{Incarnation, MemberState};

/// Returns how many of `observers` must agree: H = ceil((K + 1) / 2), 5 of 8, both of two.
pub fn quorum(observers: usize) -> usize {
    (observers + 1).div_ceil(2)
}

/// The suspicions of all members, and the verdicts.
///
/// At most 32 observers are remembered for each member. Reports of further ones are ignored.
#[derive(Clone, Debug, Default)]
pub struct Verdicts {
    verdicts: BTreeMap<NodeId, SubjectVerdict>,
}

/// The suspicions of one member, and the verdict.
#[derive(Clone, Debug)]
struct SubjectVerdict {
    incarnation: Incarnation,
    reports: BTreeMap<NodeId, Report>,
    /// When the first of the current suspicions was reported.
    suspected_since: Duration,
    state: MemberState,
    since: Duration,
}

/// The last report of an observer.
#[derive(Clone, Copy, Debug)]
struct Report {
    sequence: u64,
    level: Level,
    /// When the suspicion was reported, on this node's clock.
    reported: Duration,
}

impl Verdicts {
    /// Records a suspicion. Returns true for a new suspicion, which the caller should forward
    /// before [judging](Self::judge) the member.
    pub fn handle_suspicion(&mut self, now: Duration, suspicion: &Suspicion) -> bool {
        let reported = now.saturating_sub(suspicion.age);
        let verdict = self
            .verdicts
            .entry(suspicion.subject)
            .or_insert_with(|| SubjectVerdict {
                incarnation: suspicion.incarnation,
                reports: BTreeMap::new(),
                suspected_since: reported,
                state: MemberState::Alive,
                since: now,
            });
        if suspicion.incarnation < verdict.incarnation {
            return false;
        }
        if suspicion.incarnation > verdict.incarnation {
            // The member has refuted everything that was reported before.
            verdict.incarnation = suspicion.incarnation;
            verdict.reports.clear();
            verdict.state = MemberState::Alive;
        }
        verdict.record(suspicion, reported)
    }

    /// Records that the member was heard in `incarnation`, which ends the suspicions of lower ones.
    /// Returns the former verdict if the member was suspect or down and is alive now.
    pub fn handle_alive(
        &mut self,
        subject: NodeId,
        incarnation: Incarnation,
    ) -> Option<MemberState> {
        let verdict = self.verdicts.get(&subject)?;
        if incarnation <= verdict.incarnation {
            return None;
        }
        let state = verdict.state;
        self.verdicts.remove(&subject);
        (state != MemberState::Alive).then_some(state)
    }

    /// Computes the verdict about a member with `observers` live observers. Returns the new state
    /// if it has changed.
    pub fn judge(
        &mut self,
        now: Duration,
        subject: NodeId,
        observers: usize,
        config: &DetectorConfig,
    ) -> Option<MemberState> {
        let verdict = self.verdicts.get_mut(&subject)?;
        if verdict.state == MemberState::Down {
            // Only a higher incarnation ends this state.
            return None;
        }
        let state = if verdict.is_down(now, observers, config) {
            MemberState::Down
        } else if verdict.is_suspected() {
            MemberState::Suspect
        } else {
            MemberState::Alive
        };
        if state == verdict.state {
            return None;
        }
        verdict.state = state;
        verdict.since = now;
        Some(state)
    }

    /// Deletes expired reports, and members without any. The reports behind a `down` verdict are
    /// kept.
    pub fn expire(&mut self, now: Duration, config: &DetectorConfig) {
        self.verdicts.retain(|_, verdict| {
            if verdict.state != MemberState::Down {
                let life = config.suspicion_ttl;
                verdict
                    .reports
                    .retain(|_, report| now.saturating_sub(report.reported) <= life);
            }
            // A member without reports stays until it was judged, so that the change is noticed.
            !verdict.reports.is_empty() || verdict.state != MemberState::Alive
        });
    }

    /// Forgets a member that was removed.
    pub fn remove(&mut self, subject: NodeId) {
        self.verdicts.remove(&subject);
    }

    /// Returns the verdict about a member.
    pub fn state(&self, subject: NodeId) -> MemberState {
        self.verdicts
            .get(&subject)
            .map_or(MemberState::Alive, |verdict| verdict.state)
    }

    /// Returns the incarnation that the reports are about, and since when the member has its state.
    pub fn details(&self, subject: NodeId) -> Option<(Incarnation, Duration)> {
        let verdict = self.verdicts.get(&subject)?;
        Some((verdict.incarnation, verdict.since))
    }

    /// Returns all members with reports.
    pub fn subjects(&self) -> impl Iterator<Item = NodeId> {
        self.verdicts.keys().copied()
    }

    /// Returns the last report of one observer about a member.
    pub fn suspicion(&self, now: Duration, subject: NodeId, observer: NodeId) -> Option<Suspicion> {
        let verdict = self.verdicts.get(&subject)?;
        let report = verdict.reports.get(&observer)?;
        Some(Suspicion {
            subject,
            incarnation: verdict.incarnation,
            observer,
            sequence: report.sequence,
            level: report.level,
            age: now.saturating_sub(report.reported),
        })
    }

    /// Returns the current suspicions of a member, by ascending observer.
    pub fn evidence(&self, now: Duration, subject: NodeId) -> Vec<Suspicion> {
        let reports = self.verdicts.get(&subject).map(|verdict| &verdict.reports);
        let observers = reports.into_iter().flatten();
        let standing = observers.filter(|(_, report)| report.level > Level::NONE);
        standing
            .filter_map(|(observer, _)| self.suspicion(now, subject, *observer))
            .collect()
    }
}

impl SubjectVerdict {
    fn record(&mut self, suspicion: &Suspicion, reported: Duration) -> bool {
        let known = self.reports.get(&suspicion.observer);
        let is_old = known.is_some_and(|report| report.sequence >= suspicion.sequence);
        let is_full = known.is_none() && self.reports.len() >= MAX_OBSERVERS;
        // Only a refutation ends `down`, and the member must be shown a suspicion to make one.
        let is_late = self.state == MemberState::Down && suspicion.level == Level::NONE;
        if is_old || is_full || is_late {
            return false;
        }
        if suspicion.level > Level::NONE {
            let is_first = !self.is_suspected();
            self.suspected_since = if is_first {
                reported
            } else {
                self.suspected_since.min(reported)
            };
        }
        let report = Report {
            sequence: suspicion.sequence,
            level: suspicion.level,
            reported,
        };
        self.reports.insert(suspicion.observer, report);
        true
    }

    fn is_suspected(&self) -> bool {
        self.reports
            .values()
            .any(|report| report.level > Level::NONE)
    }

    /// Returns whether H observers have reported the member within the validity of a suspicion, and
    /// the timeout has passed.
    fn is_down(&self, now: Duration, observers: usize, config: &DetectorConfig) -> bool {
        let standing = self
            .reports
            .values()
            .filter(|report| report.level > Level::NONE);
        let mut reported: Vec<Duration> = standing.map(|report| report.reported).collect();
        reported.sort_unstable();
        let quorum = quorum(observers);
        let agree = reported.windows(quorum).any(|together| {
            let span = together.last().zip(together.first());
            span.is_some_and(|(last, first)| last.saturating_sub(*first) <= config.suspicion_ttl)
        });
        agree
            && now.saturating_sub(self.suspected_since)
                >= suspicion_timeout(reported.len(), observers, config)
    }
}

/// Returns how long a suspicion must last if `suspecting` of `observers` observers share it.
fn suspicion_timeout(suspecting: usize, observers: usize, config: &DetectorConfig) -> Duration {
    if suspecting >= observers {
        return config.suspicion_min;
    }
    // Both numbers are from 1 to 32 here, and the first is smaller.
    let share = (suspecting as f64).ln() / (observers as f64).ln();
    let shrunk = config.suspicion_max.saturating_sub(config.suspicion_min);
    config.suspicion_max.saturating_sub(shrunk.mul_f64(share))
}

const MAX_OBSERVERS: usize = 32;

#[cfg(test)]
mod tests;
