//! Shows people what every owner stores of a key: rows, dots and clocks, and which owner lacks
//! what.

mod text;

use std::collections::{BTreeMap, BTreeSet};

use serde_bytes::ByteBuf;

use super::accepted::{Accepted, Answer, InspectedKey};
use super::client_api::{ClientApi, ClusterView, describe_bucket};
use super::failure::{self, Work};
use super::location::deadline;
use crate::base::keys::RowKey;
use crate::base::messages::{KeyedRow, RowsRead, Selection};
use crate::coordinator::{ClientOperation, OperationError, ReadOperation};
use common::time::Moment;
use crdt::dots::DotSet;
use crdt::kinds::extremum;
use crdt::kinds::register;
use crdt::{Actor, Dot, Row, Version};
use ring::NodeId;
use wire::{Failure, InspectRequest, Inspection, ReplicaState, Response, RowState, VersionState};

/// The reply of one owner.
type Reply = (NodeId, Result<RowsRead, OperationError>);

impl ClientApi {
    pub(super) fn accept_inspect(
        &self,
        now: Moment,
        inspect: &InspectRequest,
    ) -> Result<Accepted, Failure> {
        let location = self.locate(&inspect.bucket, &inspect.key)?;
        let vnode = location.vnode;
        let key = InspectedKey {
            bucket: location.bucket.clone(),
            token: location.token,
            partition: vnode.partition,
        };
        let deadline = deadline(now, inspect.timeout_ms)?;
        let operation = ReadOperation::new(vnode, Selection::Key(location.prefix), 1, deadline);
        Ok(Accepted::operation(
            ClientOperation::Inspect(operation),
            Answer::Inspect(Box::new(key)),
        ))
    }

    /// Compares the rows of the owners.
    pub(super) fn inspect_response(
        &self,
        key: &InspectedKey,
        replies: &[Reply],
    ) -> Result<Response, Failure> {
        let cluster = self.cluster()?;
        // The coordinator refused the operation before it asked any owner.
        if let [(node, Err(error @ (OperationError::NotOwner | OperationError::Overloaded)))] =
            replies
            && *node == self.node
        {
            return Err(failure::of_operation(*error, Work::Read));
        }
        let findings = Findings::of(replies);
        let mut cut = false;
        let replicas = replies.iter().map(|(node, reply)| {
            let name = cluster.name_of(*node);
            match reply {
                Ok(rows) => show(*node, name, rows, &findings, &mut cut),
                Err(error) => absent(*node, name, *error),
            }
        });
        let replicas = replicas.collect();
        let mut verdict = findings.verdict(cluster);
        if cut {
            verdict.push_str("; rows and values that do not fit into one answer are left out");
        }
        Ok(Response::Inspection(Inspection {
            bucket: describe_bucket(&key.bucket, cluster.ring.layout()),
            token: key.token.0,
            partition: key.partition.0,
            replicas,
            equal: findings.are_equal(),
            verdict,
        }))
    }
}

/// The differences between the rows of the owners.
struct Findings {
    owners: usize,
    /// The owners that did not answer.
    absent: Vec<NodeId>,
    /// The versions that another owner shows and this one has not seen.
    lacks: BTreeMap<NodeId, BTreeSet<Dot>>,
    /// The versions that this owner shows and another one has seen overwritten or deleted.
    outdated: BTreeMap<NodeId, BTreeSet<Dot>>,
    /// Two owners show different versions under one dot, which never happens.
    contradict: bool,
}

impl Findings {
    fn of(owners: &[Reply]) -> Self {
        let replies: Vec<(NodeId, &RowsRead)> = owners
            .iter()
            .filter_map(|(node, reply)| Some((*node, reply.as_ref().ok()?)))
            .collect();
        let mut shown: BTreeMap<(&RowKey, Dot), &Version> = BTreeMap::new();
        let mut contradict = false;
        for (key, dot, version) in replies.iter().flat_map(|(_, rows)| versions(rows)) {
            contradict |= shown
                .insert((key, dot), version)
                .is_some_and(|other| other != version);
        }
        let mut lacks = BTreeMap::new();
        let mut outdated = BTreeMap::new();
        for (node, rows) in &replies {
            let held: BTreeSet<(&RowKey, Dot)> =
                versions(rows).map(|(key, dot, _)| (key, dot)).collect();
            for &(key, dot) in shown.keys().filter(|version| !held.contains(version)) {
                if rows.clock.contains(dot) {
                    let showing = replies.iter().filter(|(_, other)| shows(other, key, dot));
                    for (other, _) in showing {
                        outdated
                            .entry(*other)
                            .or_insert_with(BTreeSet::new)
                            .insert(dot);
                    }
                } else {
                    lacks.entry(*node).or_insert_with(BTreeSet::new).insert(dot);
                }
            }
        }
        let absent = owners.iter().filter(|(_, reply)| reply.is_err());
        Self {
            owners: owners.len(),
            absent: absent.map(|(node, _)| *node).collect(),
            lacks,
            outdated,
            contradict,
        }
    }

    fn agree(&self) -> bool {
        self.lacks.is_empty() && self.outdated.is_empty() && !self.contradict
    }

    fn are_equal(&self) -> bool {
        self.agree() && self.absent.is_empty()
    }

