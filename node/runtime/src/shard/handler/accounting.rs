//! Accounts for the requests of clients: their quotas, the metrics by client and by bucket, the
//! samples for `starling top`, and the audit log. The API decides what is allowed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustc_hash::FxHashMap;

use crate::audit::{Attempt, Audit};
use crate::http::{BucketSeries, Metrics, outcome};
use crate::net::ConnectedClient;
use protocol::access::{Decision, Quotas, Verdict};
use protocol::api::{ClientApi, Shortened, describe_change, over_quota};
use protocol::time::Time;
use protocol::traffic::{SampledRequest, Sampler, Samples};
use ring::NodeId;
use wire::{Failure, Quota, Request, Response};

/// What one shard needs to account for requests.
#[derive(Debug)]
pub(crate) struct Accounting {
    pub(crate) audit: Arc<Audit>,
    /// All shards share the quotas, because a client may be connected to several of them.
    quotas: Arc<Mutex<Quotas>>,
    metrics: Arc<Metrics>,
    sampler: Sampler,
    samples: Arc<Mutex<Samples>>,
    /// The series of the buckets that were used here.
    buckets: FxHashMap<String, Arc<BucketSeries>>,
}

/// What is kept of a client's request to account for its response.
#[derive(Debug)]
pub(crate) struct Account {
    pub(crate) client: Arc<ConnectedClient>,
    /// When the request arrived.
    pub(crate) since: Time,
    quota: Option<Quota>,
    bucket: Option<Arc<BucketSeries>>,
    sampled: Option<Box<SampledRequest>>,
    /// The name and the arguments of an administrative action.
    action: Option<(&'static str, String)>,
}

impl Account {
    pub(super) fn new(client: Arc<ConnectedClient>, since: Time) -> Self {
        Self {
            client,
            since,
            quota: None,
            bucket: None,
            sampled: None,
            action: None,
        }
    }

    fn attempt<'a>(&'a self, action: &'static str, details: &'a str) -> Attempt<'a> {
        Attempt {
            who: &self.client.requester.role,
            key: self.client.requester.key,
            from: self.client.address,
            action,
            details,
        }
    }
}

impl Accounting {
    pub(crate) fn new(
        audit: Arc<Audit>,
        quotas: Arc<Mutex<Quotas>>,
        samples: Arc<Mutex<Samples>>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            audit,
            quotas,
            metrics,
            sampler: Sampler::new(fastrand::Rng::new()),
            samples,
            buckets: FxHashMap::default(),
        }
    }

    /// Accounts for a request of so many bytes. Fails if it exceeds the client's quota.
    pub(super) fn admit(
        &mut self,
        account: &mut Account,
        request: &Request,
        bytes: usize,
        decision: &Decision<'_>,
        api: &ClientApi,
    ) -> Result<(), Failure> {
        let who = &account.client.requester.role;
        // Refused requests are load too. Invented names of buckets could be of any length.
        if let Some(weight) = self.sampler.take(account.since)
            && request.bucket().is_some_and(|name| api.has_bucket(name))
        {
            account.sampled = SampledRequest::of(request, who, bytes, weight).map(Box::new);
        }
        let series = &account.client.series;
        let refuse = |result, reason: &dyn std::fmt::Display| {
            let bucket = request
                .bucket()
                .map(|bucket| Shortened::new(bucket.as_bytes()));
            let details = bucket.map_or_else(|| describe_change(request), |name| name.to_string());
            let attempt = account.attempt(decision.action, &details);
            self.audit.log_refusal(attempt, result, reason);
        };
        if let Verdict::Tolerated(lack) | Verdict::Denied(lack) = &decision.verdict {
            self.audit
                .record(account.attempt(decision.action, ""), lack);
        }
        let admitted = match &decision.verdict {
            Verdict::Allowed => &series.allowed,
            Verdict::Tolerated(_) => &series.tolerated,
            Verdict::Denied(lack) => {
                series.denied.inc();
                refuse("denied", lack);
                return Ok(());
            }
        };
        if let Some(quota) = decision.quota {
            let within = self.quotas().admit(account.since, who, quota, bytes);
            if let Err(wait) = within {
                series.over_quota.inc();
                refuse("over_quota", &"has used up its quota");
                return Err(over_quota(who, quota, wait));
            }
        }
        admitted.inc();
        account.quota = decision.quota;
        let action = || (decision.action, describe_change(request));
        account.action = decision.is_administrative.then(action);
        account.bucket = request.bucket().and_then(|name| self.series_of(name, api));
        if let Some(bucket) = &account.bucket {
            bucket.received.inc_by(bytes as u64);
            match decision.action {
                "write" => bucket.writes.inc(),
                _ => bucket.reads.inc(),
            };
        }
        Ok(())
    }

    /// Accounts for a response of so many bytes.
    pub(super) fn close(&self, now: Time, account: &Account, response: &Response, bytes: usize) {
        account.client.series.sent.inc_by(bytes as u64);
        if let Some(bucket) = &account.bucket {
            bucket.sent.inc_by(bytes as u64);
        }
        if let Some(sampled) = &account.sampled {
            self.samples().add(now, sampled.answered(response, bytes));
        }
        if let Some(quota) = account.quota {
            let who = &account.client.requester.role;
            self.quotas().count_response(now, who, quota, bytes);
        }
        if let Some((action, details)) = &account.action {
            let attempt = account.attempt(action, details);
            Audit::log_action(attempt, outcome(response), &reason(response));
        }
    }

    fn series_of(&mut self, bucket: &str, api: &ClientApi) -> Option<Arc<BucketSeries>> {
        if let Some(series) = self.buckets.get(bucket) {
            return Some(Arc::clone(series));
        }
        // Otherwise a client could use up the labels with invented names.
        let series = api.has_bucket(bucket).then(|| self.metrics.bucket(bucket));
        let series = Arc::new(series?);
        self.buckets.insert(bucket.to_owned(), Arc::clone(&series));
        Some(series)
    }

    /// Returns the sampled requests of all shards.
    pub(crate) fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn quotas(&self) -> MutexGuard<'_, Quotas> {
        self.quotas.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns what went wrong with an administrative action. Empty if nothing did.
fn reason(response: &Response) -> String {
    match response {
        Response::Failed(failure) => failure.message.clone(),
        Response::Confirmed(done) if !done.unconfirmed.is_empty() => {
            let nodes = done
                .unconfirmed
                .iter()
                .map(|&node| NodeId(node).to_string());
            format!("not confirmed by {}", nodes.collect::<Vec<_>>().join(", "))
        }
        _ => String::new(),
    }
}
