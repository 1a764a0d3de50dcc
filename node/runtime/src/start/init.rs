//! Creates a cluster: sends the plan to its nodes. The nodes that accept it tell the others.
//!
//! Every plan has a new secret. A node that accepted one while the cluster exists would form a
//! second cluster, and take writes that the first one never sees. So all nodes are asked first.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;

use super::certificates::Certified;
use super::error::StartError;
use crate::config::Config;
use crate::net::{NodeReply, NodeRequest};
use protocol::cluster::{
    ClusterRefusal, ClusterReply, ClusterRequest, ClusterState, Gate, InitMember, InitPlan,
    PlanError,
};
use protocol::messages::codec::MessageError;
use ring::{ClusterId, NodeId};
use transport::{Alpn, Connection, Connector, Expect};

/// The result of sending a plan. At least one node belongs to the cluster now, and the others learn
/// the plan from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitReport {
    /// The cluster.
    pub cluster: ClusterId,
    /// The answer of each node in the plan.
    pub nodes: Vec<(NodeId, InitAnswer)>,
}

/// A node's answer to a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InitAnswer {
    /// The node has created the cluster.
    Begun,
    /// The node belongs to the cluster already, and the plan changed nothing.
    Already,
    /// The node belongs to no cluster yet. It got no plan, because other nodes have the cluster.
    Skipped,
    /// The node could not be reached, and learns the plan from the others.
    Unreachable {
        /// The reason.
        reason: String,
    },
    /// The node refused the plan.
    Refused {
        /// The reason.
        reason: String,
    },
}

/// Why no cluster was created. Nothing was changed.
#[derive(Debug)]
pub enum InitError {
    /// The certificates cannot be used.
    Start(StartError),
    /// The plan is invalid. Correct the members.
    Plan(PlanError),
    /// The plan is too large to be sent. Name fewer members.
    Encoding(MessageError),
    /// The plan is for another cluster than the certificates. Use certificates of one authority.
    OtherCluster {
        /// The cluster of this node's certificate.
        ours: ClusterId,
        /// The cluster of the plan.
        plan: ClusterId,
    },
    /// A node runs a release that this version does not work with. Upgrade it.
    TooOld {
        /// The node.
        node: NodeId,
    },
    /// No node accepted the plan; the message has the answer of each. A node whose answer was lost
    /// may have accepted it. Start the nodes and repeat the command, which does no harm.
    NobodyAccepted {
        /// The answer of each node.
        nodes: Vec<(NodeId, InitAnswer)>,
    },
}

impl fmt::Display for InitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start(error) => error.fmt(f),
            Self::Plan(error) => error.fmt(f),
            Self::Encoding(error) => error.fmt(f),
            Self::OtherCluster { ours, plan } => write!(
                f,
                "the plan is for cluster {plan} and this node's certificate for {ours}; nothing \
                 was changed: use certificates of one authority"
            ),
            Self::TooOld { node } => write!(
                f,
                "node {node} runs a version before 0.7.0; nothing was changed: upgrade it, and run \
                 `starling init` again"
            ),
            Self::NobodyAccepted { nodes } => {
                f.write_str("no node accepted the plan; nothing was changed:")?;
                for (node, answer) in nodes {
                    write!(f, "\n  node {node}: {answer}")?;
                }
                f.write_str("\nstart the nodes and run `starling init` again")
            }
        }
    }
}

impl std::error::Error for InitError {}

impl fmt::Display for InitReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (node, answer)) in self.nodes.iter().enumerate() {
            let separator = if index == 0 { "" } else { "; " };
            write!(f, "{separator}node {node} {answer}")?;
        }
        Ok(())
    }
}

impl fmt::Display for InitAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begun => f.write_str("has created the cluster"),
            Self::Already => f.write_str("belongs to the cluster already"),
            Self::Skipped => f.write_str(
                "got no plan, because the cluster exists (a member learns it from the others; a \
                 new node needs `node.seeds` and `starling ring join`)",
            ),
            Self::Unreachable { reason } => write!(f, "cannot be reached: {reason}"),
            Self::Refused { reason } => write!(f, "refuses: {reason}"),
        }
    }
}

/// Says who may use a cluster that has just been formed, and what its operator does next.
pub fn access_advice(enforces_access: bool) -> &'static str {
    if enforces_access {
        "the access rules are enforced, so a client may do nothing until an admin allows it with \
         `starling access grant`: create the first admin with `starling cert client NAME --admin`, \
         or use the certificate of a node"
    } else {
        "the cluster is open: every client may read, change and drop every bucket until an admin \
         runs `starling access enforce`"
    }
}

