//! Advice on everything that is wrong with the cluster: what happened, what still works, and the
//! next command.

mod buckets;
mod strangers;

use super::{ClusterReport, RegionState, SILENT, phi_text};
use crate::text::{format_age, group_digits};
use buckets::bucket_advice;
pub(super) use buckets::{bucket_notes, size_notes};
use common::health::{Verdict, codes, overdue, unreached_members};
use common::shell::shell_word;
use ring::MemberState;
use starling::wire::{MemberStatus, Reason};
use strangers::{foreign_advice, replacement_advice};

/// Returns a paragraph for each problem, with what to do about it.
pub(super) fn advice(cluster: &ClusterReport) -> Vec<String> {
    let members = cluster.members();
    let name_of = |node: u64| {
        let member = members.iter().find(|member| member.node == node);
        member.map_or("the node that answered", |member| member.name.as_str())
    };
    let viewer = name_of(cluster.status.node);
    let unreached = unreached_members(&cluster.reports);
    // A member that answers this command is neither down nor unreachable.
    let is_known =
        |member: &&MemberStatus| member.reachable || !cluster.reports.contains_key(&member.node);
    let mut cut_off = cluster.regions();
    let home = members.first().map_or("", |member| &member.region);
    let is_near = |member: &&MemberStatus| cut_off.is_empty() || member.region == home;
    let is_foreign = |member: &MemberStatus| cluster.foreign.contains_key(&member.node);
    let known = members.iter().filter(is_known).filter(is_near);
    let known: Vec<&MemberStatus> = known.filter(|member| !is_foreign(member)).collect();
    cut_off.retain(|region| region.state == RegionState::Unreachable);
    let is_cut_off = |node: u64| {
        let member = members.iter().find(|member| member.node == node);
        member.is_some_and(|member| cut_off.iter().any(|region| region.name == member.region))
    };
    let split = split_advice(cluster, viewer, &known);
    let is_split = split.is_some();
    let mut advice = bucket_advice(&cluster.health, &cluster.reports);
    advice.extend(buckets::size_advice(&cluster.reports));
    advice.extend(
        cut_off
            .iter()
            .map(|region| cluster.region_advice(region, home)),
    );
    advice.extend(split);
    advice.extend(foreign_advice(cluster));
    advice.extend(cluster.restore_advice());
    let served = match cluster.health.verdict {
        Verdict::Healthy | Verdict::Degraded => " Other nodes serve its keys.",
        Verdict::Unavailable => "",
    };
    for member in members {
        let has_answered = cluster.reports.contains_key(&member.node);
        if is_cut_off(member.node) || is_foreign(member) {
            // The advice on its region or its forming says it all.
        } else if !has_answered && cluster.is_replaced(member.node) {
            // Nobody should start a node that has been replaced.
        } else if let Some(&by) = unreached.get(&member.node) {
            advice.extend((!is_cut_off(by)).then(|| link_advice(name_of(by), member)));
        } else if member.reachable || !(is_split || has_answered) {
            advice.extend(state_advice(cluster, viewer, member, served));
        }
        let reasons = cluster.reasons(member.node);
        advice.extend(
            reasons
                .iter()
                .map(|reason| reason_advice(cluster, member, reason)),
        );
        // A node that refuses writes does not fetch missed ones either. Its reason says what to do.
        // One that receives vnodes lacks their writes until the transfer is done.
        let report = cluster.reports.get(&member.node);
        let fetches = report.is_some_and(|report| !report.only_receives(&cluster.ring));
        if fetches && cut_off.is_empty() && !reasons.iter().any(|reason| reason.refuses_writes) {
            let overdue = overdue(&cluster.reports, member.node);
            advice.extend(lag_advice(&member.name, overdue));
        }
        let dispute = report.and_then(|report| report.vitals.as_ref()?.clock_dispute.as_ref());
        advice.extend(match dispute {
            Some((other, ahead_ms)) => Some(dispute_advice(&member.name, other, *ahead_ms)),
            None => clock_advice(member),
        });
        advice.extend(hint_advice(&member.name, member.hints_damaged));
    }
    advice
}

