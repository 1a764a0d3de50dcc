//! Evaluates the other owners' replies to one scrub request.

use serde_bytes::ByteBuf;

use crate::base::keys::successor;
use crate::base::messages::{KeyedRow, MAX_BOUNDS};
use crate::base::storage::{Source, SourceError};
use crate::node::repair::scrub::comparison::{MAX_ROWS, Question, Task};
use crate::node::repair::scrub::digests::{Digests, comparable, split};
use crate::node::repair::scrub::finding::{Finding, are_clocks_equal, differing};
use crate::vnode::core::Vnode;
use crdt::Clock;

/// The result of one task.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) finding: Finding,
    /// Follow-up tasks, for ranges that differ or did not fit into the replies.
    pub(super) next: Vec<Task>,
}

impl Outcome {
    /// Compares the replies with the local vnode. Returns `None` if the result is inconclusive,
    /// because the clocks differ or the rows cannot be read now.
    pub(super) fn of(
        question: &Question,
        vnode: &Vnode,
        source: &dyn Source,
    ) -> Result<Option<Self>, SourceError> {
        match &question.task {
            Task::Digests(bounds) => Self::of_digests(question, bounds, vnode, source),
            Task::Rows { from, to } => Self::of_rows(question, from, to, vnode, source),
        }
    }

    /// Splits each differing range, or schedules a row-by-row comparison if the range is small.
    fn of_digests(
        question: &Question,
        bounds: &[ByteBuf],
        vnode: &Vnode,
        source: &dyn Source,
    ) -> Result<Option<Self>, SourceError> {
        let mine = SourceError::unless_unreadable(Digests::of(vnode).examine(bounds, source))?;
        let Some(differing) = mine.and_then(|mine| differing(&mine, &question.digests)) else {
            return Ok(None);
        };
        let mut outcome = Self::default();
        for at in differing {
            let (Some(from), Some(to)) = (bounds.get(at), bounds.get(at + 1)) else {
                continue;
            };
            let bounds = split(from, to, MAX_BOUNDS - 1, FEW_ROWS, source);
            let Some(bounds) = SourceError::unless_unreadable(bounds)? else {
                return Ok(None);
            };
            let from = from.to_vec();
            let to = to.to_vec();
            outcome.next.push(match bounds {
                Some(bounds) => Task::Digests(bounds),
                None => Task::Rows { from, to },
            });
        }
        Ok(Some(outcome))
    }

    /// Compares the individual rows of a range.
    fn of_rows(
        question: &Question,
        from: &[u8],
        to: &[u8],
        vnode: &Vnode,
        source: &dyn Source,
    ) -> Result<Option<Self>, SourceError> {
        let others = &question.rows;
        let clocks: Vec<&Clock> = others.iter().map(|shown| &shown.clock).collect();
        if !are_clocks_equal(vnode.clock(), &clocks) {
            return Ok(None);
        }
        // Replies may be truncated. Compare as far as every reply reaches, and leave the remainder
        // to a follow-up task.
        let until = others.iter().filter_map(|shown| shown.until.as_ref());
        let rest = until.min().map(|until| successor(until));
        let end = rest.as_deref().unwrap_or(to);
        let mine = Digests::of(vnode).comparable_rows(from, end, MAX_ROWS, source);
        let Some(mut mine) = SourceError::unless_unreadable(mine)?.flatten() else {
            return Ok(None);
        };
        // The other owners' rows come from reads. What a read has corrected must neither raise an
        // alarm nor be restored.
        let is_as_stored = |keyed: &KeyedRow| !vnode.corrects_in_reads(&keyed.key);
        mine.retain(is_as_stored);
        let knows = |dot| vnode.clock().contains(dot);
        let theirs = others.iter().map(|shown| {
            let rows = shown.rows.iter();
            let rows = rows.filter(|keyed| keyed.key.as_bytes() < end && is_as_stored(keyed));
            rows.filter_map(|keyed| comparable(keyed, knows)).collect()
        });
        let theirs: Vec<Vec<KeyedRow>> = theirs.collect();
        let finding = Finding::of(&mine, &theirs);
        let to = to.to_vec();
        let next = rest.map(|from| Task::Rows { from, to });
        let next = next.into_iter().collect();
        Ok(Some(Self { finding, next }))
    }
}

/// A range of no more rows than this is compared row by row.
const FEW_ROWS: usize = 4;
