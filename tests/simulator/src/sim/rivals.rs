//! Callers that share keys and do not take turns. The invariant `merges` judges what they get.
//!
//! They keep the contexts of their reads and writes, and use them late. For most keys, some
//! requests need only one owner, so that both sides of a network partition write. The other keys
//! must survive a lost disk. Callers move to a new key after a few writes, while the model still
//! allows only a few states. The keys lie in the buckets of `turns`, and some have a time to live
//! of hours.

use super::buckets::vnode_of;
use super::calls::CallEnd;
use super::probes;
use super::queue::{Instant, MS, SECOND};
use super::regions::region_of;
use super::requests::{Caller, milliseconds};
use super::simulation::Simulation;
use super::turns::TurnBucket;
use crate::concurrent::{Call, History, NEVER, Shape, View};
use crate::invariants::{Observation, Violation};
use wire::{
    Edit, Expiry, Key, Kind, Mutation, OperationId, Part, ReadRequest, Request, Response, Scope,
    State,
};

#[derive(Debug, Default)]
pub(crate) struct Rivals {
    /// The last key is in use.
    keys: Vec<SharedKey>,
    current: [Option<Current>; RIVALS],
}

#[derive(Debug)]
struct SharedKey {
    bucket: String,
    key: Key,
    kind: Kind,
    shape: Shape,
    since: Instant,
    expires: bool,
    /// All requests need a majority.
    is_careful: bool,
    history: History,
    contexts: Vec<(Vec<u8>, View)>,
    /// The last write, if its id may be used again for another change.
    reusable_id: Option<(OperationId, Vec<Edit>)>,
}

#[derive(Debug)]
struct Current {
    key: usize,
    request: Request,
    /// The index of a write in the history.
    call: usize,
    began: Instant,
    /// The request needs a majority of the first region. Otherwise any one owner is enough.
    has_majority: bool,
    reuses_id: bool,
    /// The earlier calls that may have been applied.
    unanswered: u32,
}

impl SharedKey {
    fn read(&self, r: Option<u8>) -> Request {
        Request::Read(ReadRequest {
            bucket: self.bucket.clone(),
            key: self.key.clone(),
            path: Vec::new(),
            kind: self.kind,
            part: Part::Whole,
            r,
            local: false,
            timeout_ms: milliseconds(PATIENCE),
            pr: None,
            monotonic: false,
            scope: Scope::Local,
            precedes_removal: false,
            durability: None,
        })
    }
}

impl Simulation {
    pub(crate) fn start_rivals(&mut self) {
        if self.plan.workloads.has_rivals {
            (0..RIVALS).for_each(|rival| self.wake_after(Caller::Rival(rival), SECOND));
        }
    }

    pub(crate) fn wake_rival(&mut self, rival: usize) {
        if !self.has_faults() {
            return;
        }
        let current = self.rivals.current[rival].take();
        let mut current = current.unwrap_or_else(|| self.draw_rival_request(rival));
        if let Request::Write(write) = &mut current.request
            && current.unanswered > 0
        {
            write.age_ms = (self.queue.now() - current.began).div_ceil(MS);
        }
        let shared = &self.rivals.keys[current.key];
        let mut owners = self.readable_owners(vnode_of(
            self.plan.bits,
            &shared.bucket,
            self.plan.n,
            &shared.key,
        ));
        owners.retain(|&owner| !current.has_majority || region_of(&self.plan, owner) == 0);
        let mut owners = self.in_client_order(owners, true);
        // Without a majority, an attempt at a second owner might count twice permanently.
        if !current.has_majority {
            owners.truncate(1);
        }
        self.call(Caller::Rival(rival), current.request.clone(), &owners);
        self.rivals.current[rival] = Some(current);
    }

