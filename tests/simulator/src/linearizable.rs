//! Checks that the conditional writes of one document are linearizable.
//!
//! The document has a register and a counter. Only requests and answers are compared: some order of
//! the writes, which respects their times, must explain every answer and the final state.

use std::collections::BTreeSet;

/// The state of the document. A missing document has no holder and counts zero.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Document {
    pub(crate) holder: Option<u64>,
    pub(crate) count: i64,
}

/// A conditional write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// Sets the register and adds one, if the register is as expected. `None` expects no value.
    Swap {
        expected: Option<u64>,
        new: u64,
    },
    /// Adds one, and returns the count.
    Count,
    Delete,
}

/// What a caller was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The write has taken effect once, with this count if it has returned one.
    Done(Option<i64>),
    /// The condition did not hold.
    Refused,
    /// Nothing was written, for a reason that says nothing about the document.
    Unavailable,
    /// The write may take effect once, at any time after its start.
    Unknown,
}

/// A write with all its attempts. Times are in any unit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Write {
    pub(crate) change: Change,
    pub(crate) answer: Answer,
    pub(crate) began: u64,
    pub(crate) ended: u64,
}

impl Write {
    /// Returns the state after this write, or `None` if its answer rules out the state before.
    fn after(&self, before: Document) -> Option<Document> {
        let count = before.count + 1;
        let after = match self.change {
            Change::Swap { expected, .. } if expected != before.holder => None,
            Change::Swap { new, .. } => Some(Document {
                holder: Some(new),
                count,
            }),
            Change::Count => Some(Document { count, ..before }),
            Change::Delete => Some(Document::default()),
        };
        match self.answer {
            Answer::Done(told) => after.filter(|_| told.is_none_or(|told| told == count)),
            Answer::Refused => after.is_none().then_some(before),
            Answer::Unknown => after,
            Answer::Unavailable => None,
        }
    }

    fn must_be_placed(&self) -> bool {
        matches!(self.answer, Answer::Done(_) | Answer::Refused)
    }
}

/// Returns true if some order of at most 32 writes explains their answers, and leads to `last`.
pub(crate) fn is_linearizable(writes: &[Write], last: Document) -> bool {
    let mut open = vec![(0_u32, Document::default())];
    let mut seen = BTreeSet::new();
    while let Some((placed, state)) = open.pop() {
        let rest = (0..).zip(writes).filter(|(at, _)| placed >> at & 1 == 0);
        let required = rest.clone().filter(|(_, write)| write.must_be_placed());
        let first_end = required.map(|(_, write)| write.ended).min();
        if first_end.is_none() && state == last {
            return true;
        }
        for (at, write) in rest.filter(|(_, it)| first_end.is_none_or(|end| it.began <= end)) {
            let next = write.after(state).map(|after| (placed | 1 << at, after));
            open.extend(next.filter(|&next| seen.insert(next)));
        }
    }
    false
}
