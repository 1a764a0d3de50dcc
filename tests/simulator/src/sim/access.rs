//! Access rules. Most clients are the *shop*, which may do everything with the keys. One client and
//! one watcher are the *guest*, whose rights operators grant and revoke at any node. Another
//! client may have a quota, and is then the *tenant*.

use super::buckets::bucket_of;
use super::features::Feature;
use super::ledger::Revocation;
use super::operators::Command;
use super::plan::Plan;
use super::queue::Instant;
use super::requests::Caller;
use super::simulation::Simulation;
use crate::client::operator;
use crate::invariants::Observation;
use protocol::access::Requester;
use protocol::cluster::ClusterState;
use ring::RingState;
use wire::{AccessChange, AccessRequest, Confirmation, Grant, Quota, Request, Right, Role};

impl Simulation {
    /// Returns the identity under which a caller sends requests.
    pub(crate) fn requester_of(&self, caller: Caller) -> Requester {
        if !self.has_faults() {
            // After the faults, every caller must finish its work, whichever grants remain.
            return operator();
        }
        let name = match caller {
            _ if self.is_guest(caller) => GUEST,
            _ if self.is_tenant(caller) => TENANT,
            _ => SHOP,
        };
        Requester {
            role: Role::Client(name.to_owned()),
            key: None,
        }
    }

    pub(super) fn is_tenant(&self, caller: Caller) -> bool {
        caller == Caller::Client(1) && self.plan.has(Feature::Quotas)
    }

    fn is_guest(&self, caller: Caller) -> bool {
        let is_first = matches!(caller, Caller::Client(0) | Caller::Watcher(0));
        is_first && self.plan.has(Feature::AccessRules) && self.has_faults()
    }

    /// Checks what a node has decided about a request.
    pub(crate) fn observe_access(&mut self, caller: Caller, node: usize, is_allowed: bool) {
        self.coverage
            .add("a request was denied", (!is_allowed).into());
        self.ledger.check(&Observation::AccessDecided {
            node,
            is_guest: self.is_guest(caller),
            is_allowed,
            disk_since: self.nodes[node].disk_since,
        });
    }

    /// Checks a node's decision to admit a request or to refuse it for its quota.
    pub(crate) fn observe_quota(&mut self, node: usize, quota: Option<Quota>, is_refused: bool) {
        self.coverage.add("a quota was used up", is_refused.into());
        let now = self.queue.now();
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        let admitted = &mut process.stack.within_quota;
        self.ledger.check(&Observation::QuotaChecked {
            node,
            quota,
            admitted,
            now,
            is_refused,
        });
        admitted.extend((quota.is_some() && !is_refused).then_some(now));
    }

    /// An operator grants the guest some rights, or revokes them all.
    pub(crate) fn change_rule(&mut self, node: usize) {
        let asked = self.queue.now();
        let revokes = self.chance(0.4);
        let one = bucket_of(self.plan.buckets[0].0);
        let pattern = if revokes || self.chance(0.7) {
            "*"
        } else {
            &one
        };
        let grant = grant(GUEST, &[Right::Read, Right::Write], pattern);
        let change = if revokes {
            AccessChange::Revoke(grant)
        } else {
            self.ledger.granted = Some(asked);
            AccessChange::Grant(grant)
        };
        let request = Request::Access(AccessRequest::Change(change));
        self.command(node, &request, |state| Command::Access {
            state: Box::new(state.clone()),
            revoked: revokes.then_some(asked),
        });
    }

    /// Checks the answer to a change of the rules, and records which nodes have confirmed it if it
    /// is a revocation.
    pub(crate) fn end_change_of_rules(
        &mut self,
        node: usize,
        state: &ClusterState,
        revoked: Option<Instant>,
        done: &Confirmation,
    ) {
        self.coverage.count("an access rule was changed");
        if !done.unconfirmed.contains(&self.nodes[node].id.0) {
            self.observe_acknowledged(node, state);
        }
        let members = state.ring.iter().flat_map(RingState::participants);
        let confirmed = members.filter(|id| !done.unconfirmed.contains(&id.0));
        let nodes = confirmed.map(|id| self.index_of(id)).collect();
        let revocation = revoked.map(|asked| Revocation { asked, nodes });
        self.ledger.revocations.extend(revocation);
    }
}

/// Returns the grants that the programs need, and the quota.
pub(crate) fn rules_of_programs(plan: &Plan) -> Vec<AccessChange> {
    let rights = [Right::Read, Right::Write, Right::Backup];
    let clients = [SHOP, TENANT].into_iter();
    let clients = clients.filter(|&client| client == SHOP || plan.has(Feature::Quotas));
    let grants = clients.map(|client| AccessChange::Grant(grant(client, &rights, "*")));
    let limit = AccessChange::Limit {
        client: TENANT.to_owned(),
        quota: Some(Quota {
            requests_per_second: 1 + plan.seed % 3,
            bytes_per_second: 0,
        }),
    };
    let grants = grants.filter(|_| plan.has(Feature::AccessRules));
    grants
        .chain(plan.has(Feature::Quotas).then_some(limit))
        .collect()
}

fn grant(client: &str, rights: &[Right], pattern: &str) -> Grant {
    Grant {
        client: client.to_owned(),
        rights: rights.to_vec(),
        buckets: vec![pattern.parse().expect("a valid pattern")],
    }
}

const SHOP: &str = "shop";
const TENANT: &str = "tenant";
const GUEST: &str = "guest";
