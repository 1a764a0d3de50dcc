//! Messages about the intents of conditional writes ([`crate::node::intents`]).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Bundle, compact, encoded};
use crate::base::event::Event;
use crate::base::keys::KeyPrefix;
use crdt::Clock;
use crdt::dots::DotSet;

/// A period in which one owner orders the conditional writes of a partition. The node is part of
/// the term, so that no two owners can claim the same one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Term {
    pub number: u64,
    pub node: u64,
}

/// The planned changes of some conditional writes, which become events once a majority has voted
/// for them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// The proposer's term, and a sequence number within that term.
    pub ballot: (Term, u64),
    /// The events that a voter must have: those of the last intent that had any, and those that the
    /// rows build on.
    #[serde(with = "encoded")]
    pub needs: DotSet,
    /// The planned events with their whole rows, which any owner can absorb like a pull.
    #[serde(
        serialize_with = "compact::serialize_bundle",
        deserialize_with = "compact::deserialize_bundle"
    )]
    pub changes: Arc<Bundle>,
}

/// A vnode's greatest promise and last vote. No pull or full sync carries a pledge.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pledge {
    /// The vnode votes in no earlier term.
    pub promised: Term,
    /// The last intent that the vnode has voted for.
    pub intent: Intent,
    /// The vnode is new or has lost its data, and so may have forgotten a pledge.
    pub may_have_forgotten: bool,
}

/// A request between the owners of a partition in one region.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IntentCall {
    /// The sender's view of the owners. An owner with another view abstains.
    pub view: u64,
    pub question: Question,
}

/// The request in an [`IntentCall`]: a survey, a claim or a vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// The receiver's [`Report`].
    Survey,
    /// The promise to vote in no earlier term, and the receiver's [`Report`].
    Claim(Term),
    /// A vote for an intent that the sender has planned.
    Vote(Intent),
    /// A vote for an intent of an earlier term. That intent may have been chosen, so an owner with
    /// a full disk stores it too.
    VoteAgain(Intent),
}

/// The answer to an [`IntentCall`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IntentReply {
    /// Answers a survey, or grants a claim.
    Report(Box<Report>),
    /// The intent is on the receiver's disk.
    Voted,
    /// The receiver is still copying the partition, and has stored nothing.
    NoVoterYet,
    /// The receiver has promised this greater term.
    Outvoted(Term),
    /// The receiver cannot answer now, or has another view of the owners.
    Abstained,
}

/// An owner's pledge, and the events that the owner had at the same moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub pledge: Pledge,
    #[serde(with = "encoded")]
    pub clock: Clock,
    /// The clock may lack acknowledged writes.
    pub is_catching_up: bool,
}

impl Pledge {
    pub(crate) fn has_voted(&self) -> bool {
        self.intent.ballot.0 != Term::default()
    }
}

impl Intent {
    /// Returns true if the intent has changes that `clock` lacks.
    pub fn is_open(&self, clock: &Clock) -> bool {
        let mut events = self.changes.events.iter();
        events.any(|event| !clock.contains(event.dot))
    }

    /// Returns true if the intent has changes, applied or not.
    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.events.is_empty()
    }

    pub(crate) fn changes_key(&self, key: &KeyPrefix) -> bool {
        self.changes.rows.iter().any(|row| row.key.is_of(key))
    }

    pub(crate) fn grows(&self) -> bool {
        self.changes.events.iter().any(Event::grows)
    }

    /// Returns the intent as an owner with this clock reports it. Once its changes are events, an
    /// empty intent that needs these events says as much.
    pub(crate) fn shrunk(&self, clock: &Clock) -> Self {
        if !self.has_changes() || self.is_open(clock) {
            return self.clone();
        }
        Self {
            ballot: self.ballot,
            needs: self.changes.events.iter().map(|event| event.dot).collect(),
            changes: Arc::default(),
        }
    }

    /// Orders the reports of owners. Of two with one ballot, the shrunk one saves a round of votes.
    pub(crate) fn rank(&self) -> ((Term, u64), bool) {
        (self.ballot, !self.has_changes())
    }
}
