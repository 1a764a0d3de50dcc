//! Checks a cluster by what its nodes say of themselves.

use std::collections::{BTreeMap, BTreeSet};

use super::{DAY, Finding, Report};
use client_commands::text::shell_word;
use protocol::health::{PartitionState, Verdict};
use ring::{NodeId, ReplicaCount};
use starling::{BucketProperties, Client, ClientBuilder, Durability, ErrorKind};
use views::clock;
use views::status::{ClusterStatus, MemberSummary, Summary};
use views::text::quantity;

/// Returns the output of `status --json`, if the cluster answers.
pub(super) async fn check(builder: ClientBuilder, report: &mut Report) -> Option<ClusterStatus> {
    let collected = async {
        let client = builder.connect().await?;
        let summary = Summary::collect_with_seeds(&client).await?;
        anyhow::Ok((client, summary))
    };
    let (client, summary) = match collected.await {
        Ok(collected) => collected,
        Err(error) => {
            let kind = error.downcast_ref().map(starling::Error::kind);
            let next = match kind {
                Some(ErrorKind::Denied) => {
                    "use the certificate of an admin or a node, and renew it if it has expired"
                }
                Some(ErrorKind::Setup | ErrorKind::NotInitialised) => {
                    "correct that, and run this again"
                }
                _ => NO_ANSWER,
            };
            report.add("connection", [Finding::new(error, next)]);
            return None;
        }
    };
    let members = &summary.members;
    let advice = summary
        .advice
        .iter()
        .filter(|_| summary.verdict != Verdict::Healthy);
    report.add(
        "health",
        advice.map(|text| {
            let (what, next) = text
                .split_once("Next: ")
                .unwrap_or((text, "starling status"));
            Finding::new(what.trim(), next)
        }),
    );
    report.add("UDP ports", udp_ports(&client, members).await);
    report.add("clocks", members.iter().filter_map(wrong_clock));
    report.add("certificates", members.iter().flat_map(certificates));
    report.add("authority", old_authority(&summary));
    report.add("space", members.iter().filter_map(space));
    report.add("versions", versions(&client, members).await);
    report.add("settings", settings(members));
    report.add("zones", zones(&summary));
    report.add("durability", durability(&client));
    let is_open = !summary.status.access_enforced;
    report.add(
        "access",
        is_open.then(|| {
            Finding::new(
                "the cluster is open: every client may do everything",
                "starling access audit, grant the rights that it lists, then starling access \
                 enforce; all as an admin, from `starling cert client NAME --admin`",
            )
        }),
    );
    client.close().await;
    Some(summary.status)
}

/// Finds the buckets whose writes do not survive a power failure of their owners.
fn durability(client: &Client) -> Vec<Finding> {
    let topology = client.topology();
    let buckets = topology.buckets();
    let unsynced = buckets.filter(|bucket| bucket.durability < Durability::Synced);
    let finding = |bucket: &BucketProperties| {
        let name = shell_word(&bucket.name);
        let level = bucket.durability.name();
        Finding::new(
            format!("a power failure can lose writes of bucket {name}, which has `{level}`"),
            format!("starling bucket set {name} --durability synced"),
        )
    };
    unsynced.map(finding).collect()
}

/// Finds the nodes that their peers hear, and this machine does not.
async fn udp_ports(client: &Client, members: &[MemberSummary]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for member in members
        .iter()
        .filter(|member| member.status.reachable && member.vitals.is_none())
    {
        let name = &member.status.name;
        let address = &member.status.address;
        if client
            .status()
            .on_node(NodeId(member.status.node))
            .await
            .is_err()
        {
            let port = address.rsplit(':').next().unwrap_or_default();
            findings.push(Finding::new(
                format!("other nodes reach {name}, but this machine gets no answer from {address}"),
                format!(
                    "if {name} has just stopped, start its service; otherwise allow UDP in each \
                     firewall on the way, such as by `sudo ufw allow {port}/udp`, and check \
                     listen.advertise"
                ),
            ));
        }
    }
    findings
}

fn wrong_clock(member: &MemberSummary) -> Option<Finding> {
    let name = &member.status.name;
    let vitals = member.vitals.as_ref();
    if let Some((other, ahead)) = vitals.and_then(|vitals| vitals.clock_dispute.as_ref()) {
        let by = ahead.unsigned_abs();
        return Some(Finding::new(
            format!("the clocks of {name} and {other} differ by {by} ms"),
            "on both: sudo timedatectl set-ntp true",
        ));
    }
    let ahead = member.status.clock_ahead_ms;
    let side = if ahead > 0 { "ahead" } else { "behind" };
    (ahead != 0).then(|| {
        Finding::new(
            format!("the clock of {name} is {} ms {side}", ahead.unsigned_abs()),
            format!("on {name}: sudo timedatectl set-ntp true"),
        )
    })
}

fn certificates(member: &MemberSummary) -> impl Iterator<Item = Finding> {
    let name = &member.status.name;
    let now = clock::wall().as_secs();
    let all = member.vitals.iter().flat_map(|vitals| &vitals.certificates);
    all.filter(move |(_, at)| *at < now + 30 * DAY)
        .map(move |(what, at)| {
            Finding::new(
                format!(
                    "{name} depends on {what}, which has {} left",
                    quantity(at.saturating_sub(now) / DAY, "day")
                ),
                format!(
                    "starling cert node {} --renew; for an authority, first starling cert ca \
                     --renew",
                    shell_word(name)
                ),
            )
        })
}

