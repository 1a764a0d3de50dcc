//! Makes the refusal of a conditional write final.
//!
//! Another attempt of a refused write may still wait in a socket, or come from another process with
//! the same idempotency key, and meet its condition later. So the refusal leaves a record, by an
//! event that changes nothing. The first try under a client's own id needs none: if that client has
//! made another attempt, it believes only the answer to a retry.
//!
//! The record is filed under a hash of the operation, its change and its conditions. So the next
//! round of an update may use the same operation id.

use xxhash_rust::xxh3::Xxh3Default;

use crate::base::command::{Command, Rejected, Requirement};
use crate::base::event::{Effect, Event, Operation};
use crate::base::messages::Change;
use crate::base::storage::{SourceError, Stage};
use crate::vnode::core::State;
use crdt::kinds::cleared::ClearScope;
use crdt::kinds::map::Path;
use crdt::{Context, Dot, Hlc, OpId, Row};

impl State {
    /// Returns the refusal that another attempt of this command has got.
    pub(super) fn recorded_refusal(
        &self,
        command: &Command,
        stage: &Stage<'_>,
    ) -> Result<Option<Rejected>, SourceError> {
        let record = self.records.get(id_of_refusal(command), stage)?;
        Ok(record.and_then(|record| REFUSALS.get(record.digest as usize).copied()))
    }
}

/// Returns the change that records a refusal; `None` if the refusal needs no record.
pub(super) fn record_of(
    command: &Command,
    rejected: Rejected,
    dot: Dot,
    hlc: Hlc,
) -> Option<Change> {
    let (digest, _) = (0..).zip(REFUSALS).find(|(_, it)| *it == rejected)?;
    let target = command
        .targets
        .last()
        .filter(|_| command.finished.is_none())?;
    let event = Event {
        dot,
        row: target.prefix.cleared(&Path::root(), ClearScope::Below),
        first: dot.counter,
        last: dot.counter,
        hlc,
        operation: Some(Operation {
            id: id_of_refusal(command),
            digest,
            effect: Effect::Removal,
            result: None,
        }),
        covers: crdt::dots::DotSet::default(),
    };
    let delta = Row::delete(Context::default());
    Some(Change { event, delta })
}

/// Returns the id under which the refusal of this command is recorded. All releases must agree on
/// the id, so only bytes are hashed.
fn id_of_refusal(command: &Command) -> OpId {
    let mut hasher = Xxh3Default::new();
    let mut add = |bytes: &[u8]| {
        hasher.update(&(bytes.len() as u64).to_be_bytes());
        hasher.update(bytes);
    };
    add(&command.operation.client.to_be_bytes());
    add(&command.digest.to_be_bytes());
    for target in &command.targets {
        // A node may name a part of the context by an archive, but its size is the same at all.
        add(&target.context.dots().len().to_be_bytes());
        add(&(target.fingerprint.as_ref()).map_or([0; 8], |read| read.hash.to_be_bytes()));
        for requirement in &target.requirements {
            let (kind, path, numbers) = parts_of(requirement);
            add(&[kind]);
            (path.iter().flat_map(|path| path.names())).for_each(|name| add(name));
            add(numbers.map(i128::to_be_bytes).as_flattened());
        }
    }
    OpId {
        client: hasher.digest128(),
        ..command.operation
    }
}

fn parts_of(requirement: &Requirement) -> (u8, Option<&Path>, [i128; 2]) {
    match requirement {
        Requirement::Missing(path) => (0, Some(path), [0; 2]),
        Requirement::Present(path) => (1, Some(path), [0; 2]),
        Requirement::NotAlone(path) => (2, Some(path), [0; 2]),
        Requirement::SmallNumber(path) => (3, Some(path), [0; 2]),
        Requirement::Exists => (4, None, [0; 2]),
        Requirement::Register(path, hash) => (5, Some(path), [hash.map_or(-1, i128::from), 0]),
        Requirement::Counter(path, range) => (
            6,
            Some(path),
            [*range.start(), *range.end()].map(i128::from),
        ),
        Requirement::NoOwnExpiry => (7, None, [0; 2]),
        Requirement::AtMost { .. } => (8, None, [0; 2]),
        Requirement::AsRead { parts, closed } => {
            let sum = parts.iter().copied().fold(0, u64::wrapping_add);
            (9, None, [sum.into(), closed.len() as i128])
        }
        Requirement::SeenRegister => (10, None, [0; 2]),
    }
}

/// The refusals that are recorded. A record has the place in this list as its digest.
const REFUSALS: [Rejected; 4] = [
    Rejected::NotCurrent,
    Rejected::KeyMissing,
    Rejected::ValueExpires,
    Rejected::CounterChanged,
];
