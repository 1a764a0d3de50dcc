//! Changes of the access rules, and the opening of the gate.
//!
//! Neither needs a majority: a key must be revocable on the smaller side of a network partition.
//! The client learns which nodes have not confirmed the change.

use std::collections::BTreeSet;

use super::spread::Change;
use super::surveys::Purpose;
use super::{Control, Reports};
use crate::service::access::Requester;
use crate::service::api::failure;
use crate::service::cluster::Gate;
use common::time::Moment;
use ring::NodeId;
use wire::{AccessChange, CertifiedKey, Failure, Role};

impl Control {
    /// Carries out an admin's change of the rules.
    pub(super) fn handle_access_change(
        &mut self,
        now: Moment,
        ticket: u64,
        requester: &Requester,
        change: &AccessChange,
    ) {
        if let AccessChange::RevokeKey {
            key,
            accepts_outage,
        } = change
        {
            if let Err(failure) = self.check_revocable(requester, key) {
                return self.fail(ticket, failure);
            }
            if matches!(key.holder, Role::Node(_)) && !accepts_outage {
                let key = key.clone();
                return self.begin_survey(now.time, Purpose::RevokeKey { ticket, key });
            }
        }
        self.change_access(now, ticket, change);
    }

    /// Revokes the key of a node, unless a node still uses it, or its holder owns data and may.
    pub(super) fn revoke_if_unused(
        &mut self,
        now: Moment,
        ticket: u64,
        key: CertifiedKey,
        reports: &Reports,
    ) {
        let mut users = reports
            .iter()
            .filter(|(_, report)| report.key == Some(key.id));
        if let Some((&node, _)) = users.next() {
            return self.fail(ticket, failure::key_in_use(&self.name_of(node), "uses"));
        }
        if let Role::Node(node) = key.holder
            && !reports.contains_key(&node)
            && self.nodes_with_data().contains(&node)
        {
            let uses = "does not answer. It may use";
            return self.fail(ticket, failure::key_in_use(&self.name_of(node), uses));
        }
        let change = AccessChange::RevokeKey {
            key,
            accepts_outage: false,
        };
        self.change_access(now, ticket, &change);
    }

    /// Opens the gate, if the reports show that every node with a role supports the format.
    pub(super) fn finish_upgrade(&mut self, now: Moment, ticket: u64, reports: &Reports) {
        let opened = self.open_gate(now, reports);
        self.spread_access(now, ticket, opened, None);
    }

    fn open_gate(&mut self, now: Moment, reports: &Reports) -> Result<bool, Failure> {
        self.check_changeable()?;
        if (self.state()).is_some_and(|state| state.gate.format >= Gate::SUPPORTED) {
            return Ok(false);
        }
        let mut older = Vec::new();
        let mut silent = Vec::new();
        for node in self.nodes_with_data() {
            match reports.get(&node) {
                Some(report) if report.supports >= Gate::SUPPORTED => {}
                Some(_) => older.push(self.name_of(node)),
                None => silent.push(self.name_of(node)),
            }
        }
        if !older.is_empty() || !silent.is_empty() {
            return Err(failure::upgrade_incomplete(&older, &silent));
        }
        let opened = self.exchange.change_access(now, |gate, _| {
            *gate = Gate {
                format: Gate::SUPPORTED,
                opened_ms: now.wall_ms,
            };
        });
        opened.map_err(|too_large| failure::bad_request(&too_large))
    }

    fn change_access(&mut self, now: Moment, ticket: u64, change: &AccessChange) {
        let cut_off = match change {
            AccessChange::RevokeKey {
                key:
                    CertifiedKey {
                        holder: Role::Node(node),
                        ..
                    },
                accepts_outage: true,
            } => Some(*node),
            AccessChange::RevokeKey { .. }
            | AccessChange::Grant(_)
            | AccessChange::Revoke(_)
            | AccessChange::Enforce(_)
            | AccessChange::Limit { .. } => None,
        };
        let applied = match cut_off {
            // The others would close its connections before they could confirm anything.
            Some(node) if node == self.here.node => Err(failure::own_node_key()),
            Some(_) | None => self.apply_access(now, change),
        };
        self.spread_access(now, ticket, applied, cut_off);
    }

    fn apply_access(&mut self, now: Moment, change: &AccessChange) -> Result<bool, Failure> {
        self.check_changeable()?;
        let here = self.here.node;
        let mut applied = Ok(false);
        let changed = self.exchange.change_access(now, |_, rules| {
            applied = rules.apply(change, here, now.wall_ms);
        });
        changed.map_err(|too_large| failure::bad_request(&too_large))?;
        applied.map_err(|error| failure::bad_request(&error))
    }

    /// Sends a change to every node that clients may use, or reports why there is none.
    fn spread_access(
        &mut self,
        now: Moment,
        ticket: u64,
        is_new: Result<bool, Failure>,
        except: Option<NodeId>,
    ) {
        let is_new = match is_new {
            Ok(is_new) => is_new,
            Err(failure) => return self.fail(ticket, failure),
        };
        // A node without data may have been switched off for good, so it counts only while it is
        // up.
        let mut members = self.nodes_with_data();
        members.extend(self.other_members().filter(|&peer| self.is_reachable(peer)));
        members.insert(self.here.node);
        members.retain(|&node| Some(node) != except);
        self.spread(now, ticket, Change::Access { is_new }, members);
    }

    /// Checks that this node can make a change now that the others will take.
    pub(super) fn check_changeable(&self) -> Result<(), Failure> {
        self.check_room_for_change()?;
        self.state().ok_or_else(failure::not_initialised)?;
        if self.exchange.is_removed(self.here.node) {
            return Err(failure::node_removed());
        }
        Ok(())
    }

    /// Returns the nodes that own data, or will.
    fn nodes_with_data(&self) -> BTreeSet<NodeId> {
        let Some(ring) = self.agreed_ring() else {
            return BTreeSet::new();
        };
        let roles = ring.roles();
        let owners = roles.iter().filter(|(_, role)| role.may_own());
        let nodes = owners.map(|(node, _)| node).chain(ring.participants());
        nodes.filter(|&node| !roles.is_removed(node)).collect()
    }

    fn check_revocable(&self, requester: &Requester, key: &CertifiedKey) -> Result<(), Failure> {
        let here = self.here.cluster;
        let there = key.cluster;
        if here != there {
            return Err(failure::bad_request(&format_args!(
                "the certificate belongs to cluster {there}, and this is cluster {here}; nothing \
                 was revoked: check the file and the address"
            )));
        }
        if requester.key == Some(key.id) {
            return Err(failure::bad_request(
                &"this request was made with the key that it revokes; nothing was revoked: create \
                  another admin with `starling cert client NAME --admin`, and use the new \
                  certificate to revoke this key",
            ));
        }
        Ok(())
    }
}
