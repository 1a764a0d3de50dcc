//! Requests about the cluster itself.

use std::future::IntoFuture;
use std::time::Duration;

use super::Client;
use crate::call::{CallOptions, Route};
use crate::error::Error;
use crate::key_target::OperationFuture;
use ring::NodeId;
use wire::call::Access;
use wire::{
    BucketChange, Confirmation, InspectRequest, Inspection, Key, MemberInfo, NodeStatus, Outcome,
    Request, Response, RingReport, RingRequest, Status, TrafficReport, VnodeStatus,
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
    /// node.
    #[doc(hidden)]
    pub fn node_status(&self) -> AdminRequest<NodeStatus> {
        self.ask_for_node_status(Request::NodeStatus)
    }

    /// Drains a node, or returns it to service. A drained node refuses to coordinate, so clients
    /// use the others. No client sees an error: if the node is the last owner that serves some
    /// keys, it reports a [bad request](crate::ErrorKind::BadRequest). [`AdminRequest::on_node`]
    /// chooses the node.
    #[doc(hidden)]
    pub fn drain(&self, drains: bool) -> AdminRequest<NodeStatus> {
        self.ask_for_node_status(Request::Drain(drains))
    }

    /// Drains a node like [`Client::drain`], even if requests for some of its keys fail then.
    #[doc(hidden)]
    pub fn drain_accepting_outage(&self) -> AdminRequest<NodeStatus> {
        self.ask_for_node_status(Request::DrainAcceptingOutage)
    }

    /// Makes a node stop reporting that acknowledged writes may be lost. No key changes.
    /// [`AdminRequest::on_node`] chooses the node.
    #[doc(hidden)]
    pub fn acknowledge_loss(&self) -> AdminRequest<NodeStatus> {
        self.ask_for_node_status(Request::AcknowledgeLoss)
    }

    /// Asks a node who has used it in the last ten seconds, and which keys. It needs the right
    /// `monitor`, and shows only the keys of buckets that this client may read.
    #[doc(hidden)]
    pub fn traffic(&self) -> AdminRequest<TrafficReport> {
        AdminRequest::new(
            self,
            Request::Traffic,
            Route::Any,
            |response| match response {
                Response::Traffic(report) => Some(report),
                _ => None,
            },
        )
    }

    fn ask_for_node_status(&self, request: Request) -> AdminRequest<NodeStatus> {
        AdminRequest::new(self, request, Route::Any, |response| match response {
            Response::NodeStatus(status) => Some(*status),
            _ => None,
        })
    }

    /// Returns one node's view of a member, including the received heartbeats.
    /// [`AdminRequest::on_node`] chooses the node.
    #[doc(hidden)]
    pub fn member_info(&self, member: NodeId) -> AdminRequest<MemberInfo> {
        let request = Request::MemberInfo { node: member.0 };
        AdminRequest::new(self, request, Route::Any, |response| match response {
            Response::MemberInfo(info) => Some(info),
            _ => None,
        })
    }

    /// Asks a node for the state of each of its vnodes. [`AdminRequest::on_node`] chooses the node.
    #[doc(hidden)]
    pub fn vnodes(&self) -> AdminRequest<Vec<VnodeStatus>> {
        self.ask_for_vnodes(false)
    }

    /// Starts a scrub of all vnodes of a node: the node compares their content with the other
    /// owners now, without its usual pauses. Returns the state of the vnodes from before the scrub.
    /// [`AdminRequest::on_node`] chooses the node.
    #[doc(hidden)]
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
    #[doc(hidden)]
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
    #[doc(hidden)]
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
}

/// A request about the cluster, which is sent when awaited.
#[derive(Debug)]
#[must_use = "the request is not sent until it is awaited"]
pub struct AdminRequest<T> {
    client: Client,
    /// An error if the arguments are invalid.
    request: Result<Request, Error>,
    route: Route,
    access: Access,
    timeout: Option<Duration>,
    ends_leases: bool,
    finish: fn(Response) -> Option<T>,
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
            ends_leases: false,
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
    /// Empties or drops a strong bucket although leases may be held. Their holders learn that only
    /// at their next renewal, so a new holder can overlap with them.
    pub fn end_leases(mut self) -> Self {
        self.ends_leases = true;
        self
    }

    /// Empties or drops a bucket although a majority of the owners of some keys does not answer.
    /// Until they hear of it, they may serve the old keys and accept writes that are then lost.
    pub fn accept_missing_owners(mut self) -> Self {
        if let Ok(Request::ChangeBucket { change, .. }) = &mut self.request {
            match *change {
                BucketChange::Empty(id) => *change = BucketChange::EmptyAcceptingMissingOwners(id),
                BucketChange::Drop(id) => *change = BucketChange::DropAcceptingMissingOwners(id),
                _ => {}
            }
        }
        self
    }

    /// Returns a change that every node must learn.
    pub(super) fn change(client: &Client, request: Result<Request, Error>) -> Self {
        Self {
            client: client.clone(),
            request,
            route: Route::Any,
            access: Access::Write,
            timeout: None,
            ends_leases: false,
            finish: |response| match response {
                Response::Confirmed(confirmation) => Some(confirmation),
                _ => None,
            },
        }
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
            ends_leases,
            finish,
        } = self;
        Box::pin(async move {
            let options = CallOptions {
                access,
                ..CallOptions::read(route, timeout)
            };
            let request = request?;
            if let Request::ChangeBucket { name, change } = &request
                && change.deletion().is_some()
                && !ends_leases
            {
                client.strong(name).check_no_lease_is_held().await?;
            }
            let dropped = match &request {
                Request::ChangeBucket { name, change } if change.is_drop() => Some(name.clone()),
                _ => None,
            };
            let reply = client.core.call(options, request).await?;
            if let Some(name) = dropped {
                client.core.forget_bucket(&name);
            }
            let unexpected = || Error::unexpected(reply.node, Outcome::NotApplied);
            finish(reply.response).ok_or_else(unexpected)
        })
    }
}
