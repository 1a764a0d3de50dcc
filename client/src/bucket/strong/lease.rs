//! Acquires, renews and releases leases. [`LeaseWaiter`] and [`LeaseTenure`] decide, and this
//! module sends their requests.

use std::future::IntoFuture;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::AbortHandle;

use super::StrongCall;
use crate::clock::Clock;
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};
use crate::lock::lock;
use wire::{
    LeaseAction, LeaseTenure, LeaseTurn, LeaseWaiter, OperationId, StrongAction, StrongResponse,
};

/// A request for a lease. Await it to wait until those who came earlier have had their turn.
/// Dropping the future gives up the place in the queue.
///
/// Up to 127 clients can wait, and a dead waiter loses its place after 8 seconds. A client that
/// does not wait, or whose wait is over, gets a lease that nobody holds even if others are in the
/// queue. Waiting fails after 15 seconds without a majority of the owners. Without a majority, that
/// limit and [`wait_at_most`](Self::wait_at_most) can overrun by up to two request timeouts.
#[derive(Debug)]
#[must_use = "the lease is not acquired until this is awaited"]
pub struct LeaseRequest {
    target: KeyTarget,
    ttl: Duration,
    note: String,
}

/// A lease that this program holds. A background task renews the lease until it is released,
/// dropped or lost.
///
/// ```no_run
/// # async fn report(_token: u64) {}
/// # async fn run(jobs: starling::StrongBucket) -> Result<(), starling::Error> {
/// let lease = jobs.lease("report").await?;
/// tokio::select! {
///     () = report(lease.fencing_token()) => lease.release().await?,
///     () = lease.lost() => println!("another worker may have it now"),
/// }
/// # Ok(())
/// # }
/// ```
///
/// A program can be paused between looking at its lease and acting on it. So the resource that the
/// lease protects has to check the [fencing token](Lease::fencing_token).
///
/// - Leases do not depend on wall clocks. They assume only that the client's monotonic clock runs
///   at most 2 % slower than the clocks of the nodes.
/// - A holder loses its lease if it cannot reach a majority of the owners for two thirds of the
///   time to live.
/// - The lease of a dead holder ends within twice its time to live, provided that a majority of the
///   owners runs that long without a restart.
#[derive(Debug)]
#[must_use = "dropping a lease releases it"]
pub struct Lease {
    place: Place,
    /// Measured by [`Clock::uptime`]. The clock is read under this lock, so that a renewal cannot
    /// revive a lease that was reported as lost.
    tenure: Arc<Mutex<LeaseTenure>>,
}

/// A lease that was acquired, and that nothing renews by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct DetachedLease {
    /// Names this acquisition.
    pub id: OperationId,
    /// As [`Lease::fencing_token`].
    pub fencing_token: u64,
    /// For how much longer it is held without a renewal.
    pub time_left: Duration,
}

/// A place in the queue of a lease. It is given up when it is dropped.
#[derive(Debug)]
struct Place {
    contender: Contender,
    renewal: Option<AbortHandle>,
    needs_no_release: bool,
}

/// One acquisition of a lease.
#[derive(Debug, Clone)]
struct Contender {
    target: KeyTarget,
    id: OperationId,
}

impl LeaseRequest {
    pub(super) fn new(target: KeyTarget) -> Self {
        Self {
            target,
            ttl: DEFAULT_TTL,
            note: String::new(),
        }
    }

    /// Sets for how long the lease outlives a holder that has died: 1 second to 1 hour, 15 seconds
    /// by default. It is renewed after a third of that.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets a note that other clients see through [`holder`](super::StrongBucket::holder), such as
    /// the leader's address. At most 256 bytes.
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.note = note.into();
        self
    }

    /// Acquires the lease, or returns `None` if it is not this program's turn within `wait`. With
    /// zero it takes only a free lease, and does not join the queue.
    ///
    /// # Errors
    /// If no majority of the owners answers for 15 seconds or until the wait is over, or if 128
    /// clients wait already.
    pub async fn wait_at_most(self, wait: Duration) -> Result<Option<Lease>, Error> {
        let id = self.target.client.next_operation();
        let held = self.wait_for_turn(id, wait).await?;
        Ok(held.map(|(place, tenure)| Lease::new(place, tenure)))
    }

    /// Like [`wait_at_most`](Self::wait_at_most), but nothing renews or releases the lease. It is
    /// for a program that acquires leases for others, which then use
    /// [`renew_lease`](super::StrongBucket::renew_lease) and
    /// [`release_lease`](super::StrongBucket::release_lease) at any client.
    ///
    /// # Errors
    /// As for `wait_at_most`.
    pub async fn detached(self, wait: Duration) -> Result<Option<DetachedLease>, Error> {
        let clock = self.target.client.clock();
        let id = self.target.client.next_operation();
        let held = self.wait_for_turn(id, wait).await?;
        Ok(held.map(|(mut place, tenure)| {
            place.needs_no_release = true;
            DetachedLease {
                id,
                fencing_token: tenure.fencing_token(),
                time_left: tenure.time_left(clock.uptime()).unwrap_or_default(),
            }
        }))
    }

    async fn wait_for_turn(
        self,
        id: OperationId,
        wait: Duration,
    ) -> Result<Option<(Place, LeaseTenure)>, Error> {
        let Self { target, ttl, note } = self;
        let clock = target.client.clock();
        let timeout = target.client.profile().default_timeout();
        let mut waiter = LeaseWaiter::new(clock.uptime(), ttl, note, wait);
        let mut place = Place {
            contender: Contender { target, id },
            renewal: None,
            needs_no_release: false,
        };
        loop {
            let acquire = waiter.request(clock.uptime());
            let timeout = timeout.saturating_add(acquire.wait());
            let token = match place.contender.ask(acquire).timeout(timeout).await {
                Ok(token) => token,
                Err(error) => {
                    let pause = waiter.handle_failure(clock.uptime());
                    tokio::time::sleep(pause.filter(|_| error.is_retryable()).ok_or(error)?).await;
                    continue;
                }
            };
            match waiter.handle_answer(clock.uptime(), token) {
                LeaseTurn::Held(tenure) => return Ok(Some((place, tenure))),
                LeaseTurn::Waiting => {}
                LeaseTurn::GivenUp => {
                    // If this fails, the place expires.
                    place.release().await.unwrap_or_default();
                    return Ok(None);
                }
            }
        }
    }
}

