//! Reads by pages. The first call of some reads asks for a page that should have the key: of a
//! scan, of a bucket's keys with their contents, or of a map's fields. The page is then judged as
//! the answer to a get. If the page does not tell the state of the key, the next call is a get.

use serde_bytes::ByteBuf;

use super::features::Feature;
use super::requests::Caller;
use super::simulation::{CLUSTER, Simulation};
use protocol::coordinator::{OperationError, OperationResult, ReadDone, context_of_reader};
use protocol::messages::Refusal;
use ring::{BucketId, Token};
use wire::{
    EntriesRequest, EntryForm, Failure, FailureKind, Held, Key, KeysRequest, Kind, Outcome, Page,
    Part, ReadRequest, ReadResponse, Request, Response, ScanRequest, SessionDone, SessionWork,
    State,
};

/// The key that a caller expects in a page.
#[derive(Debug, Clone)]
pub(crate) struct SoughtKey {
    key: Key,
    kind: Kind,
    /// Orders the keys of a page.
    bucket: BucketId,
    is_reverse: bool,
}

impl Simulation {
    /// Returns the request for a page that takes the place of a read; `None` if the read stays a
    /// get. `number` chooses the page. Sessions have only scans.
    pub(crate) fn page_for(
        &self,
        read: &ReadRequest,
        n: u8,
        number: u64,
        is_in_session: bool,
    ) -> Option<Request> {
        let mut random = fastrand::Rng::with_seed(self.plan.seed ^ number);
        let is_plain = read.part == Part::Whole && !read.monotonic;
        if !self.plan.has(Feature::Pages) || !is_plain || random.u32(..3) == 0 {
            return None;
        }
        // A longer scan asks the peers for their clocks first.
        let limit = [1, 1, 2, 8][random.usize(..4)];
        if is_in_session || random.bool() {
            return Some(scan(read, limit, &mut random));
        }
        let token = Token::of(
            CLUSTER,
            BucketId::of_name(&read.bucket),
            &read.key.partition,
        );
        let start = [&[n][..], &token.0.to_be_bytes()].concat();
        Some(Request::Entries(EntriesRequest {
            keys: KeysRequest {
                bucket: read.bucket.clone(),
                ring_partition: self.plan.bits.partition(token).0,
                cursor: (limit == 1 || random.bool()).then(|| start.into()),
                r: read.r,
                timeout_ms: 0,
                scope: read.scope,
            },
            kind: read.kind,
            form: EntryForm::State,
            limit,
            filters: Vec::new(),
        }))
    }

    /// Returns the key that a request for a page is meant to read; `None` for any other request.
    pub(super) fn sought_key(&self, caller: Caller, request: &Request) -> Option<SoughtKey> {
        let (kind, is_reverse) = match request {
            Request::Entries(entries) => (entries.kind, false),
            Request::Scan(scan) => (scan.kind, scan.page.reverse),
            Request::InSession(session) => match &session.work {
                SessionWork::Scan(scan) => (scan.kind, scan.page.reverse),
                _ => return None,
            },
            Request::Read(read) if read.kind == Kind::Map && read.path.is_empty() => {
                matches!(read.part, Part::Page(_)).then_some((Kind::Map, false))?
            }
            _ => return None,
        };
        let key = match caller {
            Caller::Client(client) => {
                let operation = &self.ledger.operations[self.clients[client].current?.operation];
                self.ledger.subjects[operation.subject].key.clone()
            }
            Caller::Turn(index) => self.turn_key(index),
            _ => return None,
        };
        Some(SoughtKey {
            key,
            kind,
            bucket: BucketId::of_name(request.bucket()?),
            is_reverse,
        })
    }

    /// Turns a page, and the result behind it, into those of a get of the key.
    pub(super) fn narrow_page(
        &mut self,
        ticket: u64,
        sought: &SoughtKey,
        response: &mut Response,
        result: &mut Option<OperationResult>,
    ) {
        let read = match &*response {
            Response::Failed(_) => {
                // The rows behind a refused page may be cut off, or be those of other keys.
                if matches!(result, Some(OperationResult::Read(Ok(_)))) {
                    *result = Some(REFUSED);
                }
                return;
            }
            Response::InSession(session) => sought.find_in(session.done.clone().into()),
            page => sought.find_in(page.clone()),
        };
        let Some((read, Some(OperationResult::Read(Ok(done))))) = read.zip(Some(&mut *result))
        else {
            *result = Some(REFUSED);
            *response = Response::Failed(left_to_a_get());
            return;
        };
        self.coverage.count("a key was read from a page");
        self.coverage
            .add("a replica ended a page early", done.until.is_some().into());
        self.narrow_rows(ticket, &sought.key, done);
        match response {
            Response::InSession(session) => session.done = SessionDone::Read(read),
            _ => *response = Response::Read(read),
        }
    }

