//! Leases. The caller renews and releases one by its handle, at any gateway. A gateway that renewed
//! by itself would keep the lease of a caller that has died.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::KeyPath;
use super::schema::Valid;
use crate::forms::{Encoding, parse_duration};
use crate::problem::Problem;
use crate::state::Shared;
use starling::wire::lease_validity;
use starling::{Key, OperationId};
use views::bytes::hex;
use views::clock::Stopwatch;
use views::text::milliseconds;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct LeaseOptions {
    /// The sort key of the lease's name.
    sort: Option<String>,
    encoding: Option<Encoding>,
}

/// A request for a lease.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LeaseRequest {
    /// For how long it lasts without a renewal: `1s` to `1h`, and `15s` by default.
    ttl: Option<String>,
    /// How long to wait in its queue, at most `30s`. By default only a free lease is acquired.
    wait: Option<String>,
    /// A note about the holder, which other clients can see; at most 256 bytes.
    note: Option<String>,
}

/// A lease that the caller holds.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Lease {
    /// Renews and releases it.
    handle: String,
    /// A number of 64 bits that is greater than that of every earlier holder.
    fencing_token: String,
    /// For how long it is held, counted from when the caller **sent** this request. It includes the
    /// wait, so it can exceed `ttl`.
    valid_for_ms: u64,
}

/// Names a lease that was acquired.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LeaseHandle {
    handle: String,
}

/// The holder of a lease.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Holder {
    fencing_token: String,
    /// What it has said about itself.
    note: String,
    /// How many others wait for the lease.
    waiters: u32,
}

/// What a handle stands for. As text: `ID.FENCING_TOKEN.TTL_MS.CHECKSUM`.
#[derive(Debug, Clone, Copy)]
struct Acquisition {
    id: OperationId,
    fencing_token: u64,
    ttl: Duration,
}

/// Returns who holds a lease.
///
/// 404 if it is free.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/leases/{key}",
    params(KeyPath, LeaseOptions),
    responses((status = 200, description = "The holder.", body = Holder)),
)]
pub(super) async fn get_holder(
    State(gateway): Shared,
    Path(path): Path<KeyPath>,
    Query(options): Query<LeaseOptions>,
) -> Result<Json<Holder>, Problem> {
    let holder = gateway
        .client
        .strong(&path.bucket)
        .holder(options.name(&path)?)
        .await?;
    let holder = holder.ok_or_else(|| {
        Problem::new(StatusCode::NOT_FOUND, "not_found", "nobody holds the lease")
    })?;
    Ok(Json(Holder {
        fencing_token: holder.fencing_token.to_string(),
        note: holder.note,
        waiters: holder.waiters,
    }))
}

/// Acquires a lease of a strong bucket.
///
/// 409 if another caller still holds it after `wait`. The caller keeps its place in the queue only
/// during this request. If the response is lost, the lease stays taken for its `ttl`.
#[utoipa::path(
    post,
    path = "/v1/buckets/{bucket}/leases/{key}",
    params(KeyPath, LeaseOptions),
    request_body = LeaseRequest,
    responses((status = 200, description = "The caller holds it.", body = Lease)),
)]
pub(super) async fn acquire_lease(
    State(gateway): Shared,
    Path(path): Path<KeyPath>,
    Query(options): Query<LeaseOptions>,
    headers: HeaderMap,
    Valid(wanted): Valid<LeaseRequest>,
) -> Result<Json<Lease>, Problem> {
    let arrived = Stopwatch::start();
    if headers.contains_key("idempotency-key") {
        return Err(Problem::bad_request(
            "each request for a lease counts as a new caller: leave out Idempotency-Key",
        ));
    }
    let ttl = wanted
        .ttl
        .as_deref()
        .map_or(Ok(DEFAULT_TTL), parse_duration)?;
    let wait = wanted
        .wait
        .as_deref()
        .map_or(Ok(Duration::ZERO), parse_duration)?;
    if wait > LONGEST_WAIT {
        return Err(Problem::bad_request(
            "wait is at most 30s, because proxies end longer requests: ask again after 409",
        ));
    }
    // Waiters must leave connections for the holders' renewals.
    let place = (!wait.is_zero())
        .then(|| gateway.waiters.try_acquire())
        .transpose();
    let _place = place.ok().ok_or_else(|| {
        Problem::new(
            StatusCode::TOO_MANY_REQUESTS,
            "overloaded",
            TOO_MANY_WAITERS,
        )
    })?;
    let request = gateway
        .client
        .strong(&path.bucket)
        .lease(options.name(&path)?);
    let request = request.ttl(ttl).note(wanted.note.unwrap_or_default());
    let held = tokio::select! {
        held = request.detached(wait) => held?,
        () = gateway.stopping(), if !wait.is_zero() => {
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", STOPPING));
        }
    };
    let held = held.ok_or_else(|| Problem::new(StatusCode::CONFLICT, "lease_held", HELD))?;
    let acquisition = Acquisition {
        id: held.id,
        fencing_token: held.fencing_token,
        ttl,
    };
    // The caller has sent its request before it arrived here, so its count ends earlier than ours.
    Ok(Json(
        acquisition.lease(lease_validity(arrived.elapsed()) + held.time_left),
    ))
}

