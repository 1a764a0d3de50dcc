//! Staggered attempts: several are started one after the other, and the first success wins.
//!
//! A node that is down does not answer, so waiting for it would use up the timeout. Instead the
//! next one is asked after [`HEAD_START`] ("happy eyeballs", RFC 8305).

use std::future::Future;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

/// How long an attempt runs before the next one starts too.
pub const HEAD_START: Duration = Duration::from_millis(250);

/// Starts `attempts` in order until one of them succeeds, each [`HEAD_START`] after the one before,
/// or at once if that has failed. Cancels the others.
///
/// # Errors
/// The errors of all attempts, if none succeeds.
pub async fn first_success<T, E, F>(attempts: impl IntoIterator<Item = F>) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>>,
{
    first_success_after(HEAD_START, attempts).await
}

/// Works like [`first_success`], with another head start.
///
/// # Errors
/// The errors of all attempts, if none succeeds.
pub async fn first_success_after<T, E, F>(
    head_start: Duration,
    attempts: impl IntoIterator<Item = F>,
) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>>,
{
    let mut attempts = attempts.into_iter().fuse();
    let mut running = FuturesUnordered::new();
    let mut errors = Vec::new();
    loop {
        let next = attempts.next();
        let may_be_more = next.is_some();
        running.extend(next);
        let ended = if may_be_more {
            tokio::time::timeout(head_start, running.next()).await
        } else {
            Ok(running.next().await)
        };
        match ended {
            // The head start is over.
            Err(_) => {}
            Ok(Some(Ok(success))) => return Ok(success),
            Ok(Some(Err(error))) => errors.push(error),
            Ok(None) => return Err(errors),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{Ready, pending};
    use std::time::Duration;

    use super::first_success_after;

    #[derive(Clone, Copy)]
    enum Behaviour {
        NeverAnswers,
        Fails,
        Succeeds,
    }

    async fn attempt(behaviour: Behaviour) -> Result<(), &'static str> {
        match behaviour {
            Behaviour::NeverAnswers => pending().await,
            Behaviour::Succeeds => Ok(()),
            Behaviour::Fails => Err("no answer"),
        }
    }

    #[tokio::test]
    async fn an_attempt_without_an_answer_delays_the_next_by_its_head_start() {
        let attempts = [Behaviour::NeverAnswers, Behaviour::Succeeds].map(attempt);
        assert!(first_success_after(Duration::ZERO, attempts).await.is_ok());
    }

    #[tokio::test]
    async fn a_failure_starts_the_next_attempt_at_once() {
        let attempts = [Behaviour::Fails, Behaviour::Succeeds].map(attempt);
        assert!(first_success_after(Duration::MAX, attempts).await.is_ok());
    }

    #[tokio::test]
    async fn all_errors_are_returned_if_no_attempt_succeeds() {
        let attempts = [Behaviour::Fails, Behaviour::Fails].map(attempt);
        let errors = first_success_after(Duration::ZERO, attempts).await;
        assert_eq!(errors.map_err(|errors| errors.len()), Err(2));
        let none: [Ready<Result<(), ()>>; 0] = [];
        let errors = first_success_after(Duration::ZERO, none).await;
        assert_eq!(errors, Err(Vec::new()));
    }
}
