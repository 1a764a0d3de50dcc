//! The token, the one-time link, and the sessions of browsers.
//!
//! A session is the second at which it ends, signed with the token. So it is valid at every gateway
//! that has the token, and a new token ends all sessions.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;

use views::bytes::hex;
use views::clock::{Stopwatch, wall};

/// Only hashes are kept and compared, so the time of a comparison tells nothing.
#[derive(Debug)]
pub(crate) struct Secrets {
    token: Hash,
    link: Mutex<Option<(Hash, Stopwatch)>>,
    signing_key: hmac::Key,
}

type Hash = Vec<u8>;

/// Returns 192 random bits as text.
pub fn new_secret() -> anyhow::Result<String> {
    let mut bytes = [0; 24];
    getrandom::fill(&mut bytes).context("the operating system could not provide random numbers")?;
    Ok(hex(&bytes))
}

impl Secrets {
    pub(crate) fn new(token: &str) -> Self {
        Self {
            token: hash(token),
            link: Mutex::default(),
            signing_key: hmac::Key::new(hmac::HMAC_SHA256, token.as_bytes()),
        }
    }

    pub(crate) fn is_token(&self, text: &str) -> bool {
        hash(text) == self.token
    }

    /// Returns the code of a new link, which replaces the last one.
    pub(crate) fn new_link(&self) -> anyhow::Result<String> {
        let code = new_secret()?;
        *lock(&self.link) = Some((hash(&code), Stopwatch::start()));
        Ok(code)
    }

    /// Returns whether this is the code of the link, which cannot be used again.
    pub(crate) fn use_link(&self, code: &str) -> bool {
        let used = lock(&self.link).take_if(|(known, _)| *known == hash(code));
        used.is_some_and(|(_, age)| age.elapsed() < LIFE)
    }

    /// Browsers share cookies between the ports of a host, so the name depends on the token.
    pub(crate) fn cookie_name(&self) -> String {
        format!("starling-{:.8}", self.sign("cookie name"))
    }

    pub(crate) fn new_session(&self) -> String {
        self.session_until((wall() + LIFE).as_secs())
    }

    pub(crate) fn is_session(&self, session: &str) -> bool {
        let end = session
            .split_once('.')
            .and_then(|(end, _)| end.parse().ok());
        end.is_some_and(|end| {
            wall().as_secs() < end && hash(session) == hash(&self.session_until(end))
        })
    }

    fn session_until(&self, end: u64) -> String {
        format!("{end}.{}", self.sign(&format!("session until {end}")))
    }

    fn sign(&self, text: &str) -> String {
        hex(hmac::sign(&self.signing_key, text.as_bytes()).as_ref())
    }
}

fn hash(text: &str) -> Hash {
    digest(&SHA256, text.as_bytes()).as_ref().to_vec()
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const LIFE: Duration = Duration::from_secs(12 * 3_600);

#[cfg(test)]
mod tests {
    use super::{Secrets, wall};

    #[test]
    fn a_session_needs_the_same_token_and_cannot_be_prolonged() {
        let session = Secrets::new("one").new_session();
        let same = Secrets::new("one");
        assert!(same.is_session(&session) && !Secrets::new("two").is_session(&session));
        assert!(!same.is_session(&format!("9{session}")));
        assert!(!same.is_session(&same.session_until(wall().as_secs())));
    }
}