/// Renews a lease.
///
/// 409 if it is lost.
#[utoipa::path(
    post,
    path = "/v1/buckets/{bucket}/leases/{key}/renew",
    params(KeyPath, LeaseOptions),
    request_body = LeaseHandle,
    responses((status = 200, description = "The caller still holds it.", body = Lease)),
)]
pub(super) async fn renew_lease(
    State(gateway): Shared,
    Path(path): Path<KeyPath>,
    Query(options): Query<LeaseOptions>,
    Valid(handle): Valid<LeaseHandle>,
) -> Result<Json<Lease>, Problem> {
    let acquisition = Acquisition::of(&handle)?;
    let token = gateway
        .client
        .strong(&path.bucket)
        .renew_lease(options.name(&path)?, acquisition.id)
        .await?;
    if token != Some(acquisition.fencing_token) {
        return Err(Problem::new(StatusCode::CONFLICT, "lease_lost", LOST));
    }
    Ok(Json(acquisition.lease(lease_validity(acquisition.ttl))))
}

/// Gives a lease to the next waiter.
///
/// The request is safe to repeat.
#[utoipa::path(
    post,
    path = "/v1/buckets/{bucket}/leases/{key}/release",
    params(KeyPath, LeaseOptions),
    request_body = LeaseHandle,
    responses((status = 204, description = "The handle does not hold it any more.")),
)]
pub(super) async fn release_lease(
    State(gateway): Shared,
    Path(path): Path<KeyPath>,
    Query(options): Query<LeaseOptions>,
    Valid(handle): Valid<LeaseHandle>,
) -> Result<StatusCode, Problem> {
    let id = Acquisition::of(&handle)?.id;
    gateway
        .client
        .strong(&path.bucket)
        .release_lease(options.name(&path)?, id)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

impl LeaseOptions {
    fn name(&self, path: &KeyPath) -> Result<Key, Problem> {
        self.encoding
            .unwrap_or_default()
            .key(&path.key, self.sort.as_deref())
    }
}

impl Acquisition {
    fn of(handle: &LeaseHandle) -> Result<Self, Problem> {
        let parse = || {
            // A damaged handle could name another holder, or promise more time than there is.
            let (text, _) = handle
                .handle
                .rsplit_once('.')
                .filter(|(text, sum)| checksum(text) == *sum)?;
            let (id, rest) = text.split_once('.')?;
            let (fencing_token, ttl_ms) = rest.split_once('.')?;
            Some(Self {
                id: id.parse().ok()?,
                fencing_token: fencing_token.parse().ok()?,
                ttl: Duration::from_millis(ttl_ms.parse().ok()?),
            })
        };
        parse().ok_or_else(|| {
            Problem::bad_request("the handle is damaged: send it as it came with the lease")
        })
    }

    fn lease(self, valid_for: Duration) -> Lease {
        let text = format!(
            "{}.{}.{}",
            self.id,
            self.fencing_token,
            self.ttl.as_millis()
        );
        Lease {
            handle: format!("{text}.{}", checksum(&text)),
            fencing_token: self.fencing_token.to_string(),
            valid_for_ms: milliseconds(valid_for),
        }
    }
}

fn checksum(text: &str) -> String {
    format!("{:.8}", hex(digest(&SHA256, text.as_bytes()).as_ref()))
}

/// The client library's default. A shorter lease needs more frequent renewals; a longer one blocks
/// the next holder for longer after a crash.
const DEFAULT_TTL: Duration = Duration::from_secs(15);
/// Proxies end longer requests, so a caller that wants to wait longer must ask again.
const LONGEST_WAIT: Duration = Duration::from_secs(30);
const HELD: &str =
    "another caller holds the lease, or is next in its queue: ask again, with `wait`";
const LOST: &str = "this handle does not hold this lease: it has expired or was released, and \
                    another caller may have it. Stop the work that it protects";
const STOPPING: &str = "the gateway is stopping; the lease was not acquired: ask another gateway";
const TOO_MANY_WAITERS: &str = "128 requests wait for leases at this gateway: use another gateway";
