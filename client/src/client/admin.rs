//! Requests about the cluster itself, and creating buckets.

use std::future::IntoFuture;
use std::time::Duration;

use super::Client;
use crate::bucket::OperationFuture;
use crate::call::{CallOptions, Route};
use crate::error::Error;
use crate::retry::Access;
use ring::NodeId;
use wire::{
    Bucket as BucketProperties, Confirmation, CreateBucket, InspectRequest, Inspection, Key, Kind,
    MemberInfo, NodeStatus, Outcome, Request, Response, RingReport, RingRequest, Siblings, Status,
    VnodeStatus,
};

impl Client {
    /// Asks a node for the state of the cluster as that node sees it.
    pub fn status(&self) -> AdminRequest<Status> {
        AdminRequest::new(
            self,
            Request::Status,
            Route::Any,
            |response| match response {
                Response::Status(status) => Some(status),
                _ => None,
            },
        )
    }

    /// Asks a node for its own state: its health, its problems and how it reaches the others. The
    /// node answers at once, even if other nodes are down. [`AdminRequest::on_node`] chooses the
    /// node. A node older than this request reports a
    /// [bad request](crate::ErrorKind::BadRequest).
    pub fn node_status(&self) -> AdminRequest<NodeStatus> {
        self.ask_for_node_status(Request::NodeStatus)
    }

    /// Drains a node, or returns it to service. A drained node refuses to coordinate, so clients
    /// use the others. No client sees an error: if the node is the last owner that serves some
    /// keys, it reports a [bad request](crate::ErrorKind::BadRequest). [`AdminRequest::on_node`]
    /// chooses the node.
    pub fn drain(&self, drains: bool) -> AdminRequest<NodeStatus> {
        self.ask_for_node_status(Request::Drain(drains))
    }

    /// Drains a node like [`Client::drain`], even if requests for some of its keys fail then.
    pub fn drain_accepting_outage(&self) -> AdminRequest<NodeStatus> {
        self.ask_for_node_status(Request::DrainAcceptingOutage)
    }

    fn ask_for_node_status(&self, request: Request) -> AdminRequest<NodeStatus> {
        AdminRequest::new(self, request, Route::Any, |response| match response {
            Response::NodeStatus(status) => Some(status),
            _ => None,
        })
    }

    /// Asks a node what it knows about a member, including the heartbeats it receives from it.
    /// [`AdminRequest::on_node`] chooses the node.
    pub fn member_info(&self, member: NodeId) -> AdminRequest<MemberInfo> {
        let request = Request::MemberInfo { node: member.0 };
        AdminRequest::new(self, request, Route::Any, |response| match response {
            Response::MemberInfo(info) => Some(info),
            _ => None,
        })
    }

    /// Asks a node for the state of each of its vnodes. [`AdminRequest::on_node`] chooses the node.
    pub fn vnodes(&self) -> AdminRequest<Vec<VnodeStatus>> {
        self.ask_for_vnodes(false)
    }

    /// Starts a scrub of all vnodes of a node: the node compares their content with the other
    /// owners now, without its usual pauses. Returns the state of the vnodes from before the scrub.
    /// [`AdminRequest::on_node`] chooses the node.
    pub fn scrub(&self) -> AdminRequest<Vec<VnodeStatus>> {
        self.ask_for_vnodes(true)
    }

    fn ask_for_vnodes(&self, scrub: bool) -> AdminRequest<Vec<VnodeStatus>> {
        let request = Request::Vnodes { scrub };
        AdminRequest::new(self, request, Route::Any, |response| match response {
            Response::Vnodes(vnodes) => Some(vnodes),
            _ => None,
        })
    }

    /// Shows or changes which nodes own data. Every change is idempotent, so a request that was
    /// lost is sent again.
    pub fn change_ring(&self, request: RingRequest) -> AdminRequest<RingReport> {
        AdminRequest::new(
            self,
            Request::Ring(request),
            Route::Any,
            |response| match response {
                Response::Ring(report) => Some(*report),
                _ => None,
            },
        )
    }

    /// Turns on the newest format that all nodes with a role support. This cannot be undone: older
    /// versions no longer start afterwards. It needs an admin, and an answer from each such node.
    pub fn finish_upgrade(&self) -> AdminRequest<Confirmation> {
        AdminRequest::change(self, Ok(Request::FinishUpgrade))
    }

    /// Reads the rows of a key from every replica, and compares them.
    pub fn inspect(
        &self,
        bucket: impl Into<String>,
        key: impl Into<Key>,
    ) -> AdminRequest<Inspection> {
        let request = InspectRequest {
            bucket: bucket.into(),
            key: key.into(),
            timeout_ms: 0,
        };
        AdminRequest::new(
            self,
            Request::Inspect(request),
            Route::Owners,
            |response| match response {
                Response::Inspection(inspection) => Some(inspection),
                _ => None,
            },
        )
    }