    fn draw_rival_request(&mut self, rival: usize) -> Current {
        let is_late = self.is_after_lull();
        let most = WRITES_PER_KEY + usize::from(is_late) * RIVALS;
        let last = self.rivals.keys.last();
        if last.is_none_or(|last| last.history.calls.len() >= most) {
            self.add_shared_key();
        }
        let began = self.queue.now();
        let mut operation = OperationId {
            client: (8, rival as u64),
            sequence: self.next_number(),
        };
        let mut reuses_id = false;
        let key = self.rivals.keys.len() - 1;
        let mut has_majority = self.chance(0.7) || self.rivals.keys[key].is_careful;
        let (shared, random) = (&mut self.rivals.keys[key], &mut self.random);
        let call = shared.history.calls.len();
        // The context of a read before any write covers no event at all.
        let is_first = key == 0 && shared.contexts.is_empty() && self.plan.seed.is_multiple_of(2);
        let request = if (random.u32(..3) == 0 || is_first) && !is_late {
            shared.read((!has_majority).then_some(1))
        } else {
            let edits = shared.shape.draw(random);
            if let Some((id, _)) = shared
                .reusable_id
                .take()
                .filter(|(_, other)| may_share_id(other, &edits))
            {
                operation = id;
                reuses_id = true;
                has_majority = false;
            }
            let oldest = if is_late {
                shared.contexts.len().saturating_sub(2)
            } else {
                0
            };
            let context = random
                .choice(&shared.contexts[oldest..])
                .filter(|_| is_late || random.u32(..4) > 0);
            let mut write = probes::write(
                shared.bucket.clone(),
                &shared.key,
                Mutation::Delete,
                operation,
                milliseconds(PATIENCE),
            );
            write.items[0].edits.clone_from(&edits);
            if shared.expires && random.bool() {
                let ttl = Expiry::After(random.u64(1..4) * 3_600_000);
                write.items[0].edits.push(Edit::of_expiry(ttl));
            }
            write.items[0].context = context
                .map(|(token, _)| token.clone())
                .unwrap_or_default()
                .into();
            write.w = (!has_majority).then_some(1);
            write.durability = Some(self.plan.lasting_durability());
            shared.history.calls.push(Call {
                edits,
                context: context.map(|(_, view)| *view),
                own_view: view(began, NEVER, has_majority),
                began,
                settled: NEVER,
                has_succeeded: false,
                is_retried: true,
            });
            Request::Write(write)
        };
        Current {
            key,
            request,
            call,
            began,
            has_majority,
            reuses_id,
            unanswered: 0,
        }
    }

    fn add_shared_key(&mut self) {
        // The bucket of values keeps only the latest one, so siblings are tested as fields.
        let buckets = TurnBucket::all(&self.plan).into_iter();
        let buckets = Vec::from_iter(buckets.filter(|bucket| bucket.kind != Kind::Value));
        let bucket = buckets[self.random.usize(..=buckets.len()).saturating_sub(1)];
        let field_kinds = bucket.kinds_of_fields();
        self.rivals.keys.push(SharedKey {
            bucket: bucket.name(),
            key: Key::new(format!("r{}", self.rivals.keys.len()), ""),
            kind: bucket.kind,
            shape: Shape::of(bucket.kind, &field_kinds, &mut self.random),
            since: self.queue.now(),
            expires: bucket.expires,
            is_careful: self.random.u32(..3) == 0,
            history: History::default(),
            contexts: Vec::new(),
            reusable_id: None,
        });
    }

