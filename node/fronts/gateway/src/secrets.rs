//! The one-time link, and the sessions of browsers.
//!
//! A session is the second at which it ends, signed with a password. So it is valid at every
//! gateway that has the password, and ends when that is removed.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use aws_lc_rs::digest::{SHA256, digest};

use listener::Login;
use starling::Client;
use views::bytes::hex;
use views::clock::{Stopwatch, wall};

/// Only hashes are kept and compared, so the time of a comparison tells nothing.
#[derive(Debug, Default)]
pub(crate) struct Link(Mutex<Option<(Hash, Stopwatch)>>);

type Hash = Vec<u8>;

/// Returns 192 random bits as text.
pub fn new_secret() -> anyhow::Result<String> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes).context("the operating system could not provide random numbers")?;
    Ok(hex(&bytes))
}

impl Link {
    /// Returns a new code, which replaces the last one.
    pub(crate) fn renew(&self) -> anyhow::Result<String> {
        let code = new_secret()?;
        *lock(&self.0) = Some((hash(&code), Stopwatch::start()));
        Ok(code)
    }

    /// Returns whether `code` is the link's current code. A code can be redeemed only once.
    pub(crate) fn redeem(&self, code: &str) -> bool {
        let used = lock(&self.0).take_if(|(known, _)| *known == hash(code));
        used.is_some_and(|(_, age)| age.elapsed() < LIFE)
    }
}

/// Returns the name of the one cookie of a browser, so that a sign-in replaces the previous one.
/// Browsers share cookies between the ports of a host, which may lead to different clusters.
pub(crate) fn cookie_name(client: &Client) -> String {
    format!("starling-{:.8}", client.topology().cluster().to_string())
}

pub(crate) fn new_session(login: &Login) -> String {
    session_until(login, (wall() + LIFE).as_secs())
}

pub(crate) fn is_session(login: &Login, session: &str) -> bool {
    let end = session
        .split_once('.')
        .and_then(|(end, _)| end.parse().ok());
    end.is_some_and(|end| {
        wall().as_secs() < end && hash(session) == hash(&session_until(login, end))
    })
}

fn session_until(login: &Login, end: u64) -> String {
    format!("{end}.{}", login.sign(&format!("session until {end}")))
}

fn hash(text: &str) -> Hash {
    digest(&SHA256, text.as_bytes()).as_ref().to_vec()
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The lifetime of a login link and of a session: a working day without a new login, while a leaked
/// link or cookie soon becomes useless.
const LIFE: Duration = Duration::from_secs(12 * 3_600);

#[cfg(test)]
mod tests {
    use super::{is_session, new_session, session_until, wall};
    use listener::Credentials;

    #[test]
    fn a_session_needs_the_same_token_and_cannot_be_prolonged() {
        let login = |token| Credentials::from(token).logins().remove(0);
        let (session, same) = (new_session(&login("one")), login("one"));
        assert!(is_session(&same, &session) && !is_session(&login("two"), &session));
        assert!(!is_session(&same, &format!("9{session}")));
        assert!(!is_session(&same, &session_until(&same, wall().as_secs())));
    }
}
