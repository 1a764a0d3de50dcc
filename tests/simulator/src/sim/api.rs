//! The requests for the operations of the ledger's clients, and the tokens in their responses.

use super::buckets::bucket_of;
use super::clients::CurrentOperation;
use super::features::Feature;
use super::generator::kind_at;
use super::ledger::KeyChange;
use super::simulation::Simulation;
use crdt::kinds::rules::Update;
use protocol::vnode::{Action, FieldEdit};
use wire::{
    Edit, Failure, Kind, LoadRequest, Mutation, OperationId, Part, ReadRequest, Request, Response,
    SessionDone, SessionRequest, SessionWork, State, WriteItem, WriteRequest,
};

/// The tokens in a response.
#[derive(Debug, Default)]
pub(crate) struct Tokens {
    /// The context of each key.
    pub(crate) contexts: Vec<Vec<u8>>,
    /// The session token.
    pub(crate) session: Option<Vec<u8>>,
}

impl Simulation {
    /// Returns the request for the next call of an operation. The call sets its timeout.
    pub(crate) fn request_for(&mut self, client: usize, current: CurrentOperation) -> Request {
        let return_value = self.chance(0.3);
        let asked = &self.ledger.operations[current.operation];
        let subject = &self.ledger.subjects[asked.subject];
        let bucket = bucket_of(subject.kind);
        let reports = self.plan.has(Feature::FinishedReports);
        let quorum = Some(asked.quorum);
        let timeout_ms = 0;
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
                precedes_removal: false,
                durability: asked.is_monotonic.then_some(asked.durability),
            })
        } else {
            SessionWork::Write(WriteRequest {
                bucket,
                partition: subject.key.partition.clone(),
                items: asked
                    .changes
                    .iter()
                    .map(|change| self.item(change))
                    .collect(),
                operation: OperationId {
                    client: (0, u64::try_from(asked.id.client).unwrap_or(u64::MAX)),
                    sequence: asked.id.sequence,
                },
                age_ms: self.age_ms(asked.invoked, current.may_be_applied),
                ttl_ms: asked.ttl_ms,
                w: quorum,
                durability: Some(asked.durability),
                return_value,
                timeout_ms,
                sloppy: Some(asked.min_owners.is_some()),
                pw: asked.min_owners,
                scope: asked.scope,
                finished: reports.then(|| self.clients[client].finished.finished()),
            })
        };
        let is_in_session = self.plan.has(Feature::Sessions);
        let page = match &work {
            SessionWork::Read(read) if current.calls == 1 => {
                let n = subject.vnode.n.into();
                self.page_for(read, n, current.operation as u64, is_in_session)
            }
            _ => None,
        };
        let work = match page {
            Some(Request::Scan(scan)) => SessionWork::Scan(scan),
            Some(entries) => return entries,
            None => work,
        };
        match work {
            SessionWork::Write(write) if asked.is_load => self.load_of(current, write),
            work if is_in_session => {
                let token = self.clients[client].session.token(subject.vnode);
                let seen = token.map(Into::into).into_iter().collect();
                Request::InSession(Box::new(SessionRequest { seen, work }))
            }
            SessionWork::Read(read) => Request::Read(read),
            SessionWork::Scan(scan) => Request::Scan(scan),
            SessionWork::Write(write) => Request::Write(write),
        }
    }

    /// Turns the write of an operation's keys into a plain load.
    fn load_of(&mut self, current: CurrentOperation, mut first: WriteRequest) -> Request {
        self.coverage
            .add("a load was retried", current.may_be_applied.into());
        let changes = &self.ledger.operations[current.operation].changes;
        let key_of = |change: &KeyChange| self.ledger.subjects[change.subject].key.clone();
        let edits = first.items.drain(1..).map(|item| item.edits);
        let others = changes[1..].iter().map(key_of).zip(edits).collect();
        first.return_value = false;
        first.finished = None;
        Request::Load(LoadRequest {
            first,
            others,
            ttls_ms: Vec::new(),
            is_plain: true,
        })
    }

    fn item(&self, change: &KeyChange) -> WriteItem {
        WriteItem {
            sort: self.ledger.subjects[change.subject].key.sort.clone(),
            edits: self.edits(change),
            context: change.token.clone().into(),
            only_if_current: false,
            fingerprint: None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
        }
    }

    pub(super) fn edits(&self, change: &KeyChange) -> Vec<Edit> {
        let of_key = self.ledger.subjects[change.subject].kind;
        let edit = |FieldEdit { path, action }: &FieldEdit| Edit {
            path: path
                .names()
                .iter()
                .map(|name| name.to_vec().into())
                .collect(),
            kind: match action {
                Action::Clear(None) => Kind::Map,
                _ => kind_at(path).unwrap_or(of_key),
            },
            mutation: mutation(action),
        };
        change.edits.iter().map(edit).collect()
    }
}

impl Tokens {
    /// Returns the tokens in the response to a read or a write.
    pub(crate) fn of(response: Response) -> Result<Self, Failure> {
        let (response, session) = match response {
            Response::InSession(answer) => (answer.done.into(), Some(answer.seen.into_vec())),
            response => (response, None),
        };
        let contexts = match response {
            Response::Read(read) => vec![read.context],
            Response::Written(written) => written.contexts,
            Response::Failed(failure) => return Err(failure),
            other => panic!("{other:?} answers no read or write"),
        };
        let contexts = contexts
            .into_iter()
            .map(|context| context.into_vec())
            .collect();
        Ok(Self { contexts, session })
    }
}

/// Returns the state that a response shows of a key.
pub(crate) fn state_in(response: &Response) -> Option<&State> {
    match response {
        Response::Read(read) => Some(&read.state),
        Response::InSession(answer) => match &answer.done {
            SessionDone::Read(read) => Some(&read.state),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the mutation from which the API makes such an action. It chooses the positions of new
/// list items and the registers of sketches itself.
fn mutation(action: &Action) -> Mutation {
    let updates = match action {
        Action::Put(value) => return Mutation::Put(value.to_vec().into()),
        Action::PutDefault(value) => return Mutation::PutDefault(value.to_vec().into()),
        Action::Increment(amount) | Action::Bounded(amount) => return Mutation::Increment(*amount),
        Action::Clear(_) => return Mutation::Delete,
        Action::Update(_, updates) => updates,
    };
    let parts = || {
        updates
            .iter()
            .map(|(part, _)| part.to_vec().into())
            .collect()
    };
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