/// Advice on a problem that a member reports about itself.
fn reason_advice(cluster: &ClusterReport, member: &MemberStatus, reason: &Reason) -> String {
    let Reason {
        code, what, next, ..
    } = reason;
    let replacement = replacement_advice(cluster, member).filter(|_| code == codes::GUEST);
    // A node does not put its own name into its advice.
    let next = (replacement.as_ref().unwrap_or(next))
        .replace("NODE", &member.name)
        .replace("cert node NAME", &format!("cert node {}", member.name));
    format!("→ {}: {what}.\n  Next: {next}", member.name)
}

/// Advice if at least half of the nodes are unreachable. They may be down, but it is as likely that
/// this side of the network is cut off. None of them has answered this command, so none can serve
/// as a seed from here.
fn split_advice(
    cluster: &ClusterReport,
    viewer: &str,
    members: &[&MemberStatus],
) -> Option<String> {
    let (reachable, unreachable): (Vec<&MemberStatus>, Vec<&MemberStatus>) =
        members.iter().copied().partition(|member| member.reachable);
    if unreachable.len() < 2 || unreachable.len() < reachable.len() {
        return None;
    }
    let names = |side: &[&MemberStatus]| {
        let names = side.iter().map(|member| member.name.clone());
        join_names(&names.collect::<Vec<_>>())
    };
    let with_silence = |member: &&MemberStatus| match cluster.silent_ms(member.node) {
        Some(ms) => format!("{} (silent for at least {})", member.name, format_age(ms)),
        None => member.name.clone(),
    };
    let silent = Vec::from_iter(unreachable.iter().map(with_silence));
    // A node alone has nobody to stand in.
    let stand_ins = match reachable.len() {
        0 | 1 => "",
        _ => " or allow stand-ins (--sloppy)",
    };
    Some(format!(
        "→ {viewer} cannot reach {}, and its side of the cluster has no majority. Either those \
         nodes are down, or {} cut off. This side only accepts writes that ask for fewer owners \
         (-w 1){stand_ins}; all owners get them once the nodes can reach each other again.\n  \
         Next: start those nodes if their processes have exited. If they are running, check the \
         network, and run this on one of their machines: starling status",
        join_names(&silent),
        match reachable.len() {
            1 => format!("{viewer} is"),
            _ => format!("{} are", names(&reachable)),
        },
    ))
}

/// Joins names with commas and "and".
fn join_names(names: &[String]) -> String {
    match names {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        names => names.concat(),
    }
}

/// Advice on a member that is down, unreachable, suspect or flapping. `served` says that other
/// nodes serve its keys, if they do.
fn state_advice(
    cluster: &ClusterReport,
    viewer: &str,
    member: &MemberStatus,
    served: &str,
) -> Option<String> {
    let MemberStatus {
        name,
        address,
        note,
        ..
    } = member;
    if member.view.state == MemberState::Down {
        Some(format!(
            "→ {name} has been down for at least {}: {}.{served} {name} will fetch the writes \
             that it missed when it is back.\n  Next: start the node if its process has exited, \
             otherwise: starling node info {}",
            format_age(cluster.silent_ms(member.node).unwrap_or_default()),
            silence(member),
            shell_word(name)
        ))
    } else if member.note == SILENT && member.view.state == MemberState::Alive {
        Some(format!(
            "→ {name} does not answer this command, but {viewer} receives its heartbeats, so its \
             state is unknown.\n  Next: check the network from here to {address}; on the node's \
             machine: curl -s localhost:7480/readyz"
        ))
    } else if member.note == SILENT {
        Some(format!(
            "→ {name} does not answer, and {}. The cluster will decide within seconds whether it \
             is down.{served} {name} will fetch the writes that it missed when it is back.\n  \
             Next: start the node if its process has exited; its address is {address}",
            silence(member)
        ))
    } else if !member.reachable {
        // The rest of the error is meant for the sender of the request that failed.
        let why = note.split(';').next().filter(|why| !why.is_empty());
        let why = why.unwrap_or("no answer");
        Some(format!(
            "→ {viewer} cannot reach {name}: {why}. {name} will fetch the writes that it missed \
             when it is back.\n  Next: start the node if it is down, or check its log; its address \
             is {address}"
        ))
    } else if member.view.state == MemberState::Suspect {
        Some(format!(
            "→ {name} is suspected of being down: {}. It is asked last, until it answers or is \
             found to be down.\n  Next: starling node info {}",
            silence(member),
            shell_word(name)
        ))
    } else if member.view.is_quarantined {
        Some(format!(
            "→ {name} has gone down several times within minutes. It is asked last, until it has \
             been up for a while.\n  Next: check its log and its network"
        ))
    } else {
        None
    }
}

