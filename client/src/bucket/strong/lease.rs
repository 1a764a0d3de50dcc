//! Leases: waiting for one, renewing it, and giving it up.
//!
//! The holder counts its time from **sending** a request, and the proposer from receiving it. So
//! the holder stops before another one starts, however long the messages take.

use std::future::IntoFuture;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::StrongCall;
use crate::bucket::{KeyTarget, OperationFuture};
use crate::clock::Clock;
use crate::error::Error;
use wire::{LeaseAction, OperationId, StrongAction, StrongResponse, lease_validity};

/// A request for a lease. Await it to wait until those who came earlier have had their turn.
/// Dropping the future gives up the place in the queue.
#[derive(Debug)]
#[must_use = "the lease is not acquired until this is awaited"]
pub struct LeaseRequest {
    target: KeyTarget,
    ttl: Duration,
    note: String,
}

/// A lease that this program holds. It is renewed in the background until it is released, dropped
/// or lost.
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
#[derive(Debug)]
#[must_use = "dropping a lease releases it"]
pub struct Lease {
    place: Place,
    fencing_token: u64,
    /// Until when it is held, by [`Clock::uptime`].
    valid_until: watch::Receiver<Duration>,
}

/// A place in the queue of a lease. It is given up when it is dropped.
#[derive(Debug)]
struct Place {
    contender: Contender,
    renewal: Option<AbortHandle>,
    is_released: bool,
}

/// One acquisition of a lease.
#[derive(Debug, Clone)]
struct Contender {
    target: KeyTarget,
    id: OperationId,
    ttl: Duration,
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

    /// Sets what [`holder`](super::StrongBucket::holder) shows to others, such as the address of a
    /// leader. At most 256 bytes.
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.note = note.into();
        self
    }

    /// Acquires the lease, or returns `None` if it is not this program's turn within `wait`. With
    /// zero it takes only a free lease, and does not join the queue.
    ///
    /// # Errors
    /// If a majority of the owners does not answer in time, or 128 clients wait already.
    pub async fn wait_at_most(self, wait: Duration) -> Result<Option<Lease>, Error> {
        let Self { target, ttl, note } = self;
        let (clock, id) = (target.client.clock(), target.client.next_operation());
        let (timeout, until) = (
            target.client.profile().default_timeout(),
            clock.uptime().saturating_add(wait),
        );
        let mut place = Place {
            contender: Contender { target, id, ttl },
            renewal: None,
            is_released: false,
        };
        loop {
            // The node answers as soon as the turn comes. Asking again only keeps the place.
            let sent = clock.uptime();
            let held_back = until.saturating_sub(sent).min(ttl / 3).min(LONGEST_WAIT);
            let acquire = LeaseAction::Acquire {
                ttl_ms: milliseconds(ttl),
                note: note.clone(),
                wait_ms: (!wait.is_zero()).then(|| milliseconds(held_back)),
            };
            match place
                .contender
                .ask(acquire)
                .timeout(timeout.saturating_add(held_back))
                .await?
            {
                // After a slow answer, too little would be left for a renewal.
                Some(_) if clock.uptime().saturating_sub(sent) > ttl / 2 => {}
                Some(token) => return Ok(Some(Lease::new(place, token, sent))),
                None if clock.uptime() < until => {}
                None => {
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
    fn new(mut place: Place, fencing_token: u64, sent: Duration) -> Self {
        let contender = place.contender.clone();
        let (extend, valid_until) = watch::channel(contender.valid_until(sent));
        let renewal = tokio::spawn(contender.keep_renewing(fencing_token, sent, extend));
        place.renewal = Some(renewal.abort_handle());
        Self {
            place,
            fencing_token,
            valid_until,
        }
    }

    /// A number that is greater than that of every earlier holder. A resource that refuses numbers
    /// below the greatest one that it has seen is safe from a holder that was paused.
    pub fn fencing_token(&self) -> u64 {
        self.fencing_token
    }

    /// Returns whether it is still held. Once this is false, it stays so.
    pub fn is_held(&self) -> bool {
        let valid_until = self.valid_until.borrow();
        self.place.contender.clock().uptime() < *valid_until
    }

    /// Waits until the lease is lost, which is before another client can acquire it.
    pub async fn lost(&self) {
        let clock = self.place.contender.clock();
        while self.is_held() {
            let left = self.valid_until.borrow().saturating_sub(clock.uptime());
            tokio::time::sleep(left.min(CHECK_EVERY)).await;
        }
    }

    /// Gives the lease to the next waiter. Dropping it does the same in the background, unless the
    /// program ends first.
    ///
    /// # Errors
    /// If a majority of the owners does not answer in time. The lease then expires.
    pub async fn release(mut self) -> Result<(), Error> {
        self.place.release().await
    }
}

impl Place {
    async fn release(&mut self) -> Result<(), Error> {
        self.renewal.iter().for_each(AbortHandle::abort);
        let released = self.contender.ask(LeaseAction::Release).await;
        self.is_released = true;
        released.map(drop)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.renewal.iter().for_each(AbortHandle::abort);
        if !self.is_released
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(self.contender.ask(LeaseAction::Release).into_future());
        }
    }
}

impl Contender {
    fn clock(&self) -> Clock {
        self.target.client.clock()
    }

    fn valid_until(&self, sent: Duration) -> Duration {
        sent.saturating_add(lease_validity(self.ttl))
    }

    /// Returns a request whose result is the fencing token, if this contender holds the lease.
    fn ask(&self, action: LeaseAction) -> StrongCall<Option<u64>> {
        let finish = |_: &KeyTarget, response| match response {
            StrongResponse::Lease { holder, is_own } => {
                Some(Ok(holder.filter(|_| is_own).map(|it| it.fencing_token)))
            }
            _ => None,
        };
        StrongCall::new(self.target.clone(), Ok(StrongAction::Lease(action)), finish)
            .with_id(self.id)
    }

    async fn keep_renewing(
        self,
        token: u64,
        mut sent: Duration,
        valid_until: watch::Sender<Duration>,
    ) {
        let (clock, mut pause) = (self.clock(), self.ttl / 3);
        let timeout = pause.min(self.target.client.profile().default_timeout());
        while clock.uptime() < *valid_until.borrow() {
            tokio::time::sleep(sent.saturating_add(pause).saturating_sub(clock.uptime())).await;
            sent = clock.uptime();
            pause = match self.ask(LeaseAction::Renew).timeout(timeout).await {
                Ok(Some(renewed)) if renewed == token => {
                    // A lease that has looked lost must not come back.
                    valid_until.send_modify(|until| {
                        if clock.uptime() < *until {
                            *until = self.valid_until(sent);
                        }
                    });
                    self.ttl / 3
                }
                Err(error) if error.is_retryable() => CHECK_EVERY,
                Ok(_) | Err(_) => return valid_until.send_modify(|until| *until = Duration::ZERO),
            };
        }
    }
}

fn milliseconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

const DEFAULT_TTL: Duration = Duration::from_secs(15);
/// The longest that a node holds back the answer to a waiter.
const LONGEST_WAIT: Duration = Duration::from_secs(3);
/// How often a holder looks at the clock: timers stand still while the machine is suspended.
const CHECK_EVERY: Duration = Duration::from_millis(100);
