//! From a client's bytes to an operation, and from its result to the response.

use super::accepted::{Accepted, Answer, NodeTask, ResponseFormat, TtlReport};
use super::client_api::ClientApi;
use super::contents::contents;
use super::entries::fit_into_quota;
use super::excerpt::excerpt_response;
use super::expiry::check_time;
use super::keys::keys;
use super::restore::notes_written;
use super::sample::sample;
use super::session::in_session;
use super::{failure, strong};
use crate::base::keys::StrongRow;
use crate::coordinator::OperationResult;
use crate::service::access::{Decision, Requester, Verdict};
use common::time::Moment;
use ring::NodeId;
use wire::{Failure, Request, Response, Right, Role};

impl ClientApi {
    /// Decodes and checks a request. Any bytes are accepted: the result is an operation or a
    /// refusal.
    pub fn accept(&self, now: Moment, requester: &Requester, bytes: &[u8]) -> Accepted {
        self.accept_with(now, requester, bytes, |_, _| Ok(()))
    }

    /// Does the same as [`ClientApi::accept`], and first shows `admit` the decoded request and what
    /// the access rules say about it. `admit` can refuse the request, but cannot allow it.
    pub(crate) fn accept_with(
        &self,
        now: Moment,
        requester: &Requester,
        bytes: &[u8],
        admit: impl FnOnce(&Request, &Decision<'_>) -> Result<(), Failure>,
    ) -> Accepted {
        let accept = || {
            let mut request =
                Request::decode(bytes).map_err(|error| failure::undecodable(&error))?;
            let policy = self.policy().ok_or_else(|| self.without_cluster())?;
            let decision = policy.decide(requester, &request);
            if decision.verdict != Verdict::Allowed
                && let Some((name, response)) = self.created_already(&request)
            {
                // Such a creation only shows the bucket, so it needs the same rights as showing
                // does.
                let show = Request::ShowBucket { name };
                let decision = policy.decide(requester, &show);
                if decision.verdict == Verdict::Allowed {
                    admit(&show, &decision)?;
                    return Ok(Accepted::Reply(response));
                }
            }
            admit(&request, &decision)?;
            if let Verdict::Denied(lack) = &decision.verdict {
                return Err(failure::denied(&requester.role, lack));
            }
            let quota = decision.quota;
            drop(decision);
            if let (Request::Entries(entries), Some(quota)) = (&mut request, quota) {
                fit_into_quota(entries, quota);
            }
            let role = &requester.role;
            let reads = |bucket| policy.grants(role, Right::Read, bucket);
            let may_read = policy.is_unrestricted(role) || request.bucket().is_some_and(reads);
            let mut accepted = self.accept_request(now, role, request)?;
            match &mut accepted {
                Accepted::Operation { format, .. } => {
                    format.may_read = may_read;
                    format.certainty = self.certainty;
                }
                Accepted::Reply(response) => self.conceal(requester, response),
                Accepted::Task(_) | Accepted::Find(_) | Accepted::Knock(_) => {}
            }
            Ok(accepted)
        };
        accept().unwrap_or_else(|failure| Accepted::Reply(Response::Failed(failure)))
    }

    fn accept_request(
        &self,
        now: Moment,
        role: &Role,
        request: Request,
    ) -> Result<Accepted, Failure> {
        let task = |task| Ok(Accepted::Task(task));
        match request {
            Request::Read(read) => self.accept_read(now, &read),
            Request::ReadMany(many) => self.accept_read_many(now, *many),
            Request::Scan(scan) => self.accept_scan(now, &scan),
            Request::Keys(keys) => self.accept_keys(now, &keys, StrongRow::Value),
            Request::Entries(entries) => self.accept_entries(now, &entries),
            Request::Leases(keys) => self.accept_keys(now, &keys, StrongRow::Lease),
            Request::Strong(strong) => self.accept_strong(now, strong),
            Request::CreateStrongBucket { name, n } => self.accept_strong_bucket(name, n),
            Request::Watch(watch) => self.accept_watch(now, role, &watch),
            Request::Backup(request) => self.accept_backup(now, role, request),
            Request::Load(load) => self.accept_load(now, load),
            Request::Restore(restore) => self.accept_restore(now, restore),
            Request::Time if !self.certainty.suffices(false) => Err(failure::time_unknown()),
            Request::Time => Ok(Accepted::Reply(Response::Time(now.wall_ms))),
            Request::Write(write) => self.accept_write(now, write),
            Request::Inspect(inspect) => self.accept_inspect(now, &inspect),
            Request::Contents(contents) => self.accept_contents(now, &contents),
            Request::InSession(session) => self.accept_in_session(now, *session),
            Request::Topology => Ok(Accepted::Reply(Response::Topology(self.topology()?))),
            Request::CreateBucket(create) => self.accept_bucket(create),
            Request::ShowBucket { name } => self.show_bucket(&name).map(Accepted::Reply),
            Request::ChangeBucket { name, change } => self.accept_bucket_change(name, change),
            Request::Indexes { name } => Ok(Accepted::Reply(Response::Indexes(
                self.cluster()?.bucket(&name)?.indexes().to_vec(),
            ))),
            Request::IndexDefinitions { name, .. } => {
                let all = self.cluster()?.bucket(&name)?.index_definitions();
                Ok(Accepted::Reply(Response::IndexDefinitions(all.collect())))
            }
            Request::Find(find) => self.accept_find(now, &find),
            Request::Sample(request) => self.accept_sample(now, &request),
            Request::Access(request) => self.accept_access(request),
            Request::Status => task(NodeTask::Status),
            Request::NodeStatus => task(NodeTask::NodeStatus),
            Request::MemberInfo { node } => task(NodeTask::MemberInfo { node: NodeId(node) }),
            Request::Vnodes { scrub } => task(NodeTask::Vnodes { scrub }),
            Request::Unreachable => task(NodeTask::Unreachable),
            Request::Knock { node } => Ok(Accepted::Knock(NodeId(node))),
            Request::Traffic => task(NodeTask::Traffic),
            Request::Forming => task(NodeTask::Forming),
            Request::Drain(drains) => task(NodeTask::Drain(drains)),
            Request::DrainAcceptingOutage => task(NodeTask::DrainAcceptingOutage),
            Request::AcknowledgeLoss => task(NodeTask::AcknowledgeLoss),
            Request::Ring(request) => task(NodeTask::Ring(request)),
            Request::FinishUpgrade => task(NodeTask::FinishUpgrade),
        }
    }

    /// Makes the response to a client from the result of its operation.
    pub fn respond(&self, format: &ResponseFormat, mut result: OperationResult) -> Response {
        if let Err(failure) = check_time(format, &mut result) {
            return Response::Failed(failure);
        }
        let seen = format
            .session
            .and_then(|seal| self.seal_seen(seal, &result));
        let lacking = result.lacking_region();
        let response = match (&format.answer, result) {
            (
                Answer::Read {
                    query,
                    subject,
                    is_whole,
                    filters,
                },
                OperationResult::Read(done),
            ) => self.read_response(*query, (*subject, *is_whole), filters, done),
            (Answer::Many(formats), OperationResult::ReadMany(done)) => {
                self.read_many_response(formats, done)
            }
            (Answer::Fields(page), OperationResult::Read(done)) => self.fields_response(page, done),
            (Answer::Excerpt(query, excerpt), OperationResult::Read(done)) => {
                excerpt_response(*query, excerpt, done)
            }
            (Answer::Slice(query, earlier), OperationResult::Read(done)) => {
                self.slice_response(*query, earlier, done)
            }
            (Answer::Scan(page), OperationResult::Read(done)) => self.scan_response(page, done),
            (Answer::Keys(listing), OperationResult::Read(done)) => self
                .cluster()
                .and_then(|cluster| keys(cluster, *listing, done)),
            (Answer::Entries(page), OperationResult::Read(done)) => {
                self.entries_response(page, done)
            }
            (Answer::Sample(query), OperationResult::Read(done)) => sample(*query, done),
            (Answer::Contents(query), OperationResult::Read(done)) => contents(*query, done),
            (
                Answer::Write {
                    query,
                    subjects,
                    reports_ttl,
                },
                OperationResult::Written(done),
            ) => {
                let reports_ttl = if format.may_read {
                    *reports_ttl
                } else {
                    TtlReport::Never
                };
                self.write_response(*query, subjects, reports_ttl, done)
            }
            (Answer::Inspect(key), OperationResult::Inspected(replies)) => {
                self.inspect_response(key, &replies)
            }
            (Answer::Strong(work), OperationResult::Strong(done)) => done
                .map(Response::Strong)
                .map_err(|error| failure::of_operation(error, *work)),
            (Answer::Watch(watched), OperationResult::Polled(done)) => {
                self.watch_response(*watched, done)
            }
            (Answer::Backup(vnode), OperationResult::Polled(done)) => {
                self.backup_response(*vnode, done)
            }
            (Answer::Restore(now, answer), OperationResult::Read(done)) => {
                self.restore_response(*now, answer, done)
            }
            (Answer::NotesWritten, OperationResult::Written(done)) => notes_written(done),
            (Answer::StrongContents(now), OperationResult::Strong(done)) => {
                strong::contents(*now, done)
            }
            _ => Err(failure::unshowable(
                "the node mixed up two requests, which is a bug",
            )),
        };
        let response = response.unwrap_or_else(|mut failure| {
            if let (Some(owner), Ok(cluster)) = (lacking, self.cluster()) {
                failure = failure::in_region(cluster.region_of(owner), failure);
            }
            Response::Failed(if format.may_read {
                failure
            } else {
                failure::without_contents(failure)
            })
        });
        match seen {
            Some(seen) => in_session(response, seen),
            None => response,
        }
    }
}