    /// Creates a bucket, or confirms that it exists with the same properties. The properties of a
    /// bucket never change.
    pub fn create_bucket(&self, name: impl Into<String>) -> NewBucket {
        let bucket = CreateBucket {
            name: name.into(),
            kind: Kind::Value,
            n: u8::from(self.topology().ring().layout().n()),
            siblings: Siblings::default(),
            sloppy: false,
        };
        NewBucket {
            client: self.clone(),
            bucket,
            timeout: None,
        }
    }
}

/// A request about the cluster. Await it to send it.
#[derive(Debug)]
#[must_use = "the request is not sent until it is awaited"]
pub struct AdminRequest<T> {
    client: Client,
    /// An error if the arguments are invalid.
    request: Result<Request, Error>,
    route: Route,
    access: Access,
    timeout: Option<Duration>,
    finish: fn(Response) -> Option<T>,
}

/// A bucket to create. Await it to create the bucket.
#[derive(Debug)]
#[must_use = "the bucket is not created until this is awaited"]
pub struct NewBucket {
    client: Client,
    bucket: CreateBucket,
    timeout: Option<Duration>,
}

impl<T> AdminRequest<T> {
    pub(super) fn new(
        client: &Client,
        request: Request,
        route: Route,
        finish: fn(Response) -> Option<T>,
    ) -> Self {
        Self {
            client: client.clone(),
            request: Ok(request),
            route,
            access: Access::Read,
            timeout: None,
            finish,
        }
    }

    /// Sends the request to this node only.
    pub fn on_node(mut self, node: NodeId) -> Self {
        self.route = Route::Node(node);
        self
    }

    /// Sets how long the request may take, all attempts together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl AdminRequest<Confirmation> {
    /// Returns a change that every node must learn.
    pub(super) fn change(client: &Client, request: Result<Request, Error>) -> Self {
        Self {
            client: client.clone(),
            request,
            route: Route::Any,
            access: Access::Write,
            timeout: None,
            finish: |response| match response {
                Response::Confirmed(confirmation) => Some(confirmation),
                _ => None,
            },
        }
    }
}

impl NewBucket {
    /// Sets the kind of the bucket. The default is [`Kind::Value`].
    pub fn kind(mut self, kind: Kind) -> Self {
        self.bucket.kind = kind;
        self
    }

    /// Lets stand-ins accept writes for owners that are down, unless a write says otherwise. The
    /// default is `false`.
    pub fn sloppy(mut self, sloppy: bool) -> Self {
        self.bucket.sloppy = sloppy;
        self
    }

    /// Sets what happens to values that are written concurrently. By default all of them are kept
    /// as siblings.
    pub fn siblings(mut self, siblings: Siblings) -> Self {
        self.bucket.siblings = siblings;
        self
    }

    /// Sets how many replicas each key has, 1 to 7. The default is that of the cluster.
    pub fn n(mut self, n: u8) -> Self {
        self.bucket.n = n;
        self
    }

    /// Sets how long the request may take, all attempts together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl<T: 'static> IntoFuture for AdminRequest<T> {
    type Output = Result<T, Error>;
    type IntoFuture = OperationFuture<T>;

    fn into_future(self) -> Self::IntoFuture {
        let Self {
            client,
            request,
            route,
            access,
            timeout,
            finish,
        } = self;
        Box::pin(async move {
            let options = CallOptions {
                access,
                ..CallOptions::read(route, timeout)
            };
            let reply = client.core.call(options, request?).await?;
            let unexpected = || Error::unexpected(reply.node, Outcome::NotApplied);
            finish(reply.response).ok_or_else(unexpected)
        })
    }
}

impl IntoFuture for NewBucket {
    type Output = Result<BucketProperties, Error>;
    type IntoFuture = OperationFuture<BucketProperties>;

    fn into_future(self) -> Self::IntoFuture {
        let Self {
            client,
            bucket,
            timeout,
        } = self;
        Box::pin(async move {
            wire::validate_bucket_name(&bucket.name)?;
            let options = CallOptions {
                route: Route::Any,
                access: Access::Write,
                timeout,
                operation: None,
            };
            let request = Request::CreateBucket(bucket);
            let reply = client.core.call(options, request).await?;
            match reply.response {
                Response::Bucket(bucket) => {
                    client
                        .core
                        .change_map(|map| map.with_bucket(bucket.clone()));
                    Ok(bucket)
                }
                _ => Err(Error::unexpected(reply.node, Outcome::MaybeApplied)),
            }
        })
    }
}
