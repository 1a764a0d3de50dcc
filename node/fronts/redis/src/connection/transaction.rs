//! The commands that a connection has queued since `MULTI`, and the key that it watches.

use bytes::Bytes;

use super::promises;
use super::request::{Request, Step};
use crate::commands::{Call, Look, Outcome, Watch, Writes};
use crate::resp::{Limits, Reply};
use crate::store::Store;

/// The commands since `MULTI`.
#[derive(Default)]
pub(super) struct Transaction {
    steps: Vec<Step>,
    /// The bytes that count towards the size limit of a transaction.
    size: usize,
    memory: usize,
    has_refused: bool,
}

#[derive(Default)]
pub(super) enum Watched {
    #[default]
    Nothing,
    /// The number of a database, and the watch on one of its keys.
    Key(u8, Watch),
    /// `WATCH` was refused. A client may have overlooked that, so its `EXEC` must not run.
    SeveralKeys,
}

impl Transaction {
    /// Estimates the memory of the queued commands.
    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn note_refusal(&mut self) {
        self.has_refused = true;
    }

    pub(super) fn queue(&mut self, step: Step, words: &[Bytes]) -> Outcome {
        let step = match step {
            // The other commands of the transaction must not run without the refused one.
            Err(refusal) if refusal.is_refusal() => return Err(refusal),
            step => step,
        };
        let sizes = words.iter().map(|word| word.len() + WORD_OVERHEAD);
        self.size += sizes.sum::<usize>();
        if self.size > Limits::AFTER_AUTH.bytes {
            self.steps.clear();
            self.memory = 0;
            return Err(Reply::limit("a MULTI has more than 16 MiB"));
        }
        self.memory += match &step {
            Ok(plan) => plan.calls.iter().map(Call::size).sum(),
            Err(reply) => reply.size(),
        };
        self.steps.push(step);
        Ok(Reply::Status("QUEUED".into()))
    }

    pub(super) fn exec(
        self,
        store: &Store,
        database: u8,
        watched: &Watched,
    ) -> Result<Request, Reply> {
        if self.has_refused {
            return Err(Reply::Error(HAS_REFUSED.to_owned()));
        }
        let calls = || self.steps.iter().flatten().flat_map(|plan| &plan.calls);
        let has_only = |key| calls().all(|call| call.key == key);
        let guard = match watched {
            Watched::Nothing => {
                let has_one_key = calls().next().is_none_or(|first| has_only(&first.key));
                if !has_one_key && calls().any(|call| call.writes == Writes::Conditional) {
                    return Err(Reply::Refusal(SEVERAL_KEYS.to_owned()));
                }
                promises::check_atomic(store, &self.steps)?;
                None
            }
            Watched::Key(own, watch) if *own == database && has_only(watch.key()) => {
                promises::check_watched(store, &self.steps)?;
                Some(watch.call(Look::Guard))
            }
            Watched::Key(..) | Watched::SeveralKeys => {
                return Err(Reply::Refusal(format!(
                    "EXECABORT {ONE_KEY}; nothing was done"
                )));
            }
        };
        Ok(Request::watched(database, guard, self.steps).in_transaction())
    }
}

impl Watched {
    /// Carries out `WATCH`.
    pub(super) fn add(&mut self, database: u8, keys: &[Bytes]) -> Result<Request, Reply> {
        if let Self::Nothing = self {
            *self = Self::Key(database, Watch::new(Bytes::copy_from_slice(&keys[0])));
        }
        match self {
            Self::Key(own, watch)
                if *own == database && keys.iter().all(|it| it == watch.key()) =>
            {
                let begin = watch.call(Look::Begin);
                Ok(Request::of_commands(database, [Ok(begin.into())]))
            }
            _ => {
                *self = Self::SeveralKeys;
                Err(Reply::unsupported(format_args!(
                    "{ONE_KEY}; the next EXEC is refused, unless you send UNWATCH"
                )))
            }
        }
    }

    /// Returns the request for a command outside of a `MULTI`.
    pub(super) fn request(&self, database: u8, step: Step) -> Request {
        let mut calls = step.iter().flat_map(|plan| &plan.calls);
        let look = match self {
            Self::Key(own, watch) if *own == database && calls.any(|it| it.key == watch.key()) => {
                Some(watch.call(Look::Observe))
            }
            _ => None,
        };
        Request::watched(database, look, vec![step])
    }

    /// Estimates the memory of the watch.
    pub(super) fn memory(&self) -> usize {
        match self {
            Self::Key(_, watch) => watch.key().len(),
            Self::Nothing | Self::SeveralKeys => 0,
        }
    }
}

/// The approximate memory of a queued word in addition to its bytes.
const WORD_OVERHEAD: usize = 64;
const HAS_REFUSED: &str = "EXECABORT Transaction discarded because of previous errors.";
const ONE_KEY: &str = "WATCH takes one key, and its MULTI can use only that key, because other \
                       keys are on other nodes";
const SEVERAL_KEYS: &str = "EXECABORT a MULTI is atomic only for each key, so a MULTI over \
    several keys cannot have conditions; nothing was done: send them without MULTI, as redis-py \
    does with pipeline(transaction=False)";
