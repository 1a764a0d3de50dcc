//! The details of one member: its own record, its state as this node sees it, and its heartbeats.

use std::time::Duration;

use super::Control;
use crate::service::api::failure;
use common::time::Time;
use ring::detector::Edge;
use ring::{Member, NodeId};
use wire::{EdgeInfo, MemberInfo, MemberView, RecordInfo, Response, Suspecting};

impl Control {
    /// Returns everything that this node knows of a member.
    pub(super) fn member_info(&self, now: Time, id: NodeId) -> Response {
        let Some(member) = self.gossip.members().member(id) else {
            return Response::Failed(failure::unknown_member(id));
        };
        let mut edges = self.gossip.edges();
        let edge = edges.find(|(subject, _)| *subject == id);
        Response::MemberInfo(MemberInfo {
            asked: self.here.node.0,
            asked_name: self.name_of(self.here.node),
            asked_health: self.gossip.health().score(),
            node: id.0,
            record: record_info(member),
            view: self.view_of(now, id),
            edge: edge.map(|(_, edge)| edge_info(now.since_start(), edge)),
        })
    }

    /// Returns the state of a member as this node sees it.
    pub fn view_of(&self, now: Time, id: NodeId) -> MemberView {
        let Some(status) = self.status_of(now, id) else {
            return MemberView::default();
        };
        let now = now.since_start();
        let suspicions = self.gossip.suspicions(now, id).into_iter();
        let suspected_by = suspicions.map(|suspicion| Suspecting {
            node: suspicion.observer.0,
            name: self.name_of(suspicion.observer),
            phi_hundredths: hundredths(suspicion.level.phi()),
            age_ms: milliseconds(suspicion.age),
        });
        MemberView {
            state: status.state,
            for_ms: milliseconds(now.saturating_sub(status.since)),
            phi_hundredths: status.phi.map(hundredths),
            suspected_by: suspected_by.collect(),
            is_quarantined: status.is_quarantined,
        }
    }
}

fn record_info(member: &Member) -> RecordInfo {
    RecordInfo {
        name: member.name.as_str().to_owned(),
        zone: member.zone.full_name(),
        addresses: member.addresses.iter().map(ToString::to_string).collect(),
        http: member
            .http
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        weight: member.weight,
        boot: member.incarnation.boot,
        refutations: member.incarnation.refutations,
        version: member.version,
    }
}

fn edge_info(now: Duration, edge: &Edge) -> EdgeInfo {
    let micros = |seconds: f64| {
        // An interval is at most 71 minutes and never negative.
        let span = Duration::try_from_secs_f64(seconds).unwrap_or_default();
        u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
    };
    let short = |interval: Duration| u32::try_from(interval.as_micros()).unwrap_or(u32::MAX);
    EdgeInfo {
        heard_ms_ago: milliseconds(now.saturating_sub(edge.heard())),
        mean_us: micros(edge.mean()),
        sigma_us: micros(edge.sigma()),
        intervals_us: edge.intervals().map(short).collect(),
    }
}

fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Returns a phi, which is between 0 and 300, in hundredths.
fn hundredths(phi: f64) -> u32 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the value is between 0 and 30,000"
    )]
    let hundredths = (phi * 100.0).round().clamp(0.0, 30_000.0) as u32;
    hundredths
}