    pub(crate) fn end_rival_call(&mut self, rival: usize, end: CallEnd) {
        let Some(mut current) = self.rivals.current[rival].take() else {
            return;
        };
        let now = self.queue.now();
        let shared = &mut self.rivals.keys[current.key];
        let has_unknown_attempt = end.has_unknown_attempt;
        match (&current.request, end.into_response()) {
            (Request::Write(write), Some(Response::Written(written))) => {
                // A view identifies its own write by the start time, but all callers begin at once.
                let simultaneous = shared
                    .history
                    .calls
                    .iter()
                    .filter(|call| call.began == current.began)
                    .count();
                let call = &mut shared.history.calls[current.call];
                call.has_succeeded = true;
                call.is_retried = has_unknown_attempt;
                // Clocks order the values of a register only to the millisecond.
                call.settled = if current.has_majority {
                    now + 2 * MS
                } else {
                    NEVER
                };
                if !has_unknown_attempt {
                    call.own_view.none_after = now;
                }
                if !current.reuses_id {
                    let view = View {
                        all_before: call.context.map_or(0, |given| given.all_before),
                        none_after: now,
                        own_write: (simultaneous == 1).then_some(call.began),
                    };
                    shared.contexts.push((written.contexts[0].to_vec(), view));
                }
                if !current.reuses_id && !current.has_majority {
                    shared.reusable_id = Some((write.operation, call.edits.clone()));
                }
            }
            (Request::Write(_), _) if !has_unknown_attempt => {
                shared.history.calls[current.call] = Call::at(0, Vec::new(), None);
            }
            (Request::Write(_), _) => {
                current.unanswered += 1;
                self.rivals.current[rival] =
                    Some(current).filter(|it| it.has_majority && it.unanswered < 3);
            }
            (_, Some(Response::Read(read))) => {
                let view = view(current.began, now, current.has_majority);
                shared.contexts.push((read.context.into_vec(), view));
                let is_over =
                    |call: &Call| call.settled.max(call.own_view.none_after) < view.all_before;
                if shared.history.calls.iter().all(is_over) {
                    self.check_merge(current.key, &read.state);
                }
            }
            _ => {}
        }
        let pause = 50 * MS + self.up_to(self.plan.tuning.longest_pause);
        self.wake_after(Caller::Rival(rival), pause);
    }

    /// Reads each key of the converged cluster.
    pub(crate) fn finish_rivals(&mut self) -> Result<(), Violation> {
        for index in 0..self.rivals.keys.len() {
            let shared = &self.rivals.keys[index];
            let request = shared.read(None);
            let owners = self.readable_owners(vnode_of(
                self.plan.bits,
                &shared.bucket,
                self.plan.n,
                &shared.key,
            ));
            if let Some(&owner) = owners.first()
                && let Some(Response::Read(read)) = self.ask(owner, &request, PATIENCE)?
            {
                self.check_merge(index, &read.state);
            }
        }
        self.ledger.take_violation()
    }

    /// Returns true unless more disks were lost since then than the writes of a key survive.
    pub(super) fn has_kept_writes_since(&self, since: Instant, has_majority: bool) -> bool {
        // A write with w = 1 does not survive the loss of its disk.
        let survives_loss = has_majority
            && u8::from(self.plan.n) > 1
            && !self.ledger.has_unknown_loss
            && !(0..self.nodes.len()).any(|node| self.is_removed(node));
        let lost_disks = self
            .nodes
            .iter()
            .filter(|node| node.disk_since >= since)
            .count();
        self.removing.is_none() && lost_disks <= survives_loss.into()
    }

    fn check_merge(&mut self, index: usize, state: &State) {
        let SharedKey {
            key,
            kind,
            history,
            since,
            is_careful,
            ..
        } = &self.rivals.keys[index];
        if self.has_kept_writes_since(*since, *is_careful) {
            self.coverage.count("concurrent writes were checked");
            self.ledger.check(&Observation::Merged {
                key,
                kind: *kind,
                history,
                state,
            });
        }
    }
}

fn view(began: Instant, ended: Instant, has_majority: bool) -> View {
    View {
        all_before: if has_majority { began } else { 0 },
        none_after: ended,
        own_write: None,
    }
}

/// Returns whether two writes differ and would both count under one operation id. Of two assigned
/// values, only one would count.
fn may_share_id(one: &[Edit], other: &[Edit]) -> bool {
    let adds = |edit: &Edit| matches!(edit.mutation, Mutation::Increment(_) | Mutation::Add(_));
    one != other && one.iter().chain(other).all(adds)
}

const RIVALS: usize = 3;
const WRITES_PER_KEY: usize = 10;
const PATIENCE: Instant = SECOND;
