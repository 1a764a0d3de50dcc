//! Generates the operations of clients.

use bytes::Bytes;

use super::features::Feature;
use super::ledger::{KeyChange, SimOperation, TestKey};
use super::requests::Caller;
use super::simulation::Simulation;
use crdt::kinds::map::Path;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, hll};
use crdt::{Context, OpId};
use protocol::quorum::majority;
use protocol::vnode::{Action, FieldEdit};
use wire::{Durability, Kind, Mutation};

impl Simulation {
    /// Returns a random operation for a client, if a node knows a bucket.
    pub(crate) fn generate_operation(&mut self, client: usize) -> Option<SimOperation> {
        let (subject, reads) = self.choose_subject(client)?;
        self.clients[client].sequence += 1;
        let id = OpId {
            client: self.clients[client].id,
            sequence: self.clients[client].sequence,
        };
        let mut changes = Vec::new();
        let is_load = self.begins_load(client, subject);
        if is_load {
            changes = self.load(subject, id);
        } else if !self.chance(reads) {
            changes.extend(self.change(client, subject, id));
            if self.plan.has(Feature::Batches) && self.chance(0.2) {
                changes.extend(self.change_other_key(client, subject, id));
            }
        }
        let has_ttl = self.plan.has(Feature::Expiry) && self.chance(0.3);
        let has_ttl = has_ttl && self.can_expire(&changes);
        let ttl_ms = has_ttl.then(|| self.random.u64(500..=20_000));
        let is_monotonic = self.is_monotonic(changes.is_empty(), id.sequence);
        let TestKey { kind, vnode, .. } = self.ledger.subjects[subject];
        let quorum = match self.random.u32(..10) {
            0..2 if !is_monotonic => 1,
            0..9 => u8::try_from(majority(vnode.n.into())).unwrap_or(u8::MAX),
            _ => vnode.n.into(),
        };
        let scope = self.choose_scope();
        let may_be_sloppy = self.plan.has(Feature::SloppyWrites)
            && !changes.is_empty()
            && !is_load
            && scope.is_local()
            && kind != Kind::BoundedCounter;
        let min_owners = (may_be_sloppy && self.chance(0.6)).then(|| self.random.u8(0..=1));
        let durability = match self.random.u32(..10) {
            0..2 if !is_monotonic => Durability::Memory,
            0..6 => Durability::Wal,
            _ => Durability::Synced,
        };
        Some(SimOperation {
            id,
            subject,
            changes,
            ttl_ms,
            quorum,
            scope,
            min_owners,
            durability,
            is_monotonic,
            is_load,
            invoked: self.queue.now(),
            ended: None,
        })
    }

    /// Chooses a key, and the probability of reading it.
    fn choose_subject(&mut self, client: usize) -> Option<(usize, f64)> {
        let any = self.random_subject()?;
        if self.is_after_lull() {
            let known = self.clients[client].contexts.keys().copied();
            let known = known.filter(|&subject| !self.ledger.subjects[subject].is_dropped);
            return Some((
                self.random.choice(Vec::from_iter(known)).unwrap_or(any),
                0.0,
            ));
        }
        let last = self.ledger.operations.last().map(|last| last.subject);
        let last = last.filter(|&subject| !self.ledger.subjects[subject].is_dropped);
        let same = last.filter(|_| self.plan.has(Feature::HotKeys) && self.chance(0.9));
        let reads = if self.plan.has(Feature::MonotonicReads) {
            0.6
        } else {
            0.4
        };
        Some((same.unwrap_or(any), reads))
    }

    /// Decides whether an operation is a load. The check of quotas counts requests and not keys, so
    /// the tenant sends none.
    fn begins_load(&mut self, client: usize, subject: usize) -> bool {
        self.plan.has(Feature::Loads)
            && self.ledger.subjects[subject].kind == Kind::Value
            && !self.is_tenant(Caller::Client(client))
            && self.chance(0.3)
    }

    /// Returns blind puts of a value, and of the other values in its partition of the ring.
    fn load(&mut self, first: usize, id: OpId) -> Vec<KeyChange> {
        let subjects = &self.ledger.subjects;
        let place = |index: usize| (subjects[index].generation, subjects[index].vnode);
        let others = (0..subjects.len()).filter(|&at| at != first && place(at) == place(first));
        let is_apart = |at: usize| subjects[at].key.partition != subjects[first].key.partition;
        let is_spread = others.clone().any(is_apart);
        self.coverage
            .add("a load had several partition keys", is_spread.into());
        let put = |subject| KeyChange {
            subject,
            context: Context::default(),
            token: Vec::new(),
            edits: vec![FieldEdit {
                path: Path::root(),
                action: Action::Put(name_of(id)),
            }],
        };
        [first].into_iter().chain(others).map(put).collect()
    }

