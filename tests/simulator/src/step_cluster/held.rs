//! Holds back chosen messages between the nodes, until a test frees or drops them.

use std::collections::BTreeSet;

use super::StepCluster;
use super::messages::StepPeer;
use protocol::messages::{IntentReply, PeerReply, PeerRequest, Question};
use protocol::server::{NodeReply, NodeRequest};
use ring::NodeId;

/// The kinds of messages that can be held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Message {
    /// The deltas of a write, or the request to confirm them.
    Store,
    Pull,
    Survey,
    Claim,
    /// A request for a vote on an intent.
    Vote,
    /// A vote for an intent.
    Voted,
}

/// A kind of message, its sender and its receiver.
type Route = (Message, NodeId, NodeId);

#[derive(Debug, Default)]
pub(super) struct Held {
    routes: BTreeSet<Route>,
    messages: Vec<(Route, Parked)>,
}

#[derive(Debug)]
enum Parked {
    Request(StepPeer, Box<NodeRequest>),
    Reply(StepPeer, Box<NodeReply>),
}

impl Held {
    /// Returns true if the request is held.
    pub(super) fn takes_request(&mut self, from: StepPeer, to: NodeId, sent: &NodeRequest) -> bool {
        let NodeRequest::Replica { request, .. } = sent else {
            return false;
        };
        let message = match request {
            PeerRequest::Replicate(_) | PeerRequest::Again(_) => Message::Store,
            PeerRequest::Pull(_) | PeerRequest::PullKey(_) => Message::Pull,
            PeerRequest::Intent(_, call) => match call.question {
                Question::Survey => Message::Survey,
                Question::Claim(_) => Message::Claim,
                Question::Vote(_) | Question::VoteAgain(_) => Message::Vote,
            },
            _ => return false,
        };
        let parked = || Parked::Request(from, Box::new(sent.clone()));
        self.park((message, from.0, to), parked)
    }

    /// Returns true if the reply is held.
    pub(super) fn takes_reply(&mut self, from: NodeId, to: StepPeer, reply: &PeerReply) -> bool {
        let parked = || Parked::Reply(to, Box::new(NodeReply::Replica(reply.clone())));
        *reply == PeerReply::Intent(IntentReply::Voted)
            && self.park((Message::Voted, from, to.0), parked)
    }

    fn park(&mut self, route: Route, parked: impl FnOnce() -> Parked) -> bool {
        let is_held = self.routes.contains(&route);
        self.messages.extend(is_held.then(|| (route, parked())));
        is_held
    }
}

impl StepCluster {
    /// Holds these messages of one node to others from now on.
    pub fn hold(&mut self, messages: &[Message], from: NodeId, to: &[NodeId]) {
        for &message in messages {
            (self.held.routes).extend(to.iter().map(|&to| (message, from, to)));
        }
    }

    /// Returns the requests that are held, in the order in which they were sent.
    pub fn held_requests(&self) -> Vec<PeerRequest> {
        let requests = (self.held.messages.iter()).filter_map(|(_, parked)| match parked {
            Parked::Request(_, sent) => match &**sent {
                NodeRequest::Replica { request, .. } => Some(request.clone()),
                _ => None,
            },
            Parked::Reply(..) => None,
        });
        requests.collect()
    }

    /// Lets later messages overtake the held ones.
    pub fn stop_holding(&mut self) {
        self.held.routes.clear();
    }

    /// Loses the held messages, and holds no further ones.
    pub fn drop_held(&mut self) {
        self.held = Held::default();
    }

    /// Delivers the held messages of one kind, and holds no further ones of that kind.
    pub fn free(&mut self, message: Message) {
        self.held.routes.retain(|route| route.0 != message);
        let freed = (self.held.messages).extract_if(.., |(route, _)| route.0 == message);
        for ((_, from, to), parked) in Vec::from_iter(freed) {
            match parked {
                _ if !self.reaches(from, to) => {}
                Parked::Request(peer, request) => {
                    let mut waiting = super::messages::Inputs::new();
                    self.call(peer, to, &request, &mut waiting);
                    self.commit_all(waiting);
                }
                Parked::Reply((_, caller), reply) => {
                    let now = self.server_time(to);
                    let server = &mut self.node_mut(to).server;
                    server.handle_reply(now, (from, caller), Some(*reply), 0);
                    self.settle(to);
                }
            }
        }
    }
}
