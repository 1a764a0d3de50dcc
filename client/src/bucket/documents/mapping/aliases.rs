//! Fields with `#[serde(alias)]`, which two releases of a program store under different names.
//!
//! serde lists the names of a struct with those of one field next to each other, but does not say
//! where a field's names end. So the decoder offers the struct two adjacent names. If they belong
//! to one field, the struct reports a duplicate, under the main name. Each such question costs one
//! pass of the decoder, once in the life of the process.

use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

use serde_bytes::ByteBuf;

use super::Path;
use super::mismatch::{Mismatch, TWO_NAMES};

pub(super) type Names = &'static [&'static str];

/// A struct, by the name of its type and the names of its fields.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StructType(pub(super) &'static str, pub(super) Names);

/// Asks whether two names, given by their indexes, belong to one field.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Question {
    pub(super) stored: usize,
    pub(super) other: usize,
}

/// A field of a struct that is stored under at least one of its names.
pub(super) struct StoredField {
    pub(super) stored_as: &'static str,
    pub(super) main: &'static str,
    pub(super) names: Names,
}

/// All names of the stored fields that have aliases, by the path of main names.
#[derive(Debug, Default)]
pub(super) struct Aliases(pub(super) BTreeMap<Path, Vec<ByteBuf>>);

/// The main name for each question, or `None` if the names belong to two fields.
type Answers = BTreeMap<Question, Option<&'static str>>;

/// Bounded by the structs that the program declares.
static ANSWERS: RwLock<BTreeMap<StructType, Answers>> = RwLock::new(BTreeMap::new());

impl StructType {
    /// Returns the stored fields, or the next question that the struct has to answer.
    pub(super) fn stored_fields(
        self,
        is_stored: impl Fn(&str) -> bool,
    ) -> Result<Vec<StoredField>, Question> {
        let all = ANSWERS.read().unwrap_or_else(PoisonError::into_inner);
        let (answers, names) = (all.get(&self), self.1);
        let mut fields = Vec::new();
        let mut end = 0;
        while let Some(stored) = (end..names.len()).find(|&index| is_stored(names[index])) {
            let ask = |other| {
                let question = Question { stored, other };
                answers
                    .and_then(|answers| answers.get(&question).copied())
                    .ok_or(question)
            };
            let (mut start, mut main) = (stored, names[stored]);
            while start > end
                && let Some(name) = ask(start - 1)?
            {
                (start, main) = (start - 1, name);
            }
            end = stored + 1;
            while end < names.len()
                && let Some(name) = ask(end)?
            {
                (end, main) = (end + 1, name);
            }
            fields.push(StoredField {
                stored_as: names[stored],
                main,
                names: &names[start..end],
            });
        }
        Ok(fields)
    }

    /// Records how the struct has reacted to the second name of a question.
    pub(super) fn record_answer(self, question: Question, error: Option<&Mismatch>) {
        let duplicate = error
            .filter(|error| error.reason == TWO_NAMES)
            .and_then(|error| error.path.first());
        let main = duplicate.and_then(|main| {
            self.1
                .iter()
                .copied()
                .find(|name| name.as_bytes() == &main[..])
        });
        let mut all = ANSWERS.write().unwrap_or_else(PoisonError::into_inner);
        all.entry(self).or_default().insert(question, main);
    }
}

impl Aliases {
    /// Returns every path under which a field may be stored.
    pub(super) fn paths(&self, path: &Path) -> Vec<Path> {
        let mut all = vec![path.clone()];
        for depth in 0..path.len() {
            if let Some(names) = self.0.get(&path[..=depth]) {
                let renamed = |path: Path| {
                    names.iter().map(move |name| {
                        let mut path = path.clone();
                        path[depth].clone_from(name);
                        path
                    })
                };
                all = all.into_iter().flat_map(renamed).collect();
            }
        }
        all
    }
}
