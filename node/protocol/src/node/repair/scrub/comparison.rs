//! The comparison of one vnode with the other owners, range by range.

use std::collections::BTreeSet;

use serde_bytes::ByteBuf;

use crate::base::messages::{
    Examine, Examined, KeyedRow, PeerReply, PeerRequest, Range, ReadRows, RowsRead, Selection,
};
use crate::node::repair::scrub::digests::NextRows;
use crate::node::replication::ComparisonId;
use common::time::Time;
use crdt::Clock;
use ring::{NodeId, VnodeId};

/// The comparison of one vnode.
#[derive(Debug)]
pub(super) struct Comparison {
    pub(super) id: ComparisonId,
    /// The start of the comparison. Ranges found equal were checked no earlier than this.
    pub(super) began: Time,
    /// The exclusive end of the current range; `None` before the first range.
    pub(super) next_row: Option<Vec<u8>>,
    /// The current range is the vnode's last.
    pub(super) is_last: bool,
    /// All owners were equal so far.
    pub(super) agrees: bool,
    /// The remaining tasks of the current range, as a stack.
    pub(super) tasks: Vec<Task>,
    /// The task that the other owners are being asked about.
    pub(super) question: Option<Question>,
    /// How often the current task has failed.
    pub(super) failures: u32,
}

/// One round trip of a comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Task {
    /// The digests of the ranges between these bounds.
    Digests(Vec<ByteBuf>),
    /// The rows of a range, one by one.
    Rows { from: Vec<u8>, to: Vec<u8> },
}

/// A task with the answers of the other owners.
#[derive(Debug)]
pub(super) struct Question {
    pub(super) task: Task,
    /// The owners that have not answered yet.
    waits_for: BTreeSet<NodeId>,
    pub(super) digests: Vec<Examined>,
    pub(super) rows: Vec<OwnerRows>,
    /// Some owner did not answer, or refused.
    has_failed: bool,
}

/// The rows of a range that an owner shows, and its clock.
#[derive(Debug)]
pub(super) struct OwnerRows {
    pub(super) clock: Clock,
    pub(super) rows: Vec<KeyedRow>,
    /// The last row that fit into the answer; `None` if there are no more.
    pub(super) until: Option<ByteBuf>,
}

impl Comparison {
    pub(super) fn new(id: ComparisonId, began: Time) -> Self {
        Self {
            id,
            began,
            next_row: None,
            is_last: false,
            agrees: true,
            tasks: Vec::new(),
            question: None,
            failures: 0,
        }
    }

    /// Moves on to the next range, starting with a single digest of all its rows.
    pub(super) fn begin_range(&mut self, rows: NextRows) {
        debug_assert!(self.tasks.is_empty(), "the previous range is finished");
        let NextRows { from, to, is_last } = rows;
        self.next_row = Some(to.clone());
        self.is_last = is_last;
        self.tasks = vec![Task::Digests(vec![from.into(), to.into()])];
    }

    /// Takes the next task. Returns the request for the other owners.
    pub(super) fn ask(&mut self, others: &[NodeId]) -> Option<PeerRequest> {
        debug_assert!(self.question.is_none(), "one task is in flight at a time");
        let task = self.tasks.pop()?;
        let request = task.request(self.id.vnode);
        self.question = Some(Question {
            task,
            waits_for: others.iter().copied().collect(),
            digests: Vec::new(),
            rows: Vec::new(),
            has_failed: false,
        });
        Some(request)
    }

    /// Requeues a failed task, or abandons the task after `MAX_FAILURES` attempts. Returns true if
    /// the task was abandoned.
    pub(super) fn fail(&mut self, task: Task) -> bool {
        debug_assert!(
            self.question.is_none(),
            "a failed task is no longer in flight"
        );
        self.failures += 1;
        let is_given_up = self.failures >= MAX_FAILURES;
        if is_given_up {
            self.failures = 0;
            self.agrees = false;
        } else {
            self.tasks.push(task);
        }
        is_given_up
    }
}

impl Question {
    /// Records an owner's reply or failure. Returns true once no call is outstanding.
    pub(super) fn handle_reply(&mut self, from: NodeId, reply: Option<PeerReply>) -> bool {
        match (&self.task, reply) {
            (Task::Digests(_), Some(PeerReply::Examined(examined))) => self.digests.push(examined),
            (Task::Rows { .. }, Some(PeerReply::Rows(rows))) => self.rows.extend(shown(rows)),
            (
                Task::Digests(_) | Task::Rows { .. },
                Some(
                    PeerReply::Acked
                    | PeerReply::Rows(_)
                    | PeerReply::Differences(_)
                    | PeerReply::Pulled(_)
                    | PeerReply::Run(_)
                    | PeerReply::AckedExcept(_)
                    | PeerReply::Examined(_)
                    | PeerReply::Strong(_)
                    | PeerReply::Surveyed(_)
                    | PeerReply::Consent(_)
                    | PeerReply::LastConsent(_)
                    | PeerReply::Intent(_)
                    | PeerReply::KeysCompared(_)
                    | PeerReply::Journal(_)
                    | PeerReply::Relayed(_)
                    | PeerReply::Refused(_),
                )
                | None,
            ) => self.has_failed = true,
        }
        self.waits_for.remove(&from);
        self.waits_for.is_empty()
    }

    /// Returns true if no call failed and at least `owners` replies are usable.
    pub(super) fn is_answered_by(&self, owners: usize) -> bool {
        !self.has_failed && self.digests.len() + self.rows.len() >= owners
    }
}

impl Task {
    fn request(&self, vnode: VnodeId) -> PeerRequest {
        match self {
            Self::Digests(bounds) => {
                let bounds = bounds.clone();
                PeerRequest::Examine(Examine { vnode, bounds })
            }
            Self::Rows { from, to } => PeerRequest::Read(ReadRows {
                vnode,
                selection: Selection::Range(Range {
                    from: ByteBuf::from(from.clone()),
                    to: ByteBuf::from(to.clone()),
                    reverse: false,
                    limit: u32::try_from(MAX_ROWS).ok(),
                }),
                whole_clock: true,
                durable: None,
                bodies_up_to: None,
                archive: None,
                with_windows: false,
                shown_at_ms: None,
            }),
        }
    }
}

/// Extracts an owner's rows from its reply; `None` if the owner is catching up.
fn shown(read: RowsRead) -> Option<OwnerRows> {
    let RowsRead {
        rows,
        clock,
        catching_up,
        until,
        sampled: _,
        left_out: _,
        archive: _,
        missing_causes: _,
        count: _,
    } = read;
    (!catching_up).then_some(OwnerRows { clock, rows, until })
}

/// The maximum number of rows in one row-by-row comparison.
pub(super) const MAX_ROWS: usize = 64;
/// How often a task may fail because clocks differ or owners do not answer.
const MAX_FAILURES: u32 = 20;