    /// Returns whether all changes accept a time to live.
    fn can_expire(&self, changes: &[KeyChange]) -> bool {
        let mut edits = changes.iter().flat_map(|change| self.edits(change));
        edits.all(|edit| {
            let adds = matches!(
                edit.mutation,
                Mutation::Put(_) | Mutation::Add(_) | Mutation::Insert { .. }
            );
            adds && edit.kind.takes_ttl()
        })
    }

    /// Returns a change to another key with the same partition key, for the same atomic batch.
    fn change_other_key(&mut self, client: usize, subject: usize, id: OpId) -> Option<KeyChange> {
        let subjects = &self.ledger.subjects;
        let place = |index: usize| (subjects[index].generation, &subjects[index].key.partition);
        let other = (0..subjects.len())
            .find(|&other| other != subject && place(other) == place(subject))?;
        self.change(client, other, id)
    }

    /// Returns a change to a key, with the context that the client passes.
    fn change(&mut self, client: usize, subject: usize, id: OpId) -> Option<KeyChange> {
        let known = self.clients[client].contexts.get(&subject).cloned();
        let is_blind = self.plan.has(Feature::BlindWrites);
        let passes_it = self.chance(if is_blind { 0.2 } else { 0.8 }) || self.is_after_lull();
        let mut known = known.filter(|_| passes_it).unwrap_or_default();
        let kind = self.ledger.subjects[subject].kind;
        let edits = if kind == Kind::Map {
            self.change_fields(subject, id)
        } else {
            let action = self.action(subject, &Path::root(), kind, id)?;
            vec![FieldEdit {
                path: Path::root(),
                action,
            }]
        };
        if matches!(kind, Kind::Counter | Kind::BoundedCounter) {
            known = Default::default();
        }
        let (context, token) = known;
        let key_change = KeyChange {
            subject,
            context,
            token,
            edits,
        };
        Some(key_change).filter(|key_change| !key_change.edits.is_empty())
    }

    /// Returns changes to several fields of a map, sometimes with the removal of another field, or
    /// the removal of the whole map.
    fn change_fields(&mut self, subject: usize, id: OpId) -> Vec<FieldEdit> {
        if self.chance(0.05) {
            return vec![removal(&[])];
        }
        let mut fields = FIELDS.to_vec();
        self.random.shuffle(&mut fields);
        fields.truncate(self.random.usize(1..=4));
        let mut edits = Vec::new();
        for (names, kind) in fields {
            let path = path(names);
            if let Some(action) = self.action(subject, &path, kind, id) {
                edits.push(FieldEdit { path, action });
            }
        }
        if self.chance(0.25) {
            let removed = REMOVED[self.random.usize(..REMOVED.len())];
            let is_apart = |edit: &FieldEdit| !edit.path.names().starts_with(path(removed).names());
            if edits.iter().all(is_apart) {
                edits.push(removal(removed));
            }
        }
        edits
    }

    /// Returns a change to a field, or to a key that is not a map. Returns `None` if a counter has
    /// no digits left.
    fn action(&mut self, subject: usize, at: &Path, kind: Kind, id: OpId) -> Option<Action> {
        let name = name_of(id);
        let elements = |simulation: &mut Self| simulation.elements();
        Some(match kind {
            Kind::Value if self.chance(0.75) => Action::Put(self.padded(name)),
            Kind::Value => Action::Clear(Some(Leaf::Value)),
            Kind::Counter => return self.change_counter(subject, at),
            Kind::Set => match self.random.u32(..20) {
                0..11 => Action::each(Leaf::Element, elements(self), &Update::Add),
                11..16 => Action::each(Leaf::Element, elements(self), &Update::Remove),
                _ => Action::Clear(Some(Leaf::Element)),
            },
            Kind::RemoveSet => match self.random.u32(..20) {
                0..11 => Action::each(Leaf::RemoveWinsElement, elements(self), &Update::Add),
                11..19 => Action::each(Leaf::RemoveWinsElement, elements(self), &Update::Remove),
                _ => Action::Clear(Some(Leaf::RemoveWinsElement)),
            },
            Kind::GrowSet => Action::each(Leaf::GrowElement, elements(self), &Update::Add),
            Kind::Register if self.chance(0.85) => {
                Action::one(Leaf::Register, Update::Assign(name))
            }
            Kind::Register => Action::Clear(Some(Leaf::Register)),
            Kind::Max => Action::one(Leaf::Max, Update::Offer(self.random.i64(0..1_000))),
            Kind::Min => Action::one(Leaf::Min, Update::Offer(self.random.i64(0..1_000))),
            Kind::Flag => Action::one(Leaf::Flag, Update::Switch(self.chance(0.5))),
            Kind::DisableFlag => Action::one(Leaf::DisableFlag, Update::Switch(self.chance(0.5))),
            Kind::Sketch => Action::Update(Leaf::Sketch, hll::updates([self.random.u64(..)])),
            Kind::List if self.chance(0.6) => {
                let mut places = elements(self);
                places.truncate(2);
                Action::each(Leaf::Item, places, &Update::Insert(name))
            }
            Kind::List => Action::each(
                Leaf::Item,
                vec![self.position(subject, at)?],
                &Update::Remove,
            ),
            Kind::Map => removal(&[]).action,
            // Stock is scarce, so that it runs out.
            Kind::BoundedCounter if self.chance(0.35) => Action::Bounded(self.random.i64(1..=8)),
            Kind::BoundedCounter => Action::Bounded(-self.random.i64(1..=5)),
        })
    }

