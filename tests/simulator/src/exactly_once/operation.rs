//! An operation of a client: one command, which is the same at every attempt.

use bytes::Bytes;
use fastrand::Rng;

use super::vnode_on_disk::prefix;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use crdt::kinds::rules::Update;
use crdt::{Context, OpId};
use protocol::vnode::{Action, Command, FieldEdit, Target};
use wire::Siblings;

/// An operation of the run, and what is known of its attempts.
#[derive(Debug, Clone)]
pub(super) struct RetriedOperation {
    /// The command. Its age grows with every retry.
    pub(super) command: Command,
    key: u8,
    pub(super) began_ms: u64,
    /// Whether every retry stated its true age.
    pub(super) states_age: bool,
    /// Whether some coordinator has applied the operation.
    pub(super) was_applied: bool,
}

impl RetriedOperation {
    pub(super) fn new(id: u64, key: u8, context: Context, edits: Vec<FieldEdit>) -> Self {
        let target = Target {
            prefix: prefix(key),
            context,
            has_context: false,
            omitted: DotSet::default(),
            follows_removal: false,
            keeps_ttl: false,
            only_if_current: false,
            siblings: Siblings::default(),
            edits,
            expiry: None,
            fingerprint: None,
            requirements: Vec::new(),
        };
        let operation = OpId {
            client: 1,
            sequence: id,
        };
        let command = Command {
            targets: vec![target],
            operation,
            digest: u32::try_from(id).unwrap_or(u32::MAX),
            age_ms: 0,
            ttl_ms: None,
            read_back: None,
            keeps_results: false,
            can_hear: false,
            has_majority: false,
            proposed: None,
            lacks_space: false,
            is_restore: false,
            heard: None,
            finished: None,
            queued_ms: 0,
            target_ttls_ms: Vec::new(),
        };
        Self {
            command,
            key,
            began_ms: 0,
            states_age: true,
            was_applied: false,
        }
    }

    pub(super) fn id(&self) -> OpId {
        self.command.operation
    }

    /// Prepares a retry. If `states_age` is false, the command claims to be new.
    pub(super) fn prepare_retry(&mut self, now_ms: u64, states_age: bool) {
        self.states_age &= states_age;
        let age_ms = now_ms - self.began_ms + 1;
        self.command.age_ms = if states_age { age_ms } else { 0 };
    }

    pub(super) fn context(&self) -> Context {
        let target = self.command.targets.first();
        target
            .map(|target| target.context.clone())
            .unwrap_or_default()
    }

    /// Returns whether the operation writes something wherever it is applied. Removals may find
    /// nothing to remove, and a maximum may already be high enough.
    pub(super) fn writes(&self) -> bool {
        self.edits().any(|edit| match &edit.action {
            Action::Put(_) | Action::PutDefault(_) | Action::Increment(_) | Action::Bounded(_) => {
                true
            }
            Action::Update(leaf, updates) => {
                let writes = |update: &Update| match update {
                    Update::Offer(_) => false,
                    Update::Remove => leaf.rules().writes(update),
                    _ => true,
                };
                updates.iter().any(|(_, update)| writes(update))
            }
            Action::Clear(_) => false,
        })
    }

    /// Changes where list items are inserted, as for a client that reads the list again before it
    /// retries.
    pub(super) fn set_list_position(&mut self, position: &'static str) {
        let targets = self.command.targets.iter_mut();
        for edit in targets.flat_map(|target| &mut target.edits) {
            if let Action::Update(Leaf::Item, updates) = &mut edit.action {
                let inserted = updates
                    .iter_mut()
                    .filter(|(_, update)| matches!(update, Update::Insert(_)));
                inserted.for_each(|(part, _)| *part = Bytes::from(position));
            }
        }
    }

    /// Returns the key, the field and the amount of each increment.
    pub(super) fn increments(&self) -> impl Iterator<Item = (u8, &Path, i64)> {
        self.edits().filter_map(move |edit| match edit.action {
            Action::Increment(amount) => Some((self.key, &edit.path, amount)),
            _ => None,
        })
    }

    pub(super) fn increment_of(&self, key: u8, path: &Path) -> Option<i64> {
        let mut increments = self.increments();
        let found = increments.find(|(of, at, _)| *of == key && *at == path);
        found.map(|(.., amount)| amount)
    }

