//! The token, the one-time link, and the sessions of browsers.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use aws_lc_rs::digest::{SHA256, digest};

use views::bytes::hex;
use views::clock::Stopwatch;

/// Only hashes are kept and compared, so the time of a comparison tells nothing.
#[derive(Debug)]
pub(crate) struct Secrets {
    token: Hash,
    link: Mutex<Option<(Hash, Stopwatch)>>,
    /// The oldest one first.
    sessions: Mutex<VecDeque<(Hash, Stopwatch)>>,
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
            sessions: Mutex::default(),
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

    pub(crate) fn new_session(&self) -> anyhow::Result<String> {
        let id = new_secret()?;
        let mut sessions = lock(&self.sessions);
        if sessions.len() >= MAX_SESSIONS {
            sessions.pop_front();
        }
        sessions.push_back((hash(&id), Stopwatch::start()));
        Ok(id)
    }

    pub(crate) fn is_session(&self, id: &str) -> bool {
        let id = hash(id);
        lock(&self.sessions)
            .iter()
            .any(|(known, age)| *known == id && age.elapsed() < LIFE)
    }
}

fn hash(text: &str) -> Hash {
    digest(&SHA256, text.as_bytes()).as_ref().to_vec()
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const LIFE: Duration = Duration::from_secs(12 * 3_600);
const MAX_SESSIONS: usize = 256;
