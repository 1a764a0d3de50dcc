//! Finds the cluster through the seeds: which forming they lead to, and in which region the client
//! stays.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;

use super::ClientCore;
use super::connections::{Connections, NodeConnection, NodeError, fetch};
use super::map_refresh::fetch_map;
use super::seed_regions::{refusal, regions_of_seeds};
use crate::error::{Error, ErrorKind};
use crate::notice::{Notice, NoticeListener};
use crate::routing::ClusterMap;
use ring::{FormingId, NodeId, Region};
use transport::race::{first_success, first_success_after};
use wire::call::Cause;
use wire::{ForeignNode, Request, Response};

/// What a client learns from its seeds.
pub(super) struct FirstMap {
    pub(super) map: ClusterMap,
    /// The members that the seed cannot reach.
    pub(super) unreachable: Vec<NodeId>,
    /// The error for reads and writes of keys, if the seeds lie in several regions.
    pub(super) region_refusal: Option<Error>,
}

/// What a seed has answered.
struct SeedAnswer<'a> {
    seed: &'a str,
    node: NodeId,
    map: ClusterMap,
    /// The members that it cannot reach.
    unreachable: Vec<NodeId>,
    has_met_another_forming: bool,
    /// The format that its cluster has turned on.
    format: u8,
}

impl ClientCore {
    /// Returns the nodes behind the seeds that belong to another forming than the client's map.
    pub(crate) async fn foreign_seeds(&self) -> Vec<ForeignNode> {
        let map = self.map();
        let mut foreign = ask_strangers(&self.connections, &self.seeds, &map, PATIENCE).await;
        foreign.retain(|answer| map.is_foreign(answer.map.forming()));
        let describe = |answer: SeedAnswer<'_>| {
            Some(ForeignNode {
                node: answer.node.0,
                name: answer.map.name_of(answer.node),
                forming: answer.map.forming()?,
            })
        };
        foreign.into_iter().filter_map(describe).collect()
    }
}

/// Fetches the map for a client in `region`. Asks the seeds one shortly after the other, until one
/// has a map.
pub(super) async fn first_map(
    connections: &Connections,
    seeds: &[String],
    region: Option<&Region>,
    listener: &NoticeListener,
) -> Result<FirstMap, Error> {
    let ask_all = || Vec::from_iter(seeds.iter().map(|seed| ask(connections, seed)));
    let answer = first_success_after(SHORT_HEAD_START, ask_all()).await;
    let mut answer = answer.map_err(no_seed_accepts)?;
    // The seed chooses the region then, so an earlier seed gets more time.
    if region.is_none()
        && has_regions(&answer.map)
        && seeds.first().is_some_and(|first| first != answer.seed)
    {
        answer = first_success(ask_all()).await.unwrap_or(answer);
    }
    // An idle client should not keep connections to the seeds that were only a little slower.
    connections.keep_only(answer.node);
    let mut others = seeds.to_vec();
    others.retain(|seed| seed != answer.seed);
    let strangers = ask_strangers(connections, &others, &answer.map, PATIENCE_AT_START).await;
    let is_foreign = |other: &SeedAnswer<'_>| answer.map.is_foreign(other.map.forming());
    if answer.has_met_another_forming || strangers.iter().any(is_foreign) {
        let all = join_all(ask_all()).await;
        let answers = all.into_iter().flatten().chain([answer]).collect();
        answer = of_majority(answers, listener)?;
    }
    if answer.format < OLDEST_FORMAT {
        return Err(older_cluster(answer.seed));
    }
    let mut region_refusal = None;
    if region.is_none() && has_regions(&answer.map) {
        region_refusal = judge_seeds(connections, seeds, &answer, &strangers, listener).await;
    }
    let map = match region {
        Some(region) => in_region(answer.map, region)?,
        None => answer.map,
    };
    Ok(FirstMap {
        map,
        unreachable: answer.unreachable,
        region_refusal,
    })
}

