//! The clients of keys that expire as a whole. The keys are maps with a set and a counter, and each
//! addition can be recognised in both. The invariant `lifetimes` judges what reads show.

use std::collections::BTreeSet;

use super::calls::CallEnd;
use super::features::Feature;
use super::queue::{Instant, MS, SECOND};
use super::requests::{Caller, milliseconds};
use super::simulation::Simulation;
use crate::invariants::Observation;
use wire::{
    Edit, Expiry, Field, Key, Kind, Mutation, OperationId, Part, ReadRequest, Request, Response,
    Scope, State, WriteItem, WriteRequest,
};

/// The name of the bucket.
pub(crate) const BUCKET: &str = "expiring";

const CLIENTS: usize = 2;

/// After this time clients move on to new keys, so that a counter has a digit for each addition.
const KEY_LIFE: Instant = 10 * SECOND;
const MOST_ADDITIONS: u32 = 20;

/// The operation of each client, as an index into those of the ledger.
pub(crate) type ExpiringClients = [Option<usize>; CLIENTS];

/// An operation on a key that expires.
#[derive(Debug)]
pub(crate) struct ExpiringOperation {
    pub(crate) key: u64,
    pub(crate) action: ExpiringAction,
    pub(crate) began: Instant,
    /// How many calls of the operation may have been applied.
    pub(crate) attempts: u32,
    /// When the operation succeeded, unless an earlier attempt may still be in transit.
    pub(crate) ended: Option<Instant>,
    /// The time to live in the answer, in milliseconds.
    pub(crate) told_ttl_ms: Option<u64>,
}

/// What an operation does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpiringAction {
    /// Adds this number to the set, and 8 to the power of this number to the counter.
    Add(u32, Expiry),
    Expire(Expiry),
    Delete,
    Read,
}

impl Simulation {
    pub(crate) fn start_expiring_clients(&mut self) {
        if self.plan.has(Feature::KeyExpiry) {
            (0..CLIENTS).for_each(|client| self.wake_after(Caller::Expiring(client), SECOND));
        }
    }

    /// Makes the next call of a client, to any nodes.
    pub(crate) fn wake_expiring_client(&mut self, client: usize) {
        if !self.has_faults() {
            return;
        }
        let index = self.expiring[client].unwrap_or_else(|| self.next_expiring_operation());
        self.expiring[client] = Some(index);
        let nodes = self.in_client_order((0..self.nodes.len()).collect(), true);
        let request = self.expiring_request(index);
        self.ledger.expiring[index].attempts += 1;
        self.call(Caller::Expiring(client), request, &nodes);
    }

    fn next_expiring_operation(&mut self) -> usize {
        let key = 2 * (self.queue.now() / KEY_LIFE) + self.random.u64(..2);
        let of_key = self
            .ledger
            .expiring
            .iter()
            .filter(|operation| operation.key == key);
        let added = of_key.filter(|operation| matches!(operation.action, ExpiringAction::Add(..)));
        let number = u32::try_from(added.count()).unwrap_or(u32::MAX);
        let ttl_ms = 100 + self.plan.scaled(self.random.u64(..=2_400));
        let action = match self.random.u32(..20) {
            0..5 if number < MOST_ADDITIONS => ExpiringAction::Add(number, Expiry::IfNone(ttl_ms)),
            5..7 if number < MOST_ADDITIONS => ExpiringAction::Add(number, Expiry::AtLeast(ttl_ms)),
            7..9 => ExpiringAction::Expire(Expiry::AtLeast(2 * ttl_ms)),
            9 => ExpiringAction::Expire(Expiry::After(ttl_ms / 4)),
            10 => ExpiringAction::Delete,
            11..14 if self.plan.is_small() => ExpiringAction::Delete,
            _ => ExpiringAction::Read,
        };
        self.ledger.expiring.push(ExpiringOperation {
            key,
            action,
            began: self.queue.now(),
            attempts: 0,
            ended: None,
            told_ttl_ms: None,
        });
        self.ledger.expiring.len() - 1
    }