/// Sends a plan to every node that it names, under the certificate of `config`, unless one of them
/// belongs to the cluster already. Waits a few seconds for each. The cluster starts with the newest
/// format that all answering nodes support.
///
/// # Errors
/// When the certificates or the plan cannot be used, or no node accepts the plan. Then nothing was
/// changed, except at a node whose answer was lost.
pub async fn send_init(config: &Config, plan: InitPlan) -> Result<InitReport, InitError> {
    let settings = Certified::read(config).map_err(InitError::Start)?.endpoint;
    let principal = settings
        .identity
        .as_ref()
        .map(|identity| identity.principal());
    if let Some(ours) = principal.map(|principal| principal.cluster)
        && ours != plan.cluster
    {
        return Err(InitError::OtherCluster {
            ours,
            plan: plan.cluster,
        });
    }
    // An invalid plan is refused before it is sent.
    ClusterState::from_plan(&plan).map_err(InitError::Plan)?;
    let connector = Connector::new(&settings);
    let connector = connector.map_err(|error| InitError::Start(StartError::Transport(error)))?;
    let cluster = plan.cluster;
    let nodes = send_to_all(&connector, plan).await?;
    let accepted = |(_, answer): &(NodeId, InitAnswer)| {
        matches!(answer, InitAnswer::Begun | InitAnswer::Already)
    };
    if nodes.iter().any(accepted) {
        Ok(InitReport { cluster, nodes })
    } else {
        Err(InitError::NobodyAccepted { nodes })
    }
}

async fn send_to_all(
    connector: &Connector,
    mut plan: InitPlan,
) -> Result<Vec<(NodeId, InitAnswer)>, InitError> {
    let encode = |plan| {
        NodeRequest::Cluster(ClusterRequest::Init(plan))
            .encode()
            .map_err(InitError::Encoding)
    };
    // No node accepts a plan without members, but each answers whether it has a cluster.
    let question = encode(InitPlan {
        members: Vec::new(),
        ..plan
    })?;
    let mut asked = Vec::new();
    for member in &plan.members {
        let blank = connect_if_blank(connector, plan.cluster, member, &question).await;
        asked.push((member.node, blank));
    }
    let mut answers = asked.iter().map(|(_, blank)| blank);
    let exists = answers.any(|blank| matches!(blank, Err(InitAnswer::Already)));
    let formats = asked
        .iter()
        .filter_map(|(node, answer)| Some((answer.as_ref().ok()?.1, *node)));
    if let Some((format, node)) = formats.min().filter(|_| !exists) {
        if format < Gate::OLDEST {
            return Err(InitError::TooOld { node });
        }
        plan.gate.format = plan.gate.format.min(format);
    }
    let frame = encode(plan)?;
    let mut nodes = Vec::new();
    for (node, blank) in asked {
        let answer = match blank {
            Ok(_) if exists => InitAnswer::Skipped,
            Ok((connection, _)) => answer(ask(&connection, &frame).await),
            Err(answer) => answer,
        };
        nodes.push((node, answer));
    }
    Ok(nodes)
}

/// Returns a connection to a node that belongs to no cluster yet, and the newest format that the
/// node supports. For any other node, returns its answer.
async fn connect_if_blank(
    connector: &Connector,
    cluster: ClusterId,
    member: &InitMember,
    question: &Bytes,
) -> Result<(Connection, u8), InitAnswer> {
    let node = Some(member.node);
    let expect = Expect { cluster, node };
    let connecting = connector.connect_any(&member.addresses, Alpn::Peer, Some(expect));
    let connection = connecting.await;
    let connection = connection.map_err(|error| answer(Err(error.to_string())))?;
    match ask(&connection, question).await {
        Ok(ClusterReply::Refused(ClusterRefusal::NotInPlan { supports, .. })) => {
            Ok((connection, supports))
        }
        reply => Err(answer(reply)),
    }
}

fn answer(reply: Result<ClusterReply, String>) -> InitAnswer {
    match reply {
        Ok(ClusterReply::Initialised { already: false }) => InitAnswer::Begun,
        Ok(ClusterReply::Initialised { already: true }) => InitAnswer::Already,
        Ok(ClusterReply::Refused(refusal)) => InitAnswer::Refused {
            reason: refusal.to_string(),
        },
        Ok(
            ClusterReply::Welcome { .. }
            | ClusterReply::Same
            | ClusterReply::State(_)
            | ClusterReply::Blank
            | ClusterReply::Joined
            | ClusterReply::Vote { .. },
        ) => InitAnswer::Refused {
            reason: "its answer was unexpected".to_owned(),
        },
        Err(reason) => InitAnswer::Unreachable { reason },
    }
}

pub(super) async fn ask(connection: &Connection, frame: &Bytes) -> Result<ClusterReply, String> {
    let reply = connection.call(frame.clone(), ANSWER_WITHIN).await;
    let reply = reply.map_err(|error| error.to_string())?;
    match NodeReply::decode(&reply) {
        Ok(NodeReply::Cluster(reply)) => Ok(reply),
        Ok(NodeReply::Replica(_) | NodeReply::Report(_) | NodeReply::Introduction(_)) => {
            Err("its answer does not fit the request".to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}

/// How long to wait for the answer of a node.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(5);