/// Returns the answers of the seeds that the map does not list as members.
async fn ask_strangers<'a>(
    connections: &Connections,
    seeds: &'a [String],
    map: &ClusterMap,
    patience: Duration,
) -> Vec<SeedAnswer<'a>> {
    let ask_stranger = |seed: &'a String| async move {
        // The other members notice if one of them has changed its forming.
        if is_member(connections, seed, map).await {
            return None;
        }
        ask(connections, seed).await.ok()
    };
    let mut asked = Vec::new();
    for seed in seeds {
        asked.push(tokio::time::timeout(patience, ask_stranger(seed)));
    }
    let answers = join_all(asked).await.into_iter();
    answers.flatten().flatten().collect()
}

/// Returns whether a seed is the address of a member, or a name that stands only for such.
async fn is_member(connections: &Connections, seed: &String, map: &ClusterMap) -> bool {
    let is_known = |address: &String| map.nodes().any(|node| node.addresses.contains(address));
    if is_known(seed) {
        return true;
    }
    let behind_seed = connections.resolve(seed).await;
    !behind_seed.is_empty()
        && behind_seed
            .iter()
            .all(|address| is_known(&address.to_string()))
}

fn has_regions(map: &ClusterMap) -> bool {
    map.all_regions().layout().regions().count() > 1
}

async fn ask<'a>(connections: &Connections, seed: &'a str) -> Result<SeedAnswer<'a>, NodeError> {
    let (node, connection) = connections.dial_seed(seed, None).await?;
    let (map, unreachable) = tokio::join!(fetch_map(&connection), fetch_unreachable(&connection));
    Ok(SeedAnswer {
        seed,
        node,
        map: map?,
        unreachable,
        has_met_another_forming: connection.forming.has_met_another,
        format: connection.forming.format,
    })
}

/// Asks which members the node at the other end cannot reach.
async fn fetch_unreachable(node: &NodeConnection) -> Vec<NodeId> {
    match fetch(&node.connection, &Request::Unreachable).await {
        Ok(Response::Unreachable(nodes)) => nodes.into_iter().map(NodeId).collect(),
        Ok(_) | Err(_) => Vec::new(),
    }
}

/// Returns the first answer from the forming that most of the nodes belong to. Without such a
/// majority, the client's data would depend on which seed is the fastest.
fn of_majority<'a>(
    answers: Vec<SeedAnswer<'a>>,
    listener: &NoticeListener,
) -> Result<SeedAnswer<'a>, Error> {
    let mut formings: BTreeMap<FormingId, BTreeMap<NodeId, String>> = BTreeMap::new();
    for SeedAnswer { node, map, .. } in &answers {
        if let Some(forming) = map.forming() {
            formings
                .entry(forming)
                .or_default()
                .insert(*node, map.name_of(*node));
        }
    }
    let all: usize = formings.values().map(BTreeMap::len).sum();
    let majority = formings.iter().find(|(_, nodes)| nodes.len() * 2 > all);
    let majority = majority.map(|(forming, _)| *forming);
    let (own, others): (Vec<_>, Vec<_>) = answers
        .into_iter()
        .filter(|answer| answer.map.forming().is_some())
        .partition(|answer| answer.map.forming() == majority);
    let first = own
        .into_iter()
        .next()
        .ok_or_else(|| no_majority(&formings))?;
    for seed in others
        .iter()
        .map(|answer| answer.seed)
        .collect::<BTreeSet<_>>()
    {
        listener.report(&Notice::ForeignSeed {
            seed: seed.to_owned(),
        });
    }
    Ok(first)
}

fn in_region(map: ClusterMap, region: &Region) -> Result<ClusterMap, Error> {
    let known = map.known_regions();
    if known.contains(region) {
        return Ok(map.in_region(region.clone()));
    }
    let known: Vec<&str> = known.into_iter().map(Region::as_str).collect();
    let message = format!(
        "the cluster has no region {region}; nothing was sent: its regions are {}",
        known.join(", ")
    );
    Err(Error::local(ErrorKind::Setup, message))
}