    fn expiring_request(&self, index: usize) -> Request {
        let operation = &self.ledger.expiring[index];
        let key = Key::new(operation.key.to_string(), "");
        let timeout_ms = milliseconds(self.plan.call_timeout);
        let field = |kind: Kind, mutation| Edit {
            path: vec![kind.name().as_bytes().to_vec().into()],
            kind,
            mutation,
        };
        let edits = match operation.action {
            ExpiringAction::Add(number, expiry) => vec![
                field(
                    Kind::Set,
                    Mutation::Add(vec![number.to_be_bytes().to_vec().into()]),
                ),
                field(Kind::Counter, Mutation::Increment(8_i64.pow(number))),
                Edit::of_expiry(expiry),
            ],
            ExpiringAction::Expire(expiry) => vec![Edit::of_expiry(expiry)],
            ExpiringAction::Delete => vec![Edit::of_key(Kind::Map, Mutation::Delete)],
            ExpiringAction::Read => {
                return Request::Read(ReadRequest {
                    bucket: BUCKET.to_owned(),
                    key,
                    path: Vec::new(),
                    kind: Kind::Map,
                    part: Part::Whole,
                    r: None,
                    local: false,
                    timeout_ms,
                    pr: None,
                    monotonic: false,
                    scope: Scope::Local,
                    precedes_removal: false,
                    durability: None,
                });
            }
        };
        Request::Write(WriteRequest {
            bucket: BUCKET.to_owned(),
            partition: key.partition,
            items: vec![WriteItem {
                sort: key.sort,
                edits,
                context: Vec::new().into(),
                only_if_current: false,
                fingerprint: None,
                excerpt: Vec::new(),
                requirements: Vec::new(),
            }],
            operation: OperationId {
                client: (4, 4),
                sequence: index as u64,
            },
            age_ms: self.age_ms(operation.began, operation.attempts > 0),
            ttl_ms: None,
            w: None,
            durability: Some(self.plan.lasting_durability()),
            return_value: false,
            timeout_ms,
            sloppy: None,
            pw: None,
            scope: Scope::Local,
            finished: None,
        })
    }

    pub(crate) fn end_expiring_call(&mut self, client: usize, end: CallEnd) {
        let Some(index) = self.expiring[client].take() else {
            return;
        };
        let now = self.queue.now();
        let operation = &mut self.ledger.expiring[index];
        let has_unknown_attempt = end.has_unknown_attempt;
        match end.into_response() {
            Some(Response::Written(written)) => {
                operation.ended = (!has_unknown_attempt).then_some(now);
                operation.told_ttl_ms = written.ttl_ms;
            }
            Some(Response::Read(read)) => {
                operation.ended = Some(now);
                self.check_expiring_read(index, &read.state);
            }
            _ => {
                operation.attempts -= u32::from(!has_unknown_attempt);
                let is_retried = operation.attempts < 3 && now < operation.began + 5 * SECOND;
                self.expiring[client] = is_retried.then_some(index);
            }
        }
        let longest = if self.expiring[client].is_some() {
            50 * MS
        } else {
            self.plan.tuning.longest_pause.min(600 * MS)
        };
        let pause = self.up_to(longest);
        self.wake_after(Caller::Expiring(client), pause);
    }

    fn check_expiring_read(&mut self, index: usize, state: &State) {
        let State::Map(fields) = state else {
            panic!("{state:?} is no map")
        };
        let shown = |kind| {
            let field = fields.iter().find(|field| field.kind == kind);
            field.map(additions_in).unwrap_or_default()
        };
        for shown in [shown(Kind::Set), shown(Kind::Counter)] {
            self.coverage
                .add("a key that expires was read", u64::from(!shown.is_empty()));
            let read = &self.ledger.expiring[index];
            self.ledger.check(&Observation::ExpiringRead(read, &shown));
        }
    }
}

/// Returns the additions that a field shows.
fn additions_in(field: &Field) -> BTreeSet<u32> {
    let has = |&number: &u32| match &field.state {
        State::Set(elements) => elements
            .iter()
            .any(|element| element[..] == number.to_be_bytes()),
        State::Counter(value) => value / 8_i64.pow(number) % 8 != 0,
        other => panic!("no client has written {other:?}"),
    };
    (0..MOST_ADDITIONS).filter(has).collect()
}