    fn narrow_rows(&self, ticket: u64, key: &Key, done: &mut ReadDone) {
        let wanted = (key.partition.to_vec(), key.sort.to_vec());
        done.rows.retain(|row, _| row.prefix().keys() == wanted);
        done.until = None;
        let of_page = std::mem::replace(
            &mut done.context,
            context_of_reader(&done.bases, &done.rows),
        );
        // A get has the context of a deleted value too. A page gives such a key no context at all.
        if let Some(attempt) = self.attempts.get(&ticket).filter(|_| done.rows.is_empty()) {
            let subject = self.ledger.operations[attempt.operation].subject;
            let entries = self
                .ledger
                .entries_of(&self.ledger.subjects[subject].prefix);
            let removed = entries.filter(|entry| !entry.covered_by.is_empty());
            let seen = removed.filter(|entry| of_page.contains(entry.event.dot));
            seen.for_each(|entry| done.context.insert(entry.event.dot));
        }
    }
}

impl SoughtKey {
    /// Returns the state that a page shows of the key; `None` if the page does not tell.
    fn find_in(&self, page: Response) -> Option<ReadResponse> {
        let (keys, is_last): (Vec<_>, _) = match page {
            Response::Read(fields) => return fields.next.is_none().then_some(fields),
            Response::Entries(page) => {
                let keys = page.entries.into_iter().map(|it| (it.key, it.held));
                (keys.collect(), page.next.is_none())
            }
            Response::Scanned(page) => {
                let keys = page.keys.into_iter().map(|it| {
                    let read = read_of(it.state, it.context, it.ttl_ms);
                    (Key::new(&self.key.partition, it.sort), Held::State(read))
                });
                (keys.collect(), page.next.is_none())
            }
            other => panic!("{other:?} is no page"),
        };
        let place = |key: &Key| (Token::of(CLUSTER, self.bucket, &key.partition), key.clone());
        let reached = keys.into_iter().find(|(key, _)| match self.is_reverse {
            true => place(key) <= place(&self.key),
            false => place(key) >= place(&self.key),
        });
        match reached {
            Some((key, Held::State(read))) if key == self.key => Some(read),
            Some((key, _)) if key == self.key => None,
            None if !is_last => None,
            _ => Some(read_of(empty_state(self.kind)?, ByteBuf::new(), None)),
        }
    }
}

/// Returns the read of a map as a page of its fields, which may have room for all of them.
pub(crate) fn page_of_fields(number: u64) -> Part {
    Part::Page(Page {
        limit: [1, 2, 3, 20][usize::try_from(number % 4).unwrap_or(0)],
        ..Page::default()
    })
}

/// Returns a scan that begins with the key, or with the first or last key of its partition key.
fn scan(read: &ReadRequest, limit: u32, random: &mut fastrand::Rng) -> Request {
    let (reverse, begins_with_key) = (random.bool(), random.bool());
    let sort = &read.key.sort;
    Request::Scan(ScanRequest {
        bucket: read.bucket.clone(),
        kind: read.kind,
        partition: read.key.partition.clone(),
        page: Page {
            from: (begins_with_key && !reverse).then(|| sort.clone()),
            to: (begins_with_key && reverse).then(|| [&sort[..], &[0]].concat().into()),
            reverse,
            cursor: None,
            limit,
        },
        r: read.r,
        timeout_ms: 0,
        scope: read.scope,
        only_keys: false,
        filters: Vec::new(),
    })
}

fn read_of(state: State, context: ByteBuf, ttl_ms: Option<u64>) -> ReadResponse {
    ReadResponse {
        state,
        context,
        answered: 0,
        next: None,
        ttl_ms,
    }
}

/// Returns the state of a key that a page leaves out. `None` for a counter, which is also left out
/// while it is 0 and has a time to live.
fn empty_state(kind: Kind) -> Option<State> {
    Some(match kind {
        Kind::Counter | Kind::BoundedCounter => return None,
        Kind::Value => State::Value(Vec::new()),
        Kind::Set | Kind::GrowSet | Kind::RemoveSet => State::Set(Vec::new()),
        Kind::Register => State::Register(None),
        Kind::Max | Kind::Min => State::Number(None),
        Kind::Flag | Kind::DisableFlag => State::Flag(false),
        Kind::Sketch => State::Estimate(0),
        Kind::List => State::List(Vec::new()),
        Kind::Map => State::Map(Vec::new()),
    })
}

fn left_to_a_get() -> Failure {
    Failure {
        kind: FailureKind::TooLarge,
        outcome: Outcome::NotApplied,
        message: "the page does not tell the state of the key".to_owned(),
        retry_after_ms: 0,
        code: None,
        key: None,
        is_final: false,
    }
}

const REFUSED: OperationResult =
    OperationResult::Read(Err(OperationError::Refused(Refusal::TooLarge)));