/// Returns the refusal for a client that takes its region from `answer`, if other seeds are known
/// to lie elsewhere. An earlier seed of which nothing is known only causes a notice.
async fn judge_seeds(
    connections: &Connections,
    seeds: &[String],
    answer: &SeedAnswer<'_>,
    strangers: &[SeedAnswer<'_>],
    listener: &NoticeListener,
) -> Option<Error> {
    let map = &answer.map;
    let mut regions = regions_of_seeds(connections, seeds, map).await;
    // A seed behind a translated address is known only by its answer.
    for (seed, regions) in seeds.iter().zip(&mut regions) {
        let own = strangers.iter().chain([answer]);
        let own = own.filter(|other| other.seed == seed && !map.is_foreign(other.map.forming()));
        regions.extend(own.map(|other| other.map.home()));
    }
    let refusal = refusal(map, &regions.iter().flatten().copied().collect());
    let earlier = seeds.iter().take_while(|seed| *seed != answer.seed).count();
    if refusal.is_none() && regions.iter().take(earlier).any(BTreeSet::is_empty) {
        listener.report(&Notice::RegionOfSeed {
            seed: answer.seed.to_owned(),
            region: map.home().clone(),
        });
    }
    refusal
}

fn no_seed_accepts(errors: Vec<NodeError>) -> Error {
    let mut reasons = Vec::new();
    let mut kind = ErrorKind::Unreachable;
    for error in errors {
        match error.cause {
            Cause::Denied => kind = ErrorKind::Denied,
            Cause::Failed(failure) => kind = failure.into(),
            Cause::Unreadable => kind = ErrorKind::Protocol,
            Cause::Unreachable
            | Cause::Silent
            | Cause::OtherForming
            | Cause::ConnectionLost
            | Cause::NoAnswer
            | Cause::QueueFull
            | Cause::TooLarge => {}
        }
        // Nodes that wait to form a cluster all say the same.
        if !reasons.contains(&error.message) {
            reasons.push(error.message);
        }
    }
    let message = format!("cannot connect to any seed: {}", join_reasons(&reasons));
    Error::local(kind, message)
}

/// Joins the errors of several seeds, and gives advice that they share only once, after the last.
fn join_reasons(reasons: &[String]) -> String {
    let parts = reasons.iter().map(|reason| {
        let advice_at = reason.find("; nothing was sent");
        reason.split_at(advice_at.unwrap_or(reason.len()))
    });
    let mut by_advice: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (what, advice) in parts {
        by_advice.entry(advice).or_default().push(what);
    }
    let groups = by_advice.into_iter();
    Vec::from_iter(groups.map(|(advice, what)| what.join("; ") + advice)).join("; ")
}

fn no_majority(formings: &BTreeMap<FormingId, BTreeMap<NodeId, String>>) -> Error {
    let describe = |(forming, nodes): (&FormingId, &BTreeMap<NodeId, String>)| {
        let names: Vec<&str> = nodes.values().map(String::as_str).collect();
        format!("{} in instance {forming}", names.join(" and "))
    };
    let formings: Vec<String> = formings.iter().map(describe).collect();
    let message = format!(
        "the seeds lead to {} clusters that have formed separately and share no data ({}); nothing \
         was sent: name only the seeds of the one to keep, and run `starling status` there",
        formings.len(),
        formings.join(", ")
    );
    Error::local(ErrorKind::Setup, message)
}

fn older_cluster(seed: &str) -> Error {
    let message = format!(
        "the cluster of {seed} uses a format before {OLDEST_FORMAT}, which this client cannot work \
         with; nothing was sent: upgrade all nodes to 0.7.0, and run `starling upgrade finish` \
         with the command of 0.7.0"
    );
    Error::local(ErrorKind::Setup, message)
}

/// The oldest format in which nodes know every request of this client. A cluster never lowers its
/// format, so the client compares it only when it connects.
const OLDEST_FORMAT: u8 = 9;
/// How long a seed is asked alone. A healthy one nearby has answered by then, and every start pays
/// this time for each dead seed before it.
const SHORT_HEAD_START: Duration = Duration::from_millis(25);
/// How long a search for foreign seeds waits for one that may be down.
const PATIENCE: Duration = Duration::from_secs(1);
/// Replaces `PATIENCE` while a client connects. Every start waits this long if the URL names a node
/// that is gone.
const PATIENCE_AT_START: Duration = Duration::from_millis(300);
