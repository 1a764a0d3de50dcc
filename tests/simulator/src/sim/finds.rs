//! Two clients write documents while a third finds them, and operators create and drop the indexes.
//! The invariant `finds` judges the hits. All three clients stay in one region. A find searches the
//! whole bucket, or one partition key. It may have a filter, or take lacking documents.

use std::ops::{Bound, Range};

use super::buckets::vnode_of;
use super::features::Feature;
use super::operators::Command;
use super::probes;
use super::queue::{Instant, MS, SECOND};
use super::regions::region_of;
use super::requests::{Caller, milliseconds};
use super::simulation::{RunPhase, Simulation};
use crate::invariants::{Observation, Violation};
use wire::{
    BucketChange, Candidate, Condition, Durability, Edit, Filter, FindCursor, FindExtension,
    FindHits, FindRequest, FindRound, IndexDefinition, IndexMember, IndexedValue, Key, Kind,
    Lacking, Mutation, OperationId, Outcome, Part, ReadRequest, Request, Response, Scope, State,
    ValueOrder,
};

pub(crate) const BUCKET: &str = "documents";

#[derive(Debug, Default)]
pub(crate) struct Finds {
    writes: Vec<DocumentWrite>,
    current: Option<Find>,
    /// Numbers the rounds and reads, so that late replies can be ignored.
    step: u64,
    /// How many rounds have had enough replies.
    rounds: u64,
}

/// A write, which is sent once.
#[derive(Debug)]
pub(crate) struct DocumentWrite {
    pub(crate) key: Key,
    /// `None` after a refusal.
    pub(crate) change: Option<DocumentChange>,
    pub(crate) began: Instant,
    pub(crate) acknowledged: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DocumentChange {
    /// Assigns the register, or adds to the set.
    Put(Kind, u64),
    RemoveElement(u64),
    RemoveRegister,
    Delete,
}

#[derive(Debug)]
pub(crate) struct Find {
    pub(crate) kind: Kind,
    pub(crate) index: IndexDefinition,
    pub(crate) wanted: Vec<u64>,
    /// The value that stands for a missing register.
    pub(crate) default: Option<u64>,
    /// A node has not listed all documents without the register, as before the end of an upgrade.
    pub(crate) omits_lacking: bool,
    /// The set of each hit must have one of these values.
    pub(crate) filter: Option<Range<u64>>,
    pub(crate) began: Instant,
    pub(crate) hits: Vec<Candidate>,
    pub(crate) request: FindRequest,
    round: FindRound,
    unconfirmed: Option<FindHits<()>>,
    /// The requests of the current step that have not ended.
    awaited: usize,
    /// A find within a partition key has asked r owners in this round, and goes on with all.
    has_asked_owners: bool,
}

impl Find {
    fn filters(&self) -> Vec<Filter> {
        let bound = |value| number(value).into_bytes().into();
        let filter = |values: &Range<u64>| Filter {
            field: Kind::Set.name().parse().expect("a valid path"),
            order: ValueOrder::Decimals,
            conditions: vec![Condition::Range(
                Bound::Included(bound(values.start)),
                Bound::Excluded(bound(values.end)),
            )],
            passes_lacking: false,
        };
        self.filter.iter().map(filter).collect()
    }

