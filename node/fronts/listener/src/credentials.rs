//! Who may log in, and what happens to those who may not.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use tokio::sync::watch;

use crate::Throttle;
use crate::users::{self, DEFAULT_USER, Passwords, User};
use views::bytes::hex;

/// The users of a server. Clones share them.
#[derive(Debug, Clone)]
pub struct Credentials(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    file: Option<PathBuf>,
    known: watch::Sender<Known>,
    failures: Throttle,
}

/// By the hashes of passwords. Only those are compared, so the time of a search tells nothing.
type Known = BTreeMap<Hash, (Arc<User>, hmac::Key)>;
type Hash = Vec<u8>;

/// A password that a client has shown. It lasts as long as the file has that password.
#[derive(Debug, Clone)]
pub struct Login {
    hash: Hash,
    signing_key: hmac::Key,
    known: watch::Receiver<Known>,
}

/// Creates those of one token that may do everything.
impl From<&str> for Credentials {
    fn from(token: &str) -> Self {
        Self::new(
            None,
            [(token.to_owned(), Arc::new(User::unrestricted()))].into(),
        )
    }
}

impl Credentials {
    /// Reads a file with a token or with users.
    pub fn read(file: &Path) -> anyhow::Result<Self> {
        let passwords = read_file(file).context("nothing was started")?;
        Ok(Self::new(Some(file.to_owned()), passwords))
    }

    /// Reads the file again. Returns whether it has changed.
    pub fn reload(&self) -> anyhow::Result<bool> {
        let Some(file) = &self.0.file else {
            return Ok(false);
        };
        let new = hashed(read_file(file).context("the previous passwords stay in use")?);
        let users = |all: &Known| {
            Vec::from_iter(
                all.iter()
                    .map(|(hash, it)| (hash.clone(), Arc::clone(&it.0))),
            )
        };
        let has_changed = users(&new) != users(&self.0.known.borrow());
        if has_changed {
            self.0.known.send_replace(new);
        }
        Ok(has_changed)
    }

    /// Checks a password, and the name if a client gives one. It logs a failure, which the caller
    /// must answer only after [`WRONG_PASSWORD_PAUSE`].
    pub fn log_in(&self, name: Option<&[u8]>, password: &[u8], from: SocketAddr) -> Option<Login> {
        let name = name.filter(|name| !name.is_empty() && *name != DEFAULT_USER.as_bytes());
        let has_name = |user: &User| name.is_none_or(|name| name == user.name().as_bytes());
        let login = self.login_of(&hash(password));
        let login = login.filter(|login| login.user().is_some_and(|user| has_name(&user)));
        if login.is_none() {
            // Anything else could be a password in the wrong place.
            let known = self.0.known.borrow();
            let named = known.values().map(|it| &it.0).find(|user| has_name(user));
            let who = match (name, named) {
                (None, _) => "a client without a name".to_owned(),
                (Some(_), None) => "an unknown user".to_owned(),
                (Some(_), Some(user)) => format!("user {}", user.name()),
            };
            if let Some(more) = self.0.failures.admit(format!("{} {who}", from.ip())) {
                tracing::warn!("a login has failed: {who} at {from}{more}");
            }
        }
        login
    }

    /// Returns a login for each password.
    pub fn logins(&self) -> Vec<Login> {
        let hashes = Vec::from_iter(self.0.known.borrow().keys().cloned());
        hashes.iter().filter_map(|it| self.login_of(it)).collect()
    }

    fn new(file: Option<PathBuf>, passwords: Passwords) -> Self {
        Self(Arc::new(Shared {
            file,
            known: watch::Sender::new(hashed(passwords)),
            failures: Throttle::new(Duration::from_secs(10)),
        }))
    }

    fn login_of(&self, hash: &Hash) -> Option<Login> {
        let known = self.0.known.subscribe();
        let signing_key = known.borrow().get(hash)?.1.clone();
        Some(Login {
            hash: hash.clone(),
            signing_key,
            known,
        })
    }
}

impl Login {
    /// Returns its user with today's rights. `None` if the password was removed.
    pub fn user(&self) -> Option<Arc<User>> {
        Some(Arc::clone(&self.known.borrow().get(&self.hash)?.0))
    }

    /// Completes when its password is removed, or its user no longer meets a condition.
    pub async fn lapses(&mut self, holds: impl Fn(&User) -> bool) {
        let has_lapsed = |known: &Known| !known.get(&self.hash).is_some_and(|it| holds(&it.0));
        self.known.wait_for(has_lapsed).await.ok();
    }

    /// Signs a text with the password, as every server with this password would.
    pub fn sign(&self, text: &str) -> String {
        hex(hmac::sign(&self.signing_key, text.as_bytes()).as_ref())
    }
}

fn read_file(file: &Path) -> anyhow::Result<Passwords> {
    let read = || {
        let mut bytes = Vec::new();
        File::open(file)?
            .take(MAX_FILE + 1)
            .read_to_end(&mut bytes)?;
        ensure!(bytes.len() as u64 <= MAX_FILE, "it has more than 64 KiB");
        users::parse(&views::text::of_file(&bytes).context("it is neither UTF-8 nor UTF-16")?)
    };
    read().with_context(|| format!("{} cannot be used", file.display()))
}

fn hashed(passwords: Passwords) -> Known {
    let entry = |(password, user): (String, _)| {
        let signing_key = hmac::Key::new(hmac::HMAC_SHA256, password.as_bytes());
        (hash(password.as_bytes()), (user, signing_key))
    };
    passwords.into_iter().map(entry).collect()
}

fn hash(password: &[u8]) -> Hash {
    digest(&SHA256, password).as_ref().to_vec()
}

/// How long a wrong password holds up its connection. A right one is never delayed, so nobody can
/// lock a user out.
pub const WRONG_PASSWORD_PAUSE: Duration = Duration::from_secs(1);
const MAX_FILE: u64 = 64 << 10;

#[cfg(test)]
mod tests {
    use super::Credentials;
    use crate::Access;

    #[test]
    fn no_prefix_of_a_file_grants_more_than_the_whole_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("users");
        let user = "[checkout-service-a]\r\npasswords=['0123456789secret']\r\naccess='read'\r\n\
            databases=[10]";
        for text in [
            format!("\u{feff}{user}"),
            format!("\u{feff}####################\n{user}"),
        ] {
            for bytes in [
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                text.as_bytes()[3..].to_vec(),
                text.into_bytes(),
            ] {
                std::fs::write(&file, &bytes).unwrap();
                let running = Credentials::read(&file).unwrap();
                for length in 0..bytes.len() {
                    std::fs::write(&file, &bytes[..length]).unwrap();
                    assert!(
                        Credentials::read(&file).is_err() && running.reload().is_err(),
                        "{length}"
                    );
                }
                let user = running.logins()[0].user().unwrap();
                assert!(
                    user.has_database(10, Access::Read) && !user.has_database(10, Access::Write)
                );
            }
        }
    }
}