fn old_authority(summary: &Summary) -> Option<Finding> {
    let names = summary.with_old_authority.join(", ");
    if !names.is_empty() {
        return Some(Finding::new(
            format!("these still have a certificate of an old authority: {names}"),
            "renew and install them before you remove that authority from ca.pem",
        ));
    }
    let nodes = &summary.trusting_old_authority;
    (!nodes.is_empty()).then(|| {
        Finding::new(
            format!("an old authority is still trusted by {nodes}"),
            "once all certificates are renewed, remove that authority from ca.pem there",
        )
    })
}

fn space(member: &MemberSummary) -> Option<Finding> {
    let name = &member.status.name;
    let used = member.status.disk_bytes;
    let free = member
        .vitals
        .as_ref()?
        .free_bytes
        .filter(|&free| free < used / 2)?;
    Some(Finding::new(
        format!(
            "{name} stores {} MiB, and has only {} MiB free",
            used >> 20,
            free >> 20
        ),
        format!("enlarge the disk of {name}, or add a node with starling ring join"),
    ))
}

async fn versions(client: &Client, members: &[MemberSummary]) -> Option<Finding> {
    let mut versions = Vec::new();
    let mut is_unfinished = false;
    for member in members.iter().filter(|member| member.status.reachable) {
        let asked = client.node_status().on_node(NodeId(member.status.node));
        let Ok(status) = asked.await else { continue };
        is_unfinished |= status
            .formats
            .is_some_and(|formats| formats.in_use < formats.supported);
        versions.push((
            status
                .vitals
                .map_or_else(|| "an earlier release".to_owned(), |vitals| vitals.version),
            member,
        ));
    }
    match differences(versions) {
        Some(what) => Some(Finding::new(what, "upgrade the older nodes, one at a time")),
        None => is_unfinished.then(|| {
            Finding::new(
                "the cluster does not use its newest format yet",
                "starling upgrade finish, once you will not roll back",
            )
        }),
    }
}

fn settings(members: &[MemberSummary]) -> Vec<Finding> {
    let mut values: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for member in members {
        for (key, value) in member.vitals.iter().flat_map(|vitals| &vitals.settings) {
            values.entry(key).or_default().push((value.clone(), member));
        }
    }
    let finding = |(key, values)| {
        let what = format!("{key} is {}", differences(values)?);
        Some(Finding::new(
            what,
            format!("give {key} one value everywhere, and restart those nodes"),
        ))
    };
    values.into_iter().filter_map(finding).collect()
}

/// Says which members have which value, unless all have the same.
fn differences(values: Vec<(String, &MemberSummary)>) -> Option<String> {
    let mut names: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (value, member) in values {
        names.entry(value).or_default().push(&member.status.name);
    }
    let groups: Vec<_> = names
        .iter()
        .map(|(value, names)| format!("{value} at {}", names.join(", ")))
        .collect();
    (groups.len() > 1).then(|| groups.join("; "))
}

/// Finds the zones without which some partition has no majority, although it survives one node.
fn zones(summary: &Summary) -> Vec<Finding> {
    let layout = &summary.layout;
    let members = &summary.members;
    let counts: BTreeSet<ReplicaCount> = summary
        .health
        .buckets
        .iter()
        .map(|buckets| buckets.group.n)
        .chain([layout.n()])
        .collect();
    let lists = counts.iter().flat_map(|&n| {
        layout.q_bits().partitions().flat_map(move |partition| {
            layout
                .owners_by_region(n, partition)
                .map(|(_, owners)| owners)
        })
    });
    let lists: Vec<_> = lists.collect();
    if members
        .iter()
        .filter(|member| member.status.vnodes > 0)
        .count()
        == 2
    {
        let what = "with two nodes, requests fail when either node is down, unless they use -r 1 \
                    -w 1 and accept stale reads; strong keys and changes of buckets need both";
        return vec![Finding::new(
            what,
            "start a third node, and run starling ring join NODE --apply",
        )];
    }
    let mut zones: BTreeMap<&str, Vec<&MemberSummary>> = BTreeMap::new();
    for member in members {
        zones.entry(&member.zone).or_default().push(member);
    }
    let finding = |(zone, inside): (&str, Vec<&MemberSummary>)| {
        let is_outside = |node: &NodeId| inside.iter().all(|member| member.status.node != node.0);
        let is_at_risk = lists.iter().any(|owners| {
            let left = owners.iter().filter(is_outside).count();
            let all = owners.len();
            // No choice of zones helps a bucket that cannot lose even one owner.
            all - left > 1 && PartitionState::with_owners(left, all) <= PartitionState::BelowQuorum
        });
        let name = shell_word(&inside.last()?.status.name);
        let what =
            format!("requests fail when zone {zone} is down: it has too many owners of some keys");
        let next = format!("use at least three zones: starling ring zone {name} ZONE --apply");
        is_at_risk.then(|| Finding::new(what, next))
    };
    zones.into_iter().filter_map(finding).collect()
}

const NO_ANSWER: &str = "start the service on each stopped node, such as by `sudo systemctl start \
    starling`; if `curl localhost:7480/readyz` answers there, allow its QUIC port for UDP, such as \
    by `sudo ufw allow 7401/udp`";