    /// Judges the next candidate by its document. Returns whether the document is a hit.
    fn confirm(&mut self, document: &State) -> Option<bool> {
        let mut round = self.unconfirmed.take()?;
        let candidate = round.unread().next()?.clone();
        let mut values = document.values_at(self.index.field.names());
        if let (true, Some(default)) = (values.is_empty(), self.default) {
            values.push(stored(self.kind, default).into());
        }
        let key = self.request.stored_key(&self.index, &candidate);
        // The coordinator has emptied the documents that fail the filter.
        let positions = match document.is_something() {
            true => self.request.hits(&self.index, key, &values),
            false => Vec::new(),
        };
        let places = round.handle_read(&candidate, positions);
        let is_hit = !places.is_empty();
        places.into_iter().for_each(|place| round.add(place, ()));
        (self.hits).extend(round.release().into_iter().map(|(hit, ())| hit));
        self.unconfirmed = Some(round).filter(|round| !round.is_read());
        Some(is_hit)
    }
}

/// Returns a value as a number. In an index of numbers, eight values share each term.
fn number(value: u64) -> String {
    ((1_u64 << 55) + value).to_string()
}

/// Returns the stored form of a value. A register holds an object, whose text sorts like the value.
pub(crate) fn stored(kind: Kind, value: u64) -> Vec<u8> {
    let parity = if value.is_multiple_of(2) {
        "null"
    } else {
        "\"odd\""
    };
    match kind {
        Kind::Set => number(value),
        _ => format!(r#"{{"number":{},"parity":{parity}}}"#, number(value)),
    }
    .into_bytes()
}

/// Returns the indexes with the kinds of their fields. Each field has the name of its kind.
pub(crate) fn indexes() -> [(Kind, IndexDefinition); 5] {
    let path = |text: &str| text.parse().expect("a valid path");
    let members = [
        ("parity", ValueOrder::Text),
        ("number", ValueOrder::Numbers),
    ]
    .map(|(name, order)| IndexMember {
        path: path(name),
        order,
    });
    let numbers = IndexedValue::Whole(ValueOrder::Numbers);
    let compound = IndexedValue::Members(members.into());
    [
        (Kind::Register, None, IndexedValue::Whole(ValueOrder::Text)),
        (Kind::Set, None, numbers.clone()),
        (Kind::Register, Some("compound"), compound.clone()),
        (Kind::Set, Some("numbers-within"), numbers),
        (Kind::Register, Some("compound-within"), compound),
    ]
    .map(|(kind, name, value)| {
        let mut index = IndexDefinition::new(name.map(path), path(kind.name()), value);
        index.is_within_partition_key = name.is_some_and(|name| name.ends_with("within"));
        (kind, index)
    })
}

impl Simulation {
    pub(crate) fn start_finds(&mut self) {
        if self.plan.has(Feature::Finds) {
            for caller in [Caller::DocumentWriter(0), Caller::DocumentWriter(0), FINDER] {
                self.wake_after(caller, SECOND);
            }
        }
    }

    /// An operator or a starting program declares the indexes. Now and then one is dropped.
    pub(crate) fn change_indexes(&mut self, node: usize) {
        for (_, index) in indexes() {
            let change = match self.chance(0.1) {
                true => BucketChange::DropIndex(index.name),
                false if self.chance(0.2) => BucketChange::DefineIndexLackingDefaults(index),
                false if self.chance(0.1) => BucketChange::ConfirmDefaults(index),
                false => BucketChange::DefineIndex(index),
            };
            let name = BUCKET.to_owned();
            self.command(node, &Request::ChangeBucket { name, change }, |_| {
                Command::Unchecked
            });
        }
    }

    pub(crate) fn write_document(&mut self) {
        if !self.has_faults() {
            return;
        }
        let began = self.queue.now();
        // Writers move on to new keys after a while, because an unanswered write may take effect at
        // any time.
        let document = began / (4 * SECOND) + self.random.u64(..3);
        let key = Key::new(
            (document % PARTITION_KEYS).to_string(),
            document.to_string(),
        );
        let added = self
            .finds
            .writes
            .iter()
            .rev()
            .find_map(|write| match write.change {
                Some(DocumentChange::Put(Kind::Set, value)) if write.key == key => Some(value),
                _ => None,
            });
        let value = self.random.u64(..VALUES);
        let edit = |kind: Kind, mutation| Edit {
            path: vec![kind.name().as_bytes().to_vec().into()],
            kind,
            mutation,
        };
        let (change, edit) = match (self.random.u32(..12), added) {
            (0, _) => (
                DocumentChange::Delete,
                Edit::of_key(Kind::Map, Mutation::Delete),
            ),
            (1..3, Some(value)) => (
                DocumentChange::RemoveElement(value),
                edit(
                    Kind::Set,
                    Mutation::Remove(vec![stored(Kind::Set, value).into()]),
                ),
            ),
            (3, _) => (
                DocumentChange::RemoveRegister,
                edit(Kind::Register, Mutation::Delete),
            ),
            (..8, _) => (
                DocumentChange::Put(Kind::Set, value),
                edit(
                    Kind::Set,
                    Mutation::Add(vec![stored(Kind::Set, value).into()]),
                ),
            ),
            _ => (
                DocumentChange::Put(Kind::Register, value),
                edit(
                    Kind::Register,
                    Mutation::Put(stored(Kind::Register, value).into()),
                ),
            ),
        };
        let number = self.finds.writes.len();
        let operation = OperationId {
            client: (9, 9),
            sequence: number as u64,
        };
        let mut write = probes::write(
            BUCKET.to_owned(),
            &key,
            Mutation::Delete,
            operation,
            milliseconds(PATIENCE),
        );
        write.items[0].sort.clone_from(&key.sort);
        write.items[0].edits = vec![edit];
        write.durability = Some(Durability::Synced);
        let node = self.owner_of_document(&key);
        self.request(
            Caller::DocumentWriter(number),
            node,
            &Request::Write(write),
            PATIENCE,
        );
        self.finds.writes.push(DocumentWrite {
            key,
            change: Some(change),
            began,
            acknowledged: None,
        });
    }

    pub(crate) fn end_document_write(&mut self, number: usize, response: Option<&Response>) {
        let write = &mut self.finds.writes[number];
        match response {
            Some(Response::Written(_)) => write.acknowledged = Some(self.queue.now()),
            Some(Response::Failed(failure)) if failure.outcome == Outcome::NotApplied => {
                write.change = None
            }
            _ => {}
        }
        let pause = self.up_to(SECOND);
        self.wake_after(Caller::DocumentWriter(number), pause);
    }

    /// Continues the find after a failure, or begins the next find.
    pub(crate) fn wake_finder(&mut self) {
        if self.finds.current.is_some() {
            self.continue_find();
        } else if self.has_faults() {
            let (kind, index) = indexes()[self.random.usize(..indexes().len())].clone();
            let start = self.random.u64(..VALUES);
            let range = start..start + self.random.u64(1..VALUES / 2);
            if index.is_within_partition_key || self.chance(0.3) {
                self.begin_find_within(kind, index, range);
            } else {
                self.begin_find(kind, index, range, None);
            }
        }
    }

    /// Searches the partition key of an earlier write. An ordinary index serves only one value, so
    /// the find takes that of the write.
    fn begin_find_within(&mut self, kind: Kind, index: IndexDefinition, range: Range<u64>) {
        let puts = self
            .finds
            .writes
            .iter()
            .filter_map(|write| match write.change? {
                DocumentChange::Put(of, value) if of == kind => Some((write.key.clone(), value)),
                _ => None,
            });
        let puts = Vec::from_iter(puts);
        let (key, value) = self.random.choice(puts).unwrap_or(("0".into(), 0));
        let range = match index.is_within_partition_key {
            true => range,
            false => value..value + 1,
        };
        self.begin_find(kind, index, range, Some(key.partition.into_vec()));
    }

    fn begin_find(
        &mut self,
        kind: Kind,
        index: IndexDefinition,
        range: Range<u64>,
        within: Option<Vec<u8>>,
    ) {
        // A compound index gets the parity of the first value, and a range of its second member.
        let is_compound = !index.members().is_empty();
        let parity = (range.start % 2 == 1).then(|| b"odd".to_vec().into());
        let bound = |value| match is_compound {
            true => number(value).into_bytes().into(),
            false => stored(kind, value).into(),
        };
        let mut wanted = Vec::from_iter(range.clone().step_by(1 + usize::from(is_compound)));
        let (default, lacking) = match (kind, self.random.u8(..4)) {
            (Kind::Register, 0) => {
                let default = self.random.u64(range.start..=range.end);
                (
                    Some(default),
                    Some(Lacking::As(stored(kind, default).into())),
                )
            }
            (Kind::Register, 1) if !is_compound => {
                wanted.clear();
                (None, Some(Lacking::Only))
            }
            _ => (None, None),
        };
        let filter = self.chance(0.25).then_some(VALUES / 4..VALUES * 3 / 4);
        let end = match range.end - range.start {
            1 if within.is_some() => Bound::Included(bound(range.start)),
            _ => Bound::Excluded(bound(range.end)),
        };
        let request = FindRequest {
            bucket: BUCKET.to_owned(),
            field: index.name.clone(),
            condition: Condition::Range(Bound::Included(bound(range.start)), end),
            extension: Some(FindExtension {
                leading: Vec::from_iter(is_compound.then_some(parity)),
                is_descending: self.random.bool(),
                within: within.map(Into::into),
            }),
            lacking,
            needs_numbers: false,
            cursor: None,
            limit: self.random.u32(2..12),
            r: None,
            timeout_ms: milliseconds(PATIENCE),
        };
        self.finds.step += 1;
        self.finds.current = Some(Find {
            kind,
            index,
            wanted,
            default,
            omits_lacking: false,
            filter,
            began: self.queue.now(),
            hits: Vec::new(),
            round: FindRound::of(&request),
            request,
            unconfirmed: None,
            awaited: 0,
            has_asked_owners: false,
        });
        self.continue_find();
    }

    /// Reads the next candidate, or asks the nodes for more candidates.
    fn continue_find(&mut self) {
        let Some(mut find) = self.finds.current.take_if(|find| find.awaited == 0) else {
            return;
        };
        let unread = find.unconfirmed.as_ref().and_then(|it| it.unread().next());
        let (nodes, request) = if let Some(Candidate { key, .. }) = unread {
            let read = ReadRequest {
                bucket: BUCKET.to_owned(),
                key: key.clone(),
                path: Vec::new(),
                kind: Kind::Map,
                part: match find.filter {
                    Some(_) => Part::Passing(find.filters()),
                    None => Part::Whole,
                },
                r: None,
                local: false,
                timeout_ms: milliseconds(PATIENCE),
                pr: None,
                monotonic: false,
                scope: Scope::Local,
                precedes_removal: false,
                durability: None,
            };
            (vec![self.owner_of_document(key)], Request::Read(read))
        } else {
            let nodes = self.nodes_to_search(&mut find);
            (nodes, Request::Find(Box::new(find.request.clone())))
        };
        if nodes.is_empty() {
            self.finds.current = Some(find);
            return self.pause_find();
        }
        find.awaited = nodes.len();
        self.finds.current = Some(find);
        for node in nodes {
            self.request(
                Caller::Finder {
                    step: self.finds.step,
                    node,
                },
                node,
                &request,
                PATIENCE,
            );
        }
    }

    fn nodes_to_search(&mut self, find: &mut Find) -> Vec<usize> {
        let mut nodes = match find.request.partition_key() {
            Some(key) => self.owners_of_document(&key.into()),
            None => self.nodes_for_documents(),
        };
        nodes.retain(|&node| find.round.needs_reply(self.nodes[node].id));
        if find.request.partition_key().is_some() && !find.has_asked_owners {
            find.has_asked_owners = true;
            self.random.shuffle(&mut nodes);
            nodes.truncate(nodes.len() / 2 + 1);
        }
        nodes
    }

    pub(crate) fn end_find_request(&mut self, step: u64, node: usize, response: Option<Response>) {
        let Some(find) = self
            .finds
            .current
            .as_mut()
            .filter(|_| step == self.finds.step)
        else {
            return;
        };
        find.awaited -= 1;
        let has_advanced = match response {
            Some(Response::Candidates(reply)) => find
                .round
                .handle_reply(self.nodes[node].id, *reply)
                .or_else(|| Some(find.round.accept_stale()?.1))
                .map(|found| {
                    let from = find.request.cursor.take().map(|cursor| cursor.from);
                    find.request.cursor = found.page.next.clone().map(|from| FindCursor {
                        index: found.basis.index,
                        from,
                    });
                    find.omits_lacking |= found.page.omits_lacking;
                    let round = FindHits::new(from, found.page);
                    find.unconfirmed = Some(round).filter(|round| !round.is_read());
                    find.has_asked_owners = false;
                    self.finds.rounds += 1;
                }),
            Some(Response::Read(read)) => find.confirm(&read.state).map(|is_hit| {
                self.coverage
                    .add("a candidate did not match", (!is_hit).into());
            }),
            _ => None,
        }
        .is_some();
        if has_advanced {
            find.awaited = 0;
            self.finds.step += 1;
            if find.unconfirmed.is_none() && find.request.cursor.is_none() {
                self.check_find()
            } else {
                self.continue_find()
            }
        } else if find.awaited == 0 {
            self.pause_find();
        }
    }

    fn pause_find(&mut self) {
        self.finds
            .current
            .take_if(|find| find.began + GIVES_UP_AFTER < self.queue.now());
        self.wake_after(FINDER, 200 * MS);
    }

    fn check_find(&mut self) {
        let Some(find) = self.finds.current.take() else {
            return;
        };
        // A majority write survives one lost disk, but not two. A node that is being removed may
        // still acknowledge writes, so its disk counts as lost just now.
        let mut losses = Vec::from_iter(self.nodes.iter().map(|node| node.disk_since));
        if let Some(node) = self.removing {
            losses[node] = self.queue.now();
        }
        losses.sort_unstable();
        let survives_loss = u8::from(self.plan.n) > 1 && !self.ledger.has_unknown_loss;
        let mut latest_first = losses.into_iter().rev();
        let durable_since = latest_first.nth(survives_loss.into()).unwrap_or(0);
        let path = match find.request.partition_key() {
            _ if find.request.lacking == Some(Lacking::Only) => "a hit lacked its field",
            None if find.filter.is_some() => "a hit passed a filter",
            None => "the hit of a find was checked",
            Some(_) if find.index.is_within_partition_key => "a range of a partition key had a hit",
            Some(_) => "an ordinary index had a hit within a partition key",
        };
        self.coverage.add(path, find.hits.len() as u64);
        self.ledger.check(&Observation::Found {
            find: &find,
            writes: &self.finds.writes,
            durable_since,
        });
        let pause = self.up_to(SECOND / 2);
        self.wake_after(FINDER, pause);
    }

    /// Requires that a find gets its candidates, and checks its hits.
    pub(crate) fn find_without_new_faults(&mut self) -> Result<(), Violation> {
        let staying = self.nodes_for_documents();
        let is_declared = |(_, index): &(Kind, IndexDefinition)| {
            staying
                .iter()
                .filter_map(|&node| self.state_of(node))
                .all(|state| {
                    state.buckets.of_name(BUCKET).is_some_and(|bucket| {
                        bucket.index_definitions().any(|known| known == *index)
                    })
                })
        };
        for (kind, index) in Vec::from_iter(indexes().into_iter().filter(is_declared)) {
            let rounds = self.finds.rounds;
            match index.is_within_partition_key {
                true => self.begin_find_within(kind, index, 0..VALUES),
                false => self.begin_find(kind, index, 0..VALUES, None),
            }
            self.run_until_done(GIVES_UP_AFTER, |simulation| {
                simulation.finds.current.is_none()
            })?;
            if self.finds.rounds == rounds {
                return Err((
                    "progress",
                    format!("a find in the {kind} gets too few replies"),
                ));
            }
        }
        Ok(())
    }

    /// Returns the nodes of the clients' region, or of all once the cluster has converged.
    fn nodes_for_documents(&self) -> Vec<usize> {
        let home = self.plan.seed % self.plan.regions as u64;
        let is_used = |&node: &usize| match self.phase {
            RunPhase::Converged => !self.is_removed(node),
            _ => region_of(&self.plan, node) as u64 == home,
        };
        (0..self.nodes.len()).filter(is_used).collect()
    }

    /// Returns the owners in the clients' region, by the map of any node.
    fn owners_of_document(&mut self, key: &Key) -> Vec<usize> {
        let used = self.nodes_for_documents();
        let mut owners = self.readable_owners(vnode_of(self.plan.bits, BUCKET, self.plan.n, key));
        owners.retain(|owner| used.contains(owner));
        owners
    }

    fn owner_of_document(&mut self, key: &Key) -> usize {
        let owners = self.owners_of_document(key);
        let owner = self.random.choice(owners);
        owner.unwrap_or_else(|| self.nodes_for_documents()[0])
    }
}

const FINDER: Caller = Caller::Finder { step: 0, node: 0 };
const VALUES: u64 = 40;
const PARTITION_KEYS: u64 = 5;
const PATIENCE: Instant = 2 * SECOND;
const GIVES_UP_AFTER: Instant = 10 * SECOND;
