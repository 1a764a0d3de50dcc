//! Accounts for the requests of clients: their quotas, the samples for `starling top`, and the
//! rights that they lack. The access rules decide what is allowed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::Client;
use crate::service::access::{Decision, Quotas, Refusals, Verdict};
use crate::service::api::{ClientApi, failure};
use crate::service::traffic::{SampledRequest, Sampler, Samples};
use common::time::Time;
use wire::{Failure, Quota, Request, Response, Role};

/// What the shards of a node count together, because a client may be connected to several of them.
#[derive(Debug, Default)]
pub struct SharedAccounts {
    quotas: Mutex<Quotas>,
    samples: Mutex<Samples>,
    refusals: Mutex<Refusals>,
    /// The operations of clients since the start of the node.
    reads: AtomicU64,
    writes: AtomicU64,
}

/// The accounts as one shard uses them.
#[derive(Debug)]
pub(super) struct Accounts {
    pub(super) shared: Arc<SharedAccounts>,
    sampler: Sampler,
}

/// What is kept of a request to account for its response.
#[derive(Debug, Default)]
pub(super) struct Account {
    quota: Option<Quota>,
    sampled: Option<Box<SampledRequest>>,
}

/// Whether a request is carried out, for metrics and logs.
#[derive(Debug, Clone, Copy)]
pub struct Judgement<'a> {
    /// The request.
    pub request: &'a Request,
    /// What the access rules say about it.
    pub decision: &'a Decision<'a>,
    /// They allow it, but its client has used up its quota.
    pub is_over_quota: bool,
    /// Knows which buckets exist.
    pub api: &'a ClientApi,
}

impl SharedAccounts {
    /// Returns the requests that the access rules have not allowed.
    pub fn refusals(&self) -> MutexGuard<'_, Refusals> {
        lock(&self.refusals)
    }

    pub(super) fn samples(&self) -> MutexGuard<'_, Samples> {
        lock(&self.samples)
    }

    pub(super) fn count_operation(&self, is_write: bool) {
        if is_write { &self.writes } else { &self.reads }.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the numbers of reads and of writes.
    pub(super) fn operations(&self) -> [u64; 2] {
        [&self.reads, &self.writes].map(|count| count.load(Ordering::Relaxed))
    }
}

impl Accounts {
    pub(super) fn new(shared: Arc<SharedAccounts>, seed: u64) -> Self {
        Self {
            shared,
            sampler: Sampler::new(fastrand::Rng::with_seed(seed)),
        }
    }

    /// Accounts for a request of so many bytes. Also returns its failure if it exceeds the quota.
    pub(super) fn open(
        &mut self,
        now: Time,
        client: &impl Client,
        request: &Request,
        bytes: usize,
        decision: &Decision<'_>,
        api: &ClientApi,
    ) -> (Account, Result<(), Failure>) {
        let who = &client.requester().role;
        let mut account = Account::default();
        // Refused requests are load too. Invented names of buckets could be of any length.
        if let Some(weight) = self.sampler.take(now)
            && request.bucket().is_some_and(|name| api.has_bucket(name))
        {
            account.sampled = SampledRequest::of(request, who, bytes, weight).map(Box::new);
            if let (Request::ReadMany(many), Some(sampled)) = (request, &mut account.sampled) {
                self.sampler.choose_key(sampled, many);
            }
        }
        if let Verdict::Tolerated(lack) | Verdict::Denied(lack) = &decision.verdict {
            let mut refusals = self.shared.refusals();
            refusals.record(now, who, client.address(), decision.action, lack);
        }
        let is_denied = matches!(decision.verdict, Verdict::Denied(_));
        if let Some(quota) = decision.quota.filter(|_| !is_denied) {
            let mut quotas = lock(&self.shared.quotas);
            if let Err(wait) = quotas.admit(now, who, quota, bytes) {
                return (account, Err(failure::over_quota(who, quota, wait)));
            }
            if let Request::Load(load) = request
                && load.is_plain
            {
                quotas.count_requests(now, who, quota, load.others.len());
            }
            account.quota = Some(quota);
        }
        (account, Ok(()))
    }

    /// Counts the further keys of a read like requests. Returns how many the quota allows.
    pub(super) fn add_keys(&self, now: Time, who: &Role, account: &Account, keys: usize) -> usize {
        let Some(quota) = account.quota else {
            return keys;
        };
        let mut quotas = lock(&self.shared.quotas);
        let admitted = (0..keys).take_while(|_| quotas.admit(now, who, quota, 0).is_ok());
        admitted.count()
    }

    /// Accounts for a response of so many bytes.
    pub(super) fn close(
        &self,
        now: Time,
        who: &Role,
        account: &Account,
        response: &Response,
        bytes: usize,
    ) {
        if let Some(sampled) = &account.sampled {
            let answered = sampled.answered(response, bytes);
            self.shared.samples().add(now, answered);
        }
        if let Some(quota) = account.quota {
            let mut quotas = lock(&self.shared.quotas);
            quotas.count_response(now, who, quota, bytes);
            if let Response::Entries(page) = response {
                // The request itself has paid for one key.
                quotas.count_requests(now, who, quota, page.entries.len().saturating_sub(1));
            }
        }
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