    fn verdict(&self, cluster: &ClusterView) -> String {
        let mut findings = Vec::new();
        if self.owners - self.absent.len() == 1 {
            findings.push("there is no other replica to compare with".to_owned());
        } else if self.are_equal() {
            findings.push(format!("all {} replicas are equal", self.owners));
        } else if self.agree() {
            findings.push("the replicas that answered are equal".to_owned());
        }
        let name = |node: &NodeId| cluster.name_of(*node);
        findings.extend(
            self.absent
                .iter()
                .map(|node| format!("{} did not answer", name(node))),
        );
        findings.extend(self.lacks.iter().map(|(node, dots)| {
            format!("{} lacks {} that others hold", name(node), counted(dots))
        }));
        findings.extend(self.outdated.iter().map(|(node, dots)| {
            let name = name(node);
            let dots = counted(dots);
            format!("{name} shows {dots} that others have seen overwritten or deleted")
        }));
        if self.contradict {
            findings.push("one dot stands for different versions: report this as a bug".to_owned());
        }
        findings.join("; ")
    }
}

fn versions(rows: &RowsRead) -> impl Iterator<Item = (&RowKey, Dot, &Version)> {
    rows.rows.iter().flat_map(|keyed| {
        keyed
            .row
            .versions()
            .iter()
            .map(|(&dot, version)| (&keyed.key, dot, version))
    })
}

fn shows(rows: &RowsRead, key: &RowKey, dot: Dot) -> bool {
    let row = rows.rows.iter().find(|keyed| keyed.key == *key);
    row.is_some_and(|keyed| keyed.row.versions().contains_key(&dot))
}

fn counted(dots: &BTreeSet<Dot>) -> String {
    if dots.len() == 1 {
        "1 version".to_owned()
    } else {
        format!("{} versions", dots.len())
    }
}

fn show(
    node: NodeId,
    name: String,
    read: &RowsRead,
    findings: &Findings,
    cut: &mut bool,
) -> ReplicaState {
    *cut |= read.rows.len() > MAX_ROWS;
    let mut space = MAX_VALUES;
    let rows = read.rows.iter().take(MAX_ROWS);
    let rows = rows.map(|keyed| show_row(keyed, &mut space, cut)).collect();
    let lacks = findings.lacks.get(&node).into_iter().flatten();
    ReplicaState {
        node: node.0,
        name,
        error: String::new(),
        catching_up: read.catching_up,
        rows,
        clock: dots_as_text(read.clock.dots()),
        lacks: lacks.map(ToString::to_string).collect(),
    }
}

fn absent(node: NodeId, name: String, error: OperationError) -> ReplicaState {
    let error = match error {
        OperationError::Unavailable { .. } | OperationError::TooFewStandIns { .. } => {
            "it cannot be reached".to_owned()
        }
        OperationError::TooFewAnswers { .. } => "it did not answer in time".to_owned(),
        OperationError::NotOwner
        | OperationError::Overloaded
        | OperationError::RegionUnavailable { .. }
        | OperationError::TooFewOwners { .. }
        | OperationError::Rejected(_)
        | OperationError::FinallyRejected(_)
        | OperationError::Refused(_)
        | OperationError::Unconfirmed { .. }
        | OperationError::SessionBehind
        | OperationError::SessionLost
        | OperationError::Unknown
        | OperationError::Lagging
        | OperationError::Unfinished
        | OperationError::Strong(_)
        | OperationError::BelowQuorum { .. } => failure::of_operation(error, Work::Read).message,
    };
    ReplicaState {
        node: node.0,
        name,
        error,
        catching_up: false,
        rows: Vec::new(),
        clock: Vec::new(),
        lacks: Vec::new(),
    }
}

fn show_row(keyed: &KeyedRow, space: &mut usize, cut: &mut bool) -> RowState {
    let KeyedRow { key, row } = keyed;
    let names = key.path().names().to_vec().into_iter();
    RowState {
        path: names.map(|name| ByteBuf::from(Vec::from(name))).collect(),
        leaf: text::name(key).to_owned(),
        part: ByteBuf::from(text::part(key)),
        versions: show_versions(key, row, space, cut),
        context: dots_as_text(row.context().dots()).join(" "),
    }
}

fn show_versions(key: &RowKey, row: &Row, space: &mut usize, cut: &mut bool) -> Vec<VersionState> {
    let shown = row.versions().iter().map(|(&dot, version)| {
        let end = key.lifetime().and_then(|_| extremum::end(&row.only(dot)));
        let mut body = match key.strong() {
            Some(_) => text::proposal(version),
            None if key.lifetime().is_some() => text::lifetime(end),
            None => text::body(key.leaf(), dot, version),
        };
        *cut |= body.len() > *space;
        body.truncate(*space);
        *space -= body.len();
        VersionState {
            dot: dot.to_string(),
            hlc_ms: register::written_ms(version.hlc),
            operation: version.op.map(|op| op.to_string()).unwrap_or_default(),
            expires_ms: version.expires_ms.or_else(|| end?.time_ms()),
            body: ByteBuf::from(body),
            is_default: register::is_default(version.hlc),
        }
    });
    shown.collect()
}

/// Returns one entry for each actor: `0a1b2c3d.4e5f6071 1-57 60`.
fn dots_as_text(dots: &DotSet) -> Vec<String> {
    let mut actors: BTreeMap<Actor, String> = BTreeMap::new();
    for (actor, first, last) in dots.ranges() {
        let text = actors.entry(actor).or_insert_with(|| actor.to_string());
        text.push_str(&if first == last {
            format!(" {first}")
        } else {
            format!(" {first}-{last}")
        });
    }
    actors.into_values().collect()
}

/// The most rows shown of one replica.
const MAX_ROWS: usize = 1_000;

/// The most bytes of values shown of one replica. The values of seven replicas fit into a message.
const MAX_VALUES: usize = 512 << 10;
