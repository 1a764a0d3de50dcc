//! Callers that race for documents with conditional writes, through any owner in the first region.
//! The invariant `one_winner` judges their answers.
//!
//! Callers move to a new document after a few writes, so that the search for an order stays short.

use super::buckets::vnode_of;
use super::calls::CallEnd;
use super::features::Feature;
use super::probes;
use super::queue::{Instant, MS, SECOND};
use super::regions::region_of;
use super::requests::{Caller, milliseconds};
use super::simulation::Simulation;
use super::turns::TurnBucket;
use crate::invariants::{Observation, Violation};
use crate::linearizable::{Answer, Change, Document, Write};
use wire::{
    AsRead, Edit, FailureKind, Key, Kind, Mutation, OperationId, Part, ReadRequest, Request,
    Requirement, Response, Scope, State, hash_of_part, hash_of_value,
};

#[derive(Debug, Default)]
pub(crate) struct Contests {
    /// The last document is in use.
    documents: Vec<Contest>,
    current: [Option<Current>; CONTESTANTS],
}

#[derive(Debug)]
struct Contest {
    key: Key,
    since: Instant,
    writes: Vec<Write>,
    /// The holder that an answer has shown last.
    holder: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
struct Current {
    document: usize,
    write: usize,
    operation: OperationId,
    /// The earlier calls that may have been applied.
    unanswered: u32,
}

impl Simulation {
    pub(crate) fn start_contests(&mut self) {
        // Until the gate is open, the owners only take turns.
        if self.plan.workloads.has_contests && !self.plan.has(Feature::Upgrade) {
            (0..CONTESTANTS).for_each(|caller| self.wake_after(Caller::Contestant(caller), SECOND));
        }
    }

    pub(crate) fn wake_contestant(&mut self, caller: usize) {
        if !self.has_faults() {
            return;
        }
        let current = self.contests.current[caller];
        let current = current.unwrap_or_else(|| self.draw_contested_write(caller));
        self.contests.current[caller] = Some(current);
        let Contest { key, writes, .. } = &self.contests.documents[current.document];
        let key = &key.clone();
        let Write { change, began, .. } = writes[current.write];
        let (bucket, timeout_ms) = (self.contested_bucket(), milliseconds(PATIENCE));
        let mut owners = self.readable_owners(vnode_of(self.plan.bits, &bucket, self.plan.n, key));
        owners.retain(|&owner| region_of(&self.plan, owner) == 0);
        let mut write = probes::write(bucket, key, Mutation::Delete, current.operation, timeout_ms);
        let item = &mut write.items[0];
        let edit = |name: &str, kind, mutation| Edit {
            path: vec![name.as_bytes().to_vec().into()],
            kind,
            mutation,
        };
        item.edits = vec![edit(COUNT, Kind::Counter, Mutation::Increment(1))];
        match change {
            Change::Swap { expected, new } => {
                let assign = edit(HOLDER, Kind::Register, Mutation::Put(bytes_of(new).into()));
                item.requirements = vec![held_by(expected, &assign, current.operation)];
                item.edits.push(assign);
            }
            Change::Count => write.return_value = true,
            Change::Delete => item.edits = vec![Edit::of_key(Kind::Map, Mutation::Delete)],
        }
        write.durability = Some(self.plan.lasting_durability());
        // With the report, the refusal of a first try leaves no record.
        write.finished = self
            .plan
            .has(Feature::FinishedReports)
            .then_some(wire::Finished { start: 0, end: 0 });
        write.age_ms = self.age_ms(began, current.unanswered > 0);
        let is_spread = self.random.bool();
        let owners = self.in_client_order(owners, is_spread);
        self.call(Caller::Contestant(caller), Request::Write(write), &owners);
    }

    fn contested_bucket(&self) -> String {
        TurnBucket::all(&self.plan)[0].name()
    }