/// Advice on a member that answers this command, but that another node does not reach.
fn link_advice(by: &str, member: &MemberStatus) -> String {
    let name = &member.name;
    format!(
        "→ {name} answers this command, but {by} cannot reach it: either it has just started, \
         the network between the two is down, or its key was revoked.\n  Next: starling status, in \
         a few seconds; if this persists: starling node info {}",
        shell_word(name)
    )
}

/// Advice on a member that has lacked writes for a long time.
fn lag_advice(name: &str, overdue: u64) -> Option<String> {
    (overdue > 0).then(|| {
        format!(
            "→ {name} lacks {} writes that other nodes have had for more than ten seconds. It \
             fetches them automatically, and reads get them from the other owners.\n  Next: \
             starling status, in a few seconds; if the number does not fall, check the node's log, \
             disk and network",
            group_digits(overdue)
        )
    })
}

/// Advice on a wall clock that is wrong.
fn clock_advice(member: &MemberStatus) -> Option<String> {
    let name = &member.name;
    let ahead = member.clock_ahead_ms;
    let by = clock_error(ahead);
    let side = if ahead > 0 { "ahead of" } else { "behind" };
    (ahead != 0).then(|| {
        format!(
            "→ the clock of {name} is {by} {side} the cluster's median time, which the node uses \
             instead.\n  Next: correct the clock of that machine (timedatectl, chronyc tracking)"
        )
    })
}

/// Advice on two wall clocks of which either may be wrong.
fn dispute_advice(name: &str, other: &str, ahead_ms: i64) -> String {
    let by = clock_error(ahead_ms);
    let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
    format!(
        "→ the clock of {name} is {by} {side} that of {other}, and nothing tells which is right. \
         {name} refuses requests that depend on a time to live.\n  Next: correct the wrong clock \
         (timedatectl, chronyc tracking), or start another node"
    )
}

/// Formats by how much a clock is wrong. Three hours must not show as two because the measurement
/// is a millisecond short.
fn clock_error(ahead_ms: i64) -> String {
    let error_ms = ahead_ms.unsigned_abs();
    format_age(error_ms.saturating_add(error_ms / 1_000))
}

/// Advice on hints that a stand-in cannot deliver.
fn hint_advice(name: &str, damaged: u32) -> Option<String> {
    (damaged > 0).then(|| {
        format!(
            "→ {name} keeps hints for {damaged} partitions that are damaged or cannot be read. It \
             neither delivers nor deletes them. The owners get these writes from each other, \
             except for writes that only stand-ins have acknowledged.\n  Next: the log of {name} \
             names the partitions. Check its disk, and repeat the writes that were made while none \
             of their owners was reachable"
        )
    })
}

/// Says which observers receive no heartbeats from a member, and their phi.
fn silence(member: &MemberStatus) -> String {
    let observers = member.view.suspected_by.iter().map(|observer| {
        let phi = phi_text(observer.phi_hundredths);
        format!("{} (phi {phi})", observer.name)
    });
    let observers: Vec<String> = observers.collect();
    match observers.len() {
        0 => "its observers receive no heartbeats".to_owned(),
        1 => format!("{} receives no heartbeats", join_names(&observers)),
        _ => format!("{} receive no heartbeats", join_names(&observers)),
    }
}

#[cfg(test)]
mod tests;
