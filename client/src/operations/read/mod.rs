//! Reads of one key or field.

mod together;

use std::fmt;
use std::future::IntoFuture;
use std::time::Duration;

use super::slices::{read_map, response_of};
use crate::answers::ReadAnswer;
use crate::call::{CallOptions, Route};
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};
use ring::NodeId;
use wire::{Durability, Key, Kind, Part, ReadRequest, ReadResponse, Request};

/// A read, which is sent when awaited.
#[must_use = "a read does nothing until it is awaited"]
pub struct Query<T> {
    target: KeyTarget,
    kind: Kind,
    part: Part,
    r: Option<u8>,
    pr: Option<u8>,
    is_local: bool,
    is_monotonic: bool,
    durability: Option<Durability>,
    precedes_removal: bool,
    may_take_slices: bool,
    node: Option<NodeId>,
    timeout: Option<Duration>,
    /// Set if the read cannot be sent.
    error: Option<Error>,
    /// Set if a request for many keys has brought the answer.
    answer: Option<Box<(NodeId, ReadResponse)>>,
    finish: fn(ReadAnswer) -> Result<T, Error>,
}

impl<T> Query<T> {
    /// Returns the read of a whole key or field.
    pub(crate) fn whole(
        target: &KeyTarget,
        kind: Kind,
        finish: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Self {
        Self::new(target.clone(), kind, Part::Whole, finish)
    }

    pub(crate) fn new(
        target: KeyTarget,
        kind: Kind,
        part: Part,
        finish: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Self {
        let r = target.client.profile().default_r();
        Self {
            target,
            kind,
            part,
            r,
            pr: None,
            is_local: false,
            is_monotonic: false,
            durability: None,
            precedes_removal: false,
            may_take_slices: false,
            node: None,
            timeout: None,
            error: None,
            answer: None,
            finish,
        }
    }

    /// Returns the read of a whole map, which takes several requests if the map is very large.
    pub(crate) fn of_document(
        target: &KeyTarget,
        finish: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Self {
        Self {
            may_take_slices: true,
            ..Self::whole(target, Kind::Map, finish)
        }
    }

    /// Reads this part instead.
    pub(crate) fn of_part(self, part: Part) -> Self {
        Self { part, ..self }
    }

    /// Takes over the options that the program has set for an enclosing operation.
    pub(crate) fn with_options(mut self, r: Option<u8>, timeout: Option<Duration>) -> Self {
        self.r = r.or(self.r);
        self.timeout = timeout;
        self
    }

    /// Returns a read that fails with this error when it is awaited. Nothing is sent.
    pub(crate) fn failing(mut self, error: Error) -> Self {
        self.error = Some(error);
        self
    }

    /// Sets how many replicas must answer. With r + w > n the read overlaps the last successful
    /// write.
    pub fn r(mut self, r: u8) -> Self {
        self.r = Some(r);
        self
    }

    /// Sets the regions in which the read needs a quorum. With [`Scope::Each`](crate::Scope::Each),
    /// the read sees the acknowledged writes of all regions.
    pub fn scope(mut self, scope: wire::Scope) -> Self {
        self.target.scope = scope;
        self
    }

    /// Sets how many owners of the key must answer. Only owners answer reads, so this is another
    /// lower limit for [`r`](Query::r).
    pub fn pr(mut self, pr: u8) -> Self {
        self.pr = Some(pr);
        self
    }

    /// Makes the read monotonic. If one monotonic read of a key starts after another one has ended,
    /// it never shows an older state, even if different clients run them. To ensure this, the nodes
    /// bring more than half of the owners to the state of the answer, with the bucket's durability,
    /// before they return it. If that does not finish in time, the read fails with
    /// [`QuorumNotReached`](crate::ErrorKind::QuorumNotReached).
    ///
    /// The read uses an r of more than half of the owners, or that of [`r`](Query::r) if it is
    /// higher. Estimated lengths and [`local`](Query::local) reads cannot be monotonic.
    pub fn monotonic(mut self) -> Self {
        self.is_monotonic = true;
        self
    }

    /// Makes the read stand for a write that is not made again: the state that it returns is as
    /// durable as that write had to be.
    pub(crate) fn confirming(mut self, durability: Option<Durability>) -> Self {
        self.durability = durability;
        self.monotonic()
    }

    /// Says that a removal depends on this read. An owner with a full disk may then fetch the key
    /// into the space that it keeps for deletes.
    #[doc(hidden)]
    pub fn before_removal(mut self) -> Self {
        self.precedes_removal = true;
        self
    }

    /// Reads only the replica of the node that is asked. This is for tests and inspection, together
    /// with [`on_node`](Query::on_node).
    pub fn local(mut self) -> Self {
        self.is_local = true;
        self
    }

    /// Sends the read to this node only.
    pub fn on_node(mut self, node: NodeId) -> Self {
        self.node = Some(node);
        self
    }

    /// Sets how long the read may take, all attempts together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    pub(crate) fn key(&self) -> &Key {
        &self.target.key
    }

    fn check(&self) -> Result<(), Error> {
        self.error.clone().map_or(Ok(()), Err)?;
        self.target.key.check()?;
        wire::check_path(&self.target.path)?;
        match &self.part {
            Part::Whole | Part::Passing(_) | Part::Estimate | Part::Slice { .. } => {}
            Part::Excerpt(picks) => wire::check_picks(picks)?,
            Part::Element(element) => wire::check_element(element)?,
            Part::Page(page) | Part::Count(page) => page.check()?,
        }
        Ok(())
    }

    fn request(&self, part: Part) -> ReadRequest {
        ReadRequest {
            bucket: self.target.bucket.clone(),
            key: self.target.key.clone(),
            path: self.target.path.clone(),
            kind: self.kind,
            part,
            r: self.r,
            local: self.is_local,
            timeout_ms: 0,
            pr: self.pr,
            monotonic: self.is_monotonic,
            scope: self.target.scope,
            precedes_removal: self.precedes_removal,
            durability: self.durability,
        }
    }

    fn into_result(self, (node, response): (NodeId, ReadResponse)) -> Result<T, Error> {
        (self.finish)(ReadAnswer {
            target: self.target,
            node,
            response,
        })
    }
}

impl<T: 'static> IntoFuture for Query<T> {
    type Output = Result<T, Error>;
    type IntoFuture = OperationFuture<T>;

    fn into_future(mut self) -> Self::IntoFuture {
        if let Some(answer) = self.answer.take() {
            return Box::pin(async move { self.into_result(*answer) });
        }
        Box::pin(async move {
            self.check()?;
            let part = std::mem::replace(&mut self.part, Part::Whole);
            let request = self.request(part);
            let (target, node, timeout) = (&self.target, self.node, self.timeout);
            let answer = if self.may_take_slices {
                Box::pin(read_map(target, request, node, timeout)).await?
            } else {
                let options = CallOptions::read(node.map_or(Route::Owners, Route::Node), timeout);
                response_of(target.call(options, Request::Read(request)).await?)?
            };
            self.into_result(answer)
        })
    }
}

impl<T> fmt::Debug for Query<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Query")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .field("r", &self.r)
            .field("local", &self.is_local)
            .field("monotonic", &self.is_monotonic)
            .field("node", &self.node)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}