    fn draw_contested_write(&mut self, caller: usize) -> Current {
        let (began, sequence) = (self.queue.now(), self.next_number());
        let documents = &mut self.contests.documents;
        if documents.last().is_none_or(|it| it.writes.len() >= WRITES) {
            documents.push(Contest {
                key: Key::new(format!("c{}", documents.len()), ""),
                since: began,
                writes: Vec::new(),
                holder: None,
            });
        }
        let document = documents.len() - 1;
        let Contest { writes, holder, .. } = &mut documents[document];
        let change = match self.random.u32(..8) {
            0 => Change::Delete,
            1..4 => Change::Count,
            _ => Change::Swap {
                expected: *holder,
                new: sequence,
            },
        };
        writes.push(Write {
            change,
            answer: Answer::Unknown,
            began,
            ended: began,
        });
        Current {
            document,
            write: writes.len() - 1,
            operation: OperationId {
                client: (9, caller as u64),
                sequence,
            },
            unanswered: 0,
        }
    }

    pub(crate) fn end_contestant_call(&mut self, caller: usize, end: CallEnd) {
        let Some(mut current) = self.contests.current[caller].take() else {
            return;
        };
        let Contest { writes, holder, .. } = &mut self.contests.documents[current.document];
        let write = &mut writes[current.write];
        let is_in_doubt = (end.has_unknown_attempt || current.unanswered > 0) && !end.is_final;
        write.ended = self.queue.now();
        write.answer = match end.into_response() {
            Some(Response::Written(written)) => {
                let shown = written.state.as_ref().map(document_of);
                *holder = match write.change {
                    Change::Swap { new, .. } => Some(new),
                    Change::Count => shown.and_then(|shown| shown.holder),
                    Change::Delete => None,
                };
                Answer::Done(shown.map(|shown| shown.count))
            }
            _ if is_in_doubt => {
                current.unanswered += 1;
                self.contests.current[caller] = Some(current).filter(|it| it.unanswered < 3);
                Answer::Unknown
            }
            Some(Response::Failed(failure)) if failure.kind == FailureKind::NotCurrent => {
                Answer::Refused
            }
            _ => Answer::Unavailable,
        };
        let pause = self.up_to(self.plan.tuning.longest_pause);
        let pause = MS + pause * self.random.u64(..2);
        self.wake_after(Caller::Contestant(caller), pause);
    }

    /// Reads each document of the converged cluster, and judges its history.
    pub(crate) fn finish_contests(&mut self) -> Result<(), Violation> {
        for index in 0..self.contests.documents.len() {
            let bucket = self.contested_bucket();
            let key = &self.contests.documents[index].key.clone();
            let owners = self.readable_owners(vnode_of(self.plan.bits, &bucket, self.plan.n, key));
            let read = Request::Read(ReadRequest {
                bucket,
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
            });
            if self.has_kept_writes_since(self.contests.documents[index].since, true)
                && let Some(&owner) = owners.first()
                && let Some(Response::Read(read)) = self.ask(owner, &read, PATIENCE)?
            {
                let Contest { key, writes, .. } = &self.contests.documents[index];
                let last = document_of(&read.state);
                self.coverage.count("a contest was checked");
                self.ledger
                    .check(&Observation::Contested { key, writes, last });
            }
        }
        self.ledger.take_violation()
    }
}

/// Returns one of the two requirements that say who holds the document. The counter only grows, and
/// goes together with the holder, so both must give the same answers.
fn held_by(holder: Option<u64>, assign: &Edit, operation: OperationId) -> Requirement {
    let holder = holder.map(bytes_of);
    if operation.sequence.is_multiple_of(2) {
        let hash = holder.as_deref().map(hash_of_value);
        return Requirement::Register(assign.path.clone(), hash);
    }
    let parts = holder.iter().flat_map(|holder| {
        let count = hash_of_part(&[COUNT], Kind::Counter, b"");
        [hash_of_part(&[HOLDER], Kind::Register, holder), count]
    });
    Requirement::AsRead(AsRead {
        parts: parts.collect(),
        closed: Vec::new(),
    })
}

fn bytes_of(holder: u64) -> Vec<u8> {
    holder.to_be_bytes().to_vec()
}

fn document_of(state: &State) -> Document {
    let mut document = Document::default();
    let State::Map(fields) = state else {
        return document;
    };
    for field in fields {
        match &field.state {
            State::Counter(count) => document.count = *count,
            State::Register(Some(value)) => {
                document.holder = value[..].try_into().ok().map(u64::from_be_bytes);
            }
            _ => {}
        }
    }
    document
}

const CONTESTANTS: usize = 3;
const WRITES: usize = 16;
const HOLDER: &str = "holder";
const COUNT: &str = "count";
const PATIENCE: Instant = SECOND;
