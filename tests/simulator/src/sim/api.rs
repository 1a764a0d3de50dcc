//! The requests and responses of clients in runs with the full stack: bytes that go through the
//! node's [`ClientApi`](protocol::api::ClientApi), with sealed contexts and sessions.

use bytes::{Bytes, BytesMut};

use super::control::bucket_of;
use super::generator::kind_at;
use super::ledger::{KeyChange, SimOperation};
use super::queue::{Instant, MS};
use super::simulation::Simulation;
use crdt::kinds::rules::Update;
use protocol::vnode::{Action, FieldEdit};
use wire::{
    Durability, Edit, Failure, FailureKind, Kind, Mutation, OperationId, Part, ReadRequest,
    Request, Response, SessionRequest, SessionWork, WriteItem, WriteRequest,
};

/// The tokens in a response. They are empty in runs without the API.
#[derive(Debug, Default)]
pub(crate) struct Tokens {
    /// The context of each key.
    pub(crate) contexts: Vec<Vec<u8>>,
    /// What the session has seen.
    pub(crate) session: Option<Vec<u8>>,
}

impl Simulation {
    /// Leaves out what the API does not offer.
    pub(crate) fn fit_to_api(&self, operation: &mut SimOperation) {
        if operation.is_monotonic {
            operation.durability = Durability::Wal;
        }
        let changes = operation.changes.iter();
        let mut edits = changes.flat_map(|change| self.edits(change));
        if !edits.all(|edit| edit.kind.takes_ttl()) {
            drop(edits);
            operation.ttl_ms = None;
        }
    }

    /// Returns the request for the next attempt of an operation.
    pub(crate) fn encode_attempt(
        &mut self,
        client: usize,
        operation: usize,
        timeout: Instant,
    ) -> Bytes {
        let return_value = self.chance(0.2);
        let asked = &self.ledger.operations[operation];
        let subject = &self.ledger.subjects[asked.subject];
        let (bucket, quorum) = (bucket_of(subject.kind), Some(asked.quorum));
        let timeout_ms = u32::try_from(timeout.div_ceil(MS)).unwrap_or(u32::MAX);
        let work = if asked.changes.is_empty() {
            SessionWork::Read(ReadRequest {
                bucket,
                key: subject.key.clone(),
                path: Vec::new(),
                kind: subject.kind,
                part: Part::Whole,
                r: quorum,
                local: false,
                timeout_ms,
                pr: None,
                monotonic: asked.is_monotonic,
                scope: asked.scope,
            })
        } else {
            SessionWork::Write(WriteRequest {
                bucket,
                partition: subject.key.partition.clone(),
                items: asked.changes.iter().map(|it| self.item(it)).collect(),
                operation: OperationId {
                    client: (0, u64::try_from(asked.id.client).unwrap_or(u64::MAX)),
                    sequence: asked.id.sequence,
                },
                age_ms: (self.queue.now() - asked.invoked).div_ceil(MS),
                ttl_ms: asked.ttl_ms,
                w: quorum,
                durability: Some(asked.durability),
                return_value,
                timeout_ms,
                sloppy: Some(asked.min_owners.is_some()),
                pw: asked.min_owners,
                scope: asked.scope,
            })
        };
        encode(&match work {
            work if self.plan.sessions => {
                let token = self.clients[client].session.token(subject.vnode);
                let seen = token.map(Into::into).into_iter().collect();
                Request::InSession(Box::new(SessionRequest { seen, work }))
            }
            SessionWork::Read(read) => Request::Read(read),
            SessionWork::Scan(scan) => Request::Scan(scan),
            SessionWork::Write(write) => Request::Write(write),
        })
    }

    fn item(&self, change: &KeyChange) -> WriteItem {
        WriteItem {
            sort: self.ledger.subjects[change.subject].key.sort.clone(),
            edits: self.edits(change),
            context: change.token.clone().into(),
            only_if_current: false,
        }
    }

    fn edits(&self, change: &KeyChange) -> Vec<Edit> {
        let of_key = self.ledger.subjects[change.subject].kind;
        let edit = |FieldEdit { path, action }: &FieldEdit| Edit {
            path: path.names().iter().map(|it| it.to_vec().into()).collect(),
            kind: match action {
                Action::Clear(None) => Kind::Map,
                _ => kind_at(path).unwrap_or(of_key),
            },
            mutation: mutation(action),
        };
        change.edits.iter().map(edit).collect()
    }

    /// Decodes a response, as a client does.
    pub(crate) fn read_response(&mut self, bytes: &[u8]) -> Result<Tokens, Failure> {
        let response = wire::decode_response(bytes).expect("a node sends valid responses");
        let (response, session) = match response {
            Response::InSession(answer) => (answer.done.into(), Some(answer.seen.into_vec())),
            response => (response, None),
        };
        let contexts = match response {
            Response::Read(read) => vec![read.context],
            Response::Written(written) => written.contexts,
            Response::Failed(failure) => {
                if BLAMES_THE_CLIENT.contains(&failure.kind) {
                    let what = format!("a valid request was refused: {}", failure.message);
                    self.violation = Some(("outcomes", what));
                }
                return Err(failure);
            }
            other => panic!("{other:?} answers no read or write"),
        };
        self.coverage.count("a request succeeded through the API");
        let contexts = contexts.into_iter().map(|it| it.into_vec()).collect();
        Ok(Tokens { contexts, session })
    }
}

/// Returns the mutation from which the API makes such an action. It chooses the positions of new
/// list items and the registers of sketches itself.
fn mutation(action: &Action) -> Mutation {
    let updates = match action {
        Action::Put(value) => return Mutation::Put(value.to_vec().into()),
        Action::Increment(amount) | Action::Bounded(amount) => return Mutation::Increment(*amount),
        Action::Clear(_) => return Mutation::Delete,
        Action::Update(_, updates) => updates,
    };
    let parts = || updates.iter().map(|(it, _)| it.to_vec().into()).collect();
    match &updates[0].1 {
        Update::Assign(value) => Mutation::Put(value.to_vec().into()),
        Update::Add | Update::Observe(_) => Mutation::Add(parts()),
        Update::Remove => Mutation::Remove(parts()),
        Update::Offer(number) => Mutation::Offer(*number),
        Update::Switch(is_on) => Mutation::Switch(*is_on),
        Update::Insert(item) => Mutation::Insert {
            after: None,
            before: None,
            items: vec![item.to_vec().into(); updates.len()],
        },
    }
}

pub(crate) fn encode(request: &Request) -> Bytes {
    let mut bytes = BytesMut::new();
    wire::encode(request, &mut bytes).expect("simulated requests are small");
    bytes.freeze()
}

/// The failures that no simulated client deserves.
const BLAMES_THE_CLIENT: [FailureKind; 4] = [
    FailureKind::BadRequest,
    FailureKind::BadContext,
    FailureKind::WrongKind,
    FailureKind::UnknownBucket,
];