impl IntoFuture for LeaseRequest {
    type Output = Result<Lease, Error>;
    type IntoFuture = OperationFuture<Lease>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            match self.wait_at_most(Duration::MAX).await? {
                Some(lease) => Ok(lease),
                None => std::future::pending().await,
            }
        })
    }
}

impl Lease {
    fn new(mut place: Place, tenure: LeaseTenure) -> Self {
        let tenure = Arc::new(Mutex::new(tenure));
        let renewal = place
            .contender
            .target
            .client
            .runtime()
            .spawn(place.contender.clone().keep_renewing(Arc::clone(&tenure)));
        place.renewal = Some(renewal.abort_handle());
        Self { place, tenure }
    }

    /// A number that is greater than that of every earlier holder. A resource that refuses numbers
    /// below the greatest one that it has seen is safe from a holder that was paused.
    pub fn fencing_token(&self) -> u64 {
        lock(&self.tenure).fencing_token()
    }

    /// Returns whether the lease is still held. A lost lease never returns.
    pub fn is_held(&self) -> bool {
        self.time_left().is_some()
    }

    /// Waits until the lease is lost, which is before another client can acquire it.
    pub async fn lost(&self) {
        while let Some(left) = self.time_left() {
            tokio::time::sleep(left.min(CHECK_EVERY)).await;
        }
    }

    /// Gives the lease to the next waiter. Dropping the lease does so in the background, and
    /// [`Client::close`](crate::Client::close) waits for that.
    ///
    /// # Errors
    /// If a majority of the owners does not answer in time. The lease then expires.
    pub async fn release(mut self) -> Result<(), Error> {
        self.place.release().await
    }

    fn time_left(&self) -> Option<Duration> {
        lock(&self.tenure).time_left(self.place.contender.clock().uptime())
    }
}

impl Place {
    async fn release(&mut self) -> Result<(), Error> {
        self.renewal.iter().for_each(AbortHandle::abort);
        let released = self.contender.ask(LeaseAction::Release).await;
        self.needs_no_release = true;
        released.map(drop)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.renewal.iter().for_each(AbortHandle::abort);
        if !self.needs_no_release {
            self.contender
                .target
                .client
                .spawn_cleanup(self.contender.ask(LeaseAction::Release).into_future());
        }
    }
}

impl Contender {
    fn clock(&self) -> Clock {
        self.target.client.clock()
    }

    fn ask(&self, action: LeaseAction) -> StrongCall<Option<u64>> {
        ask(self.target.clone(), self.id, action)
    }

    async fn keep_renewing(self, tenure: Arc<Mutex<LeaseTenure>>) {
        let clock = self.clock();
        let longest = self.target.client.profile().default_timeout();
        let next_renewal = || lock(&tenure).next_renewal(clock.uptime());
        while let Some(pause) = next_renewal() {
            tokio::time::sleep(pause).await;
            let timeout = lock(&tenure).begin_renewal(clock.uptime()).min(longest);
            match self.ask(LeaseAction::Renew).timeout(timeout).await {
                Ok(token) => lock(&tenure).handle_answer(clock.uptime(), token),
                Err(error) => lock(&tenure).handle_failure(error.is_retryable()),
            }
        }
    }
}

/// Returns a request whose result is the fencing token, if this acquisition holds the lease.
pub(super) fn ask(
    target: KeyTarget,
    id: OperationId,
    action: LeaseAction,
) -> StrongCall<Option<u64>> {
    let finish = |_: &KeyTarget, response| match response {
        StrongResponse::Lease { .. } => Some(Ok(response.own_token())),
        _ => None,
    };
    StrongCall::new(target, Ok(StrongAction::Lease(action)), finish).with_id(id)
}

/// The holder renews after a third of this time, which leaves ten seconds for retries. A shorter
/// lease is lost in brief outages; a longer one blocks the next holder for longer after a crash.
const DEFAULT_TTL: Duration = Duration::from_secs(15);
/// How often a holder looks at the clock: timers stand still while the machine is suspended.
const CHECK_EVERY: Duration = Duration::from_millis(100);
