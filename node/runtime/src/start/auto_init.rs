//! Forms a cluster from the nodes behind the seeds. [`founders`] decides whether that is safe.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::init::{ANSWER_WITHIN, InitAnswer, access_advice, send_init};
use crate::config::Config;
use crate::net::{Dialler, NodeReply, NodeRequest};
use crate::shard::LoopEvent;
use protocol::cluster::{InitGate, InitMember, InitPlan, Introduction, Secret, founders};
use ring::{Address, NodeId, QBits, ReplicaCount};
use transport::{Alpn, Expect, race};

/// The error of one round. It is only shown to operators.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Runs until this node belongs to a cluster. `own` is the node's introduction to other nodes.
/// Reports to the event loop behind `inbox` why no cluster is formed yet.
pub(super) async fn form(
    dialler: Dialler,
    config: watch::Receiver<Arc<Config>>,
    own: watch::Sender<Introduction>,
    inbox: mpsc::UnboundedSender<LoopEvent>,
) {
    // If the event loop has ended, no status request needs the obstacle.
    let show = |obstacle| drop(inbox.send(LoopEvent::Obstacle(obstacle)));
    let mut shown = None;
    let mut agreeing = 0;
    while own.borrow().is_empty {
        let config = Arc::clone(&config.borrow());
        let mut obstacle = None;
        if config.cluster.expect > 0 {
            if shown.is_none() {
                // The first round takes seconds if a seed does not answer.
                let seeds: Vec<_> = config.node.seeds.iter().map(Address::as_str).collect();
                show(Some(format!("asking the seeds {}", seeds.join(", "))));
            }
            let result = try_once(&dialler, &config, &own, agreeing >= ROUNDS).await;
            agreeing = if result.is_ok() {
                agreeing.saturating_add(1)
            } else {
                0
            };
            obstacle = Some(result.map_or_else(|error| error.to_string(), |()| WAITS.to_owned()));
        }
        if obstacle != shown && own.borrow().is_empty {
            if let Some(obstacle) = &obstacle {
                tracing::info!("no cluster is formed yet: {obstacle}");
            }
            show(obstacle.clone());
            shown = obstacle;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Checks that a cluster may be formed. If `is_due` is set, the first of its members forms it.
async fn try_once(
    dialler: &Dialler,
    config: &Config,
    own: &watch::Sender<Introduction>,
    is_due: bool,
) -> Result<(), Failure> {
    let answers = ask_seeds(dialler, config).await;
    own.send_modify(|own| own.found = answers.iter().flat_map(BTreeMap::keys).copied().collect());
    let members = founders(dialler.node, &answers?).map_err(|obstacle| obstacle.to_string())?;
    if is_due
        && members
            .first()
            .is_some_and(|first| first.node == dialler.node)
    {
        let report = send_init(config, plan(dialler, config, members)?).await?;
        tracing::info!(%report, "a cluster was formed");
        let mut answers = report.nodes.iter();
        if answers.any(|(_, answer)| *answer == InitAnswer::Begun) {
            tracing::info!("{}", access_advice(config.cluster.enforce_access));
        }
    }
    Ok(())
}

fn plan(dialler: &Dialler, config: &Config, members: Vec<InitMember>) -> Result<InitPlan, Failure> {
    let mut secret = [0; 16];
    getrandom::fill(&mut secret)?;
    Ok(InitPlan {
        cluster: dialler.cluster,
        secret: Secret::new(secret),
        members,
        q_bits: QBits::new(config.cluster.partition_bits)?,
        n: ReplicaCount::new(config.cluster.n)?,
        gate: InitGate::newest(config.cluster.enforce_access),
    })
}

/// Asks every address of every seed. If any does not answer, the error names the missing ones.
async fn ask_seeds(
    dialler: &Dialler,
    config: &Config,
) -> Result<BTreeMap<NodeId, Introduction>, Failure> {
    let mut asking = JoinSet::new();
    let mut missing = BTreeMap::new();
    for seed in &config.node.seeds {
        let resolved = dialler.connector.resolve(seed.as_str()).await;
        let mut addresses = resolved.unwrap_or_else(|error| {
            missing.insert(seed.to_string(), error.to_string());
            Vec::new()
        });
        // Nodes that listen on IPv4 cannot answer at the IPv6 addresses of their names.
        addresses.retain(|address| address.is_ipv4() || config.listen.quic.is_ipv6());
        let name = Some(seed).filter(|_| addresses.len() == 1);
        for address in addresses {
            let label = name.map_or_else(|| format!("{address} of {seed}"), Address::to_string);
            let answer = ask(dialler.clone(), address, name.cloned());
            asking.spawn(async move { answer.await.map_err(|error| (label, error.to_string())) });
        }
    }
    let mut answers = BTreeMap::new();
    for answer in asking.join_all().await {
        match answer {
            Ok(answer) => answers.extend([answer]),
            Err(failure) => missing.extend([failure]),
        }
    }
    if missing.is_empty() {
        return Ok(answers);
    }
    // The advice after the semicolon is meant for the sender of a request, so it is cut off.
    let missing = missing.iter().map(|(seed, error)| {
        let reason = error.split(';').next().unwrap_or_default();
        format!("{seed} ({reason})")
    });
    Err(format!("waiting for {}", missing.collect::<Vec<_>>().join(", ")).into())
}

/// Asks one address for its introduction. `name` is the seed's name if it resolves only to this
/// address. The name is preferred, because it stays valid when the address changes.
async fn ask(
    dialler: Dialler,
    address: SocketAddr,
    name: Option<Address>,
) -> Result<(NodeId, Introduction), Failure> {
    let address = Address::new(address.to_string())?;
    // A node can connect to itself only if it expects its own id, so try both ways.
    let attempts = [None, Some(dialler.node)].map(|node| {
        let expect = Expect {
            cluster: dialler.cluster,
            node,
        };
        dialler
            .connector
            .connect(address.as_str(), Alpn::Peer, Some(expect))
    });
    let connection = race::first_success(attempts)
        .await
        .map_err(|mut errors| errors.remove(0))?;
    let reply = connection
        .call(NodeRequest::Introduce.encode()?, ANSWER_WITHIN)
        .await;
    let node = connection.peer().and_then(|peer| peer.node());
    match reply.ok().and_then(|reply| NodeReply::decode(&reply).ok()) {
        Some(NodeReply::Introduction(mut answer)) if node == Some(answer.member.node) => {
            if answer.member.addresses.is_empty() {
                answer.member.addresses.push(name.unwrap_or(address));
            }
            Ok((answer.member.node, answer))
        }
        _ => Err(format!("{address} has not said whether it is empty").into()),
    }
}

/// The pause between rounds. `ROUNDS` of them must outlast a member's redial interval, or empty
/// nodes could form a second cluster. A longer pause delays every automatic forming.
const PAUSE: Duration = Duration::from_secs(1);
/// A member that is no seed may still have the cluster. It dials the others at least every seven
/// seconds, so the nodes must stay empty for more rounds than that.
const ROUNDS: u8 = 8;
const WAITS: &str = "all nodes are there; waiting a few seconds in case a cluster exists already";
