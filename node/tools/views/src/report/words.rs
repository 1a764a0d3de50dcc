//! The state of the cluster and of its members, in words.

use super::ClusterReport;
use super::advice::{advice, bucket_notes, size_notes};
use crate::Style;
use common::health::{Verdict, is_urgent};
use ring::MemberState;
use starling::wire::{MemberStatus, MemberView, Reason};

impl ClusterReport {
    /// Returns what is worth knowing, and is no problem.
    pub fn notes(&self) -> Vec<String> {
        let settings = [
            self.upgrade_note(),
            self.access_note(),
            self.authority_note(),
        ]
        .into_iter()
        .flatten();
        let buckets = bucket_notes(&self.health).chain(size_notes(&self.reports));
        settings.chain(buckets).collect()
    }

    /// Returns a paragraph for each problem, with what to do about it.
    pub fn advice(&self) -> Vec<String> {
        advice(self)
    }

    /// Returns the state of a member in a word or two.
    pub fn state_of(&self, member: &MemberStatus) -> (Style, String) {
        state(member, self.reasons(member.node))
    }

    /// Returns the verdict in a word, and how bad that is.
    pub fn health_word(&self) -> (Style, &'static str) {
        match self.verdict() {
            Verdict::Healthy => (Style::Good, "OK"),
            Verdict::Degraded => (Style::Warning, "DEGRADED"),
            Verdict::Unavailable => (Style::Error, "UNAVAILABLE"),
        }
    }
}

fn state(member: &MemberStatus, reasons: &[Reason]) -> (Style, String) {
    let MemberView {
        state,
        is_quarantined,
        ..
    } = member.view;
    match (state, member.reachable) {
        (MemberState::Removed, _) => (Style::Dim, "removed".to_owned()),
        (MemberState::Down, _) => (Style::Error, "down".to_owned()),
        (MemberState::Alive | MemberState::Suspect, false) => {
            (Style::Error, "unreachable".to_owned())
        }
        (MemberState::Suspect, true) => (Style::Warning, "suspect".to_owned()),
        (MemberState::Alive, true) if reasons.iter().any(is_urgent) => {
            let worst = reasons.first().map_or("", |reason| reason.code.as_str());
            match worst {
                "damaged" => {
                    let count = member.vnodes_quarantined;
                    (Style::Error, format!("damaged ({count})"))
                }
                "catching_up" => {
                    let count = member.catching_up;
                    (Style::Warning, format!("catching up ({count})"))
                }
                "starting" => (Style::Warning, worst.to_owned()),
                other => (Style::Error, other.replace('_', " ")),
            }
        }
        (MemberState::Alive, true) if is_quarantined => (Style::Warning, "flapping".to_owned()),
        (MemberState::Alive, true) => (Style::Good, "up".to_owned()),
    }
}

/// Returns how many writes a member keeps for owners that were down. A write that several owners
/// lack counts for each.
pub fn hint_count(member: &MemberStatus) -> u64 {
    member.hints.iter().map(|hint| hint.events).sum()
}
