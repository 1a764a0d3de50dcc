//! Answers requests about the access rules, and keeps from a client what it has no right to see.

use super::accepted::{Accepted, NodeTask};
use super::client_api::ClientApi;
use super::failure;
use crate::service::access::Requester;
use wire::{
    AccessCheck, AccessRequest, Bucket, Failure, Kind, Response, Right, Siblings,
    validate_bucket_name, validate_client_name,
};

impl ClientApi {
    pub(super) fn accept_access(&self, request: AccessRequest) -> Result<Accepted, Failure> {
        let rules = &self.cluster()?.access;
        Ok(match request {
            AccessRequest::List => Accepted::Reply(Response::AccessList(rules.list())),
            AccessRequest::Check {
                client,
                right,
                bucket,
            } => {
                validate_client_name(&client).map_err(|error| failure::bad_request(&error))?;
                if right.has_bucket() {
                    validate_bucket_name(&bucket).map_err(|error| failure::bad_request(&error))?;
                }
                Accepted::Reply(Response::AccessCheck(AccessCheck {
                    granted_by: rules.grant_for(&client, right, &bucket).cloned(),
                    is_enforced: rules.is_enforced(),
                }))
            }
            AccessRequest::Audit => Accepted::Task(NodeTask::AuditAccess),
            AccessRequest::Change(change) => Accepted::Task(NodeTask::ChangeAccess(change)),
        })
    }

    /// Removes from a response about the cluster what it shows of other clients' buckets. Call it
    /// for the response to every [`NodeTask`].
    pub fn conceal(&self, requester: &Requester, response: &mut Response) {
        let role = &requester.role;
        let Some(policy) = self.policy().filter(|policy| !policy.is_unrestricted(role)) else {
            return;
        };
        let has_any_right = |bucket: &str| {
            let mut rights = Right::ALL
                .into_iter()
                .filter(|&right| right != Right::Monitor);
            rights.any(|right| policy.grants(role, right, bucket))
        };
        let is_known = |bucket: &Bucket| has_any_right(&bucket.name);
        match response {
            Response::Topology(topology) => topology.buckets.retain(is_known),
            Response::Ring(report) => {
                let all = report.buckets.take().unwrap_or_default().into_iter();
                let (mut shown, hidden): (Vec<_>, Vec<_>) = all.partition(is_known);
                for bucket in hidden.iter().map(nameless) {
                    // The first ones are the client's own, and may be many.
                    let mut nameless = shown
                        .iter()
                        .rev()
                        .take_while(|member| member.name == HIDDEN);
                    if !nameless.any(|known| *known == bucket) {
                        shown.push(bucket);
                    }
                }
                report.buckets = Some(shown);
            }
            Response::NodeStatus(status) => {
                let limited = status
                    .vitals
                    .iter_mut()
                    .flat_map(|vitals| &mut vitals.limited_buckets);
                let hidden = limited.filter(|bucket| !has_any_right(&bucket.name));
                hidden.for_each(|bucket| HIDDEN.clone_into(&mut bucket.name));
                let builds = status
                    .vitals
                    .iter_mut()
                    .flat_map(|vitals| &mut vitals.index_builds);
                for build in builds.filter(|build| !has_any_right(&build.bucket)) {
                    HIDDEN.clone_into(&mut build.bucket);
                    HIDDEN.clone_into(&mut build.field);
                }
                if let Some(vitals) = &mut status.vitals {
                    (vitals.index_omissions).retain(|index| has_any_right(&index.bucket));
                    let restoring = vitals.restoring_buckets.iter_mut();
                    let hidden = restoring.filter(|bucket| !has_any_right(bucket));
                    hidden.for_each(|bucket| HIDDEN.clone_into(bucket));
                }
            }
            Response::Traffic(report) => {
                for hot in &mut report.keys {
                    hot.key
                        .take_if(|_| !policy.grants(role, Right::Read, &hot.bucket));
                }
                let of_keys = report.keys.iter_mut().map(|hot| &mut hot.bucket);
                let names = report
                    .buckets
                    .iter_mut()
                    .map(|(name, _)| name)
                    .chain(of_keys);
                names
                    .filter(|name| !has_any_right(name))
                    .for_each(|name| HIDDEN.clone_into(name));
            }
            // The text names the damaged key.
            Response::Vnodes(vnodes) => {
                let damaged = vnodes.iter_mut().filter(|vnode| !vnode.damage.is_empty());
                damaged.for_each(|vnode| DAMAGED.clone_into(&mut vnode.damage));
            }
            // These show only what the request had the right to.
            Response::Read(_)
            | Response::ReadMany(_)
            | Response::Scanned(_)
            | Response::Keys(_)
            | Response::Entries(_)
            | Response::Written(_)
            | Response::Bucket(_)
            | Response::BucketDetails(_)
            | Response::Sample(_)
            | Response::Candidates(_)
            | Response::Indexes(_)
            | Response::IndexDefinitions(_)
            | Response::Strong(_)
            | Response::Watch(_)
            | Response::Backup(_)
            | Response::Status(_)
            | Response::MemberInfo(_)
            | Response::Inspection(_)
            | Response::Failed(_)
            | Response::InSession(_)
            | Response::Unreachable(_)
            | Response::Forming(_)
            | Response::Time(_)
            | Response::Knocked(_)
            | Response::Restore(_)
            | Response::Contents(_)
            | Response::AccessList(_)
            | Response::AccessCheck(_)
            | Response::AccessAudit(_)
            | Response::ExpiringBucket(..)
            | Response::Confirmed(_) => {}
        }
    }
}

/// Returns as much of a bucket as the verdict of `status` depends on.
fn nameless(bucket: &Bucket) -> Bucket {
    Bucket {
        name: HIDDEN.to_owned(),
        kind: Kind::Value,
        siblings: Siblings::default(),
        sloppy: bucket.sloppy && bucket.kind != Kind::BoundedCounter,
        ..*bucket
    }
}

/// Stands for the buckets on which a client has no right. No bucket can have this name.
const HIDDEN: &str = "(hidden)";
const DAMAGED: &str = "a row is damaged; an admin can see which";