    fn edits(&self) -> impl Iterator<Item = &FieldEdit> {
        self.command.targets.iter().flat_map(|target| &target.edits)
    }
}

/// Returns random changes to one to three fields of a key, or a removal of the whole key.
pub(super) fn random_edits(
    random: &mut Rng,
    id: u64,
    earlier: &[RetriedOperation],
    key: u8,
) -> Vec<FieldEdit> {
    if random.u32(..100) < 8 {
        return vec![edit(&[], Action::Clear(None))];
    }
    let mut fields = FIELDS.to_vec();
    random.shuffle(&mut fields);
    fields.truncate(random.usize(1..=3));
    let mut edits = Vec::new();
    for field in fields {
        let action = match field {
            "count" | "more" => increment(random, earlier, key, field),
            "value" if random.u32(..10) < 7 => Some(Action::Put(name(id))),
            "value" => Some(Action::Clear(Some(Leaf::Value))),
            "set" if random.u32(..10) < 6 => {
                Some(Action::each(Leaf::Element, element(random), &Update::Add))
            }
            "set" => Some(Action::each(
                Leaf::Element,
                element(random),
                &Update::Remove,
            )),
            "out" if random.bool() => Some(Action::each(
                Leaf::RemoveWinsElement,
                element(random),
                &Update::Add,
            )),
            "out" => Some(Action::each(
                Leaf::RemoveWinsElement,
                element(random),
                &Update::Remove,
            )),
            "flag" if random.bool() => Some(Action::one(Leaf::Flag, Update::Switch(true))),
            "flag" => Some(Action::one(Leaf::Flag, Update::Switch(false))),
            "list" if random.u32(..10) < 7 => {
                let insert = Update::Insert(name(id));
                Some(Action::each(Leaf::Item, element(random), &insert))
            }
            "list" => Some(Action::each(Leaf::Item, element(random), &Update::Remove)),
            "high" => Some(Action::one(Leaf::Max, Update::Offer(random.i64(0..100)))),
            "low" => Some(Action::one(Leaf::Min, Update::Offer(random.i64(0..100)))),
            _ => Some(Action::one(Leaf::Register, Update::Assign(name(id)))),
        };
        edits.extend(action.map(|action| edit(&[field], action)));
    }
    edits
}

/// Increments by powers of eight, so that the digits of the sum show how often each one counted.
fn increment(
    random: &mut Rng,
    earlier: &[RetriedOperation],
    key: u8,
    field: &'static str,
) -> Option<Action> {
    if random.u32(..10) == 0 {
        return Some(Action::Clear(Some(Leaf::Share)));
    }
    let at = path(&[field]);
    let power = earlier
        .iter()
        .filter(|operation| operation.increment_of(key, &at).is_some());
    let power = u32::try_from(power.count()).unwrap_or(u32::MAX);
    let amount = 8_i64.checked_pow(power)?;
    Some(Action::Increment(if random.bool() {
        amount
    } else {
        -amount
    }))
}

pub(super) fn edit(names: &[&'static str], action: Action) -> FieldEdit {
    FieldEdit {
        path: path(names),
        action,
    }
}

fn path(names: &[&'static str]) -> Path {
    let names = names.iter().map(|name| Bytes::from(*name));
    Path::new(names.collect()).expect("the names are short")
}

/// Returns whether all changes accept a time to live.
pub(super) fn can_expire(edits: &[FieldEdit]) -> bool {
    edits.iter().all(|edit| match &edit.action {
        Action::Put(_) | Action::PutDefault(_) | Action::Update(Leaf::Register, _) => true,
        Action::Update(leaf, updates) => {
            let adds = |update: &Update| *leaf == Leaf::Element && *update == Update::Add;
            updates.iter().all(|(_, update)| adds(update))
        }
        Action::Increment(_) | Action::Bounded(_) | Action::Clear(_) => false,
    })
}

fn name(id: u64) -> Bytes {
    Bytes::from(id.to_string())
}

fn element(random: &mut Rng) -> Vec<Bytes> {
    vec![Bytes::from(random_name(random))]
}

/// Returns an element of a set, or a position in a list.
pub(super) fn random_name(random: &mut Rng) -> &'static str {
    let names = ["x", "y", "z"];
    names[random.usize(..names.len())]
}

const FIELDS: &[&str] = &[
    "count", "more", "value", "set", "out", "flag", "list", "register", "high", "low",
];
