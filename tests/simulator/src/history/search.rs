//! Looks for an order of the operations on one key that explains all answers.
//!
//! The method is that of Wing and Gong (1993), with the memo of Lowe (2017).

use std::collections::BTreeSet;
use std::time::Duration;

use super::Operation;
use wire::{StrongAction, StrongResponse, StrongTtl};

/// A key after some operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Register<'a> {
    value: Option<&'a [u8]>,
    version: u64,
    /// The greatest version that an answer has shown.
    greatest: u64,
    /// The earliest time at which the value may expire.
    expires: Option<Duration>,
}

/// Stands for the version of a value until an answer shows the real version.
const UNSEEN: u64 = u64::MAX;

/// `operations` are in the order of their calls. One without an answer may take effect at any time
/// after its call, or never.
pub(super) fn linearize(operations: &[&Operation]) -> Result<(), String> {
    let matters =
        |operation: &&Operation| operation.answer.is_some() || !operation.action.is_read();
    let operations: Vec<&Operation> = operations.iter().copied().filter(matters).collect();
    let mut open = vec![(
        (0..operations.len()).collect::<Vec<_>>(),
        Register::default(),
    )];
    let mut seen = BTreeSet::new();
    let mut farthest = (0, 0);
    while let Some((left, register)) = open.pop() {
        let answers = left
            .iter()
            .filter_map(|&index| Some((operations[index].answer.as_ref()?.1, index)));
        let Some(first) = answers.min() else {
            return Ok(());
        };
        farthest = farthest.max(first);
        for &next in left
            .iter()
            .take_while(|&&index| operations[index].called < first.0)
        {
            let before = [Some(register), register.expired(operations[next])];
            let before = before.into_iter().flatten();
            for after in before.filter_map(|before| before.after(operations[next])) {
                let rest: Vec<usize> = left
                    .iter()
                    .copied()
                    .filter(|&index| index != next)
                    .collect();
                if seen.insert((rest.clone(), after)) {
                    open.push((rest, after));
                }
            }
        }
    }
    let before = &operations[farthest.1.saturating_sub(4)..farthest.1];
    Err(format!(
        "nothing explains {:?} after {before:?}",
        operations[farthest.1]
    ))
}

impl<'a> Register<'a> {
    /// Returns the key without its value, if that may have expired before an operation ended.
    fn expired(self, operation: &Operation) -> Option<Self> {
        let expired = Self {
            greatest: self.greatest,
            ..Self::default()
        };
        (self.expires? <= operation.during.end).then_some(expired)
    }

    /// Returns the key after an operation; `None` if the answer does not fit.
    fn after(self, operation: &'a Operation) -> Option<Self> {
        let answer = operation.answer.as_ref().map(|(answer, _)| answer);
        let StrongAction::Write {
            value, condition, ..
        } = &operation.action
        else {
            let Some(StrongResponse::Entry {
                value,
                version,
                ttl_ms,
                ..
            }) = answer
            else {
                return None;
            };
            let is_equal = value.as_ref().map(|value| &value[..]) == self.value
                && ttl_ms.is_some() == self.expires.is_some();
            return self.shown(*version).filter(|_| is_equal);
        };
        let holds = condition.holds_for(self.version);
        let written = Self {
            value: value.as_ref().map(|value| &value[..]),
            version: value.as_ref().map_or(0, |_| UNSEEN),
            expires: operation.action.ttl().and_then(|ttl| match ttl {
                StrongTtl::After(ms) => Some(operation.during.start + Duration::from_millis(ms)),
                StrongTtl::Keep => self.expires,
            }),
            ..self
        };
        match answer {
            None => holds.then_some(written),
            Some(&StrongResponse::Written {
                is_applied,
                version,
                ..
            }) if is_applied == holds => if holds { written } else { self }.shown(version),
            Some(_) => None,
        }
    }

    /// Returns the key after an answer has shown its version; `None` if that version is impossible.
    fn shown(self, version: u64) -> Option<Self> {
        let fits = version == self.version || (self.version == UNSEEN && version > self.greatest);
        fits.then_some(Self {
            version,
            greatest: self.greatest.max(version),
            ..self
        })
    }
}