    /// Returns a position that the API has given to an item of a list.
    fn position(&mut self, subject: usize, at: &Path) -> Option<Bytes> {
        let entries = self
            .ledger
            .entries_of(&self.ledger.subjects[subject].prefix);
        let rows = entries.map(|entry| &entry.event.row);
        let items = rows.filter(|row| row.leaf() == Leaf::Item && row.path() == *at);
        let item = self.random.choice(items.collect::<Vec<_>>())?;
        Some(Bytes::copy_from_slice(item.part()))
    }

    /// Increments by powers of eight, so that the digits of the sum show how often each one
    /// counted.
    fn change_counter(&mut self, subject: usize, at: &Path) -> Option<Action> {
        if self.ledger.subjects[subject].is_reset && self.chance(0.15) {
            return Some(Action::Clear(Some(Leaf::Share)));
        }
        let operations = self.ledger.operations.iter();
        let earlier = operations.flat_map(|operation| operation.increments_of(subject));
        let power = earlier.filter(|(path, _)| *path == at).count();
        let amount = 8_i64.checked_pow(u32::try_from(power).unwrap_or(u32::MAX))?;
        Some(Action::Increment(if self.chance(0.3) {
            -amount
        } else {
            amount
        }))
    }

    /// Makes some values large in runs over real connections, so that they take many packets or a
    /// stream of their own.
    fn padded(&mut self, name: Bytes) -> Bytes {
        if !self.plan.over_wire || self.chance(0.8) {
            return name;
        }
        let size = self.random.usize(1_000..=100_000);
        let mut padded = name.to_vec();
        padded.resize(size.max(name.len()), b'.');
        Bytes::from(padded)
    }

    /// Returns one to three of four element names.
    fn elements(&mut self) -> Vec<Bytes> {
        let mut names = vec!["e0", "e1", "e2", "e3"];
        self.random.shuffle(&mut names);
        names.truncate(self.random.usize(1..=3));
        names.into_iter().map(Bytes::from).collect()
    }
}

/// Returns the kind of a field of the maps. `None` for a key itself.
pub(crate) fn kind_at(at: &Path) -> Option<Kind> {
    let field = FIELDS.iter().find(|(names, _)| path(names) == *at);
    field.map(|(_, kind)| *kind)
}

/// Returns the value that an operation writes.
fn name_of(id: OpId) -> Bytes {
    Bytes::from(format!("{}.{}", id.client, id.sequence))
}

fn path(names: &[&'static str]) -> Path {
    let names = names.iter().map(|name| Bytes::from(*name));
    Path::new(names.collect()).expect("the names are short")
}

fn removal(names: &[&'static str]) -> FieldEdit {
    FieldEdit {
        path: path(names),
        action: Action::Clear(None),
    }
}

/// The path of a field in a map.
type Names = &'static [&'static str];

/// The fields of every map, with their kinds.
const FIELDS: &[(Names, Kind)] = &[
    (&["counter"], Kind::Counter),
    (&["set"], Kind::Set),
    (&["register"], Kind::Register),
    (&["deep", "counter"], Kind::Counter),
    (&["deep", "set"], Kind::Set),
    (&["deep", "list"], Kind::List),
    (&["flag"], Kind::Flag),
    (&["off"], Kind::DisableFlag),
    (&["max"], Kind::Max),
    (&["removed"], Kind::RemoveSet),
    (&["value"], Kind::Value),
];
/// The fields that are sometimes removed as a whole.
const REMOVED: &[Names] = &[
    &["counter"],
    &["set"],
    &["register"],
    &["deep"],
    &["deep", "counter"],
    &["removed"],
    &["value"],
];
