//! Two clients write documents while a third finds them, and operators create and drop the indexes.
//! The invariant `finds` judges the hits. All three clients stay in one region.

use std::collections::VecDeque;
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
    BucketChange, Candidate, Condition, Durability, Edit, FindCursor, FindExtension, FindRequest,
    FindRound, IndexDefinition, IndexMember, IndexedValue, Key, Kind, Mutation, OperationId,
    Outcome, Part, ReadRequest, Request, Response, Scope, ValueOrder,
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
    Delete,
}

#[derive(Debug)]
pub(crate) struct Find {
    pub(crate) kind: Kind,
    pub(crate) index: IndexDefinition,
    pub(crate) wanted: Vec<u64>,
    pub(crate) began: Instant,
    pub(crate) hits: Vec<Candidate>,
    pub(crate) request: FindRequest,
    round: FindRound,
    unread: VecDeque<Candidate>,
    /// The requests of the current step that have not ended.
    awaited: usize,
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
pub(crate) fn indexes() -> [(Kind, IndexDefinition); 3] {
    let path = |text: &str| text.parse().expect("a valid path");
    let members = [
        ("parity", ValueOrder::Text),
        ("number", ValueOrder::Numbers),
    ]
    .map(|(name, order)| IndexMember {
        path: path(name),
        order,
    });
    [
        (Kind::Register, None, IndexedValue::Whole(ValueOrder::Text)),
        (Kind::Set, None, IndexedValue::Whole(ValueOrder::Numbers)),
        (
            Kind::Register,
            Some("compound"),
            IndexedValue::Members(members.into()),
        ),
    ]
    .map(|(kind, name, value)| {
        (
            kind,
            IndexDefinition::new(name.map(path), path(kind.name()), value),
        )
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
                false => BucketChange::declaring(index),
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
        let key = Key::new(
            (began / (4 * SECOND) + self.random.u64(..3)).to_string(),
            "",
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
            let (kind, index) = indexes()[self.random.usize(..3)].clone();
            let start = self.random.u64(..VALUES);
            let length = self.random.u64(1..VALUES / 2);
            self.begin_find(kind, index, start..start + length);
        }
    }

    fn begin_find(&mut self, kind: Kind, index: IndexDefinition, range: Range<u64>) {
        // A compound index gets the parity of the first value, and a range of its second member.
        let is_compound = !index.members().is_empty();
        let parity = (range.start % 2 == 1).then(|| b"odd".to_vec().into());
        let bound = |value| match is_compound {
            true => number(value).into_bytes().into(),
            false => stored(kind, value).into(),
        };
        let wanted = range
            .clone()
            .step_by(1 + usize::from(is_compound))
            .collect();
        let request = FindRequest {
            bucket: BUCKET.to_owned(),
            field: index.name.clone(),
            condition: Condition::Range(
                Bound::Included(bound(range.start)),
                Bound::Excluded(bound(range.end)),
            ),
            extension: Some(FindExtension {
                leading: Vec::from_iter(is_compound.then_some(parity)),
                is_descending: self.random.bool(),
            }),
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
            began: self.queue.now(),
            hits: Vec::new(),
            request,
            round: FindRound::default(),
            unread: VecDeque::new(),
            awaited: 0,
        });
        self.continue_find();
    }

    /// Reads the next candidate, or asks the nodes for more candidates.
    fn continue_find(&mut self) {
        let Some(mut find) = self.finds.current.take_if(|find| find.awaited == 0) else {
            return;
        };
        let (nodes, request) = if let Some(Candidate { key, .. }) = find.unread.front() {
            let read = ReadRequest {
                bucket: BUCKET.to_owned(),
                key: key.clone(),
                path: Vec::new(),
                kind: Kind::Map,
                part: Part::Whole,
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
            let mut nodes = self.nodes_for_documents();
            nodes.retain(|&node| find.round.needs_reply(self.nodes[node].id));
            (nodes, Request::Find(Box::new(find.request.clone())))
        };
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
                .map(|found| {
                    find.request.cursor = found.page.next.map(|from| FindCursor {
                        index: found.basis.index,
                        from,
                    });
                    find.unread = found.page.candidates.into();
                    self.finds.rounds += 1;
                }),
            Some(Response::Read(read)) => find.unread.pop_front().map(|candidate| {
                let is_hit = find.request.confirms(&find.index, &candidate, &read.state);
                self.coverage
                    .add("a candidate did not match", (!is_hit).into());
                find.hits.extend(is_hit.then_some(candidate));
            }),
            _ => None,
        }
        .is_some();
        if has_advanced {
            find.awaited = 0;
            self.finds.step += 1;
            if find.unread.is_empty() && find.request.cursor.is_none() {
                self.check_find()
            } else {
                self.continue_find()
            }
        } else if find.awaited == 0 {
            self.finds
                .current
                .take_if(|find| find.began + GIVES_UP_AFTER < self.queue.now());
            self.wake_after(FINDER, 200 * MS);
        }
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
        self.coverage
            .add("the hit of a find was checked", find.hits.len() as u64);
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
            self.begin_find(kind, index, 0..VALUES);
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

    /// Returns the nodes of the clients' region. Once the cluster has converged, any region will
    /// do.
    fn nodes_for_documents(&self) -> Vec<usize> {
        let home = self.plan.seed % self.plan.regions as u64;
        let is_used = |&node: &usize| match self.phase {
            RunPhase::Converged => !self.is_removed(node),
            _ => region_of(&self.plan, node) as u64 == home,
        };
        (0..self.nodes.len()).filter(is_used).collect()
    }

    fn owner_of_document(&mut self, key: &Key) -> usize {
        let used = self.nodes_for_documents();
        let mut owners = self.readable_owners(vnode_of(self.plan.bits, BUCKET, self.plan.n, key));
        owners.retain(|owner| used.contains(owner));
        self.random.choice(owners).unwrap_or(used[0])
    }
}

const FINDER: Caller = Caller::Finder { step: 0, node: 0 };
const VALUES: u64 = 40;
const PATIENCE: Instant = 2 * SECOND;
const GIVES_UP_AFTER: Instant = 10 * SECOND;
