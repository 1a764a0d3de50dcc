//! The file of `--token-file`: one token that may do everything, or a table for each user.
//!
//! ```toml
//! [shop]
//! passwords = ["the-current-password", "the-previous-password"]
//! access = "write"
//! databases = [0, 1]
//! buckets = ["shop-*"]
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{anyhow, bail, ensure};
use serde::Deserialize;

/// What may be done with keys. Each level includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Access {
    /// Read them, and list their names.
    Read,
    /// Change and delete them, and create their buckets.
    Write,
    /// Delete all at once.
    Flush,
}

/// An application or a person.
#[derive(Debug, PartialEq, Eq)]
pub struct User {
    name: String,
    access: Access,
    databases: BTreeSet<u8>,
    /// Names, or prefixes with a `*` behind them.
    buckets: Vec<String>,
    sees_dashboard: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    passwords: Vec<String>,
    access: Option<Access>,
    #[serde(default)]
    databases: BTreeSet<u8>,
    #[serde(default)]
    buckets: Vec<String>,
    #[serde(default)]
    dashboard: bool,
}

/// The user of each password.
pub(crate) type Passwords = BTreeMap<String, Arc<User>>;

impl User {
    /// Returns the user of a single token.
    pub(crate) fn unrestricted() -> Self {
        Self {
            name: DEFAULT_USER.to_owned(),
            access: Access::Flush,
            databases: (0..DATABASES).collect(),
            buckets: vec!["*".to_owned()],
            sees_dashboard: true,
        }
    }

    /// Returns its name, which is safe in a log.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether it has this access to a database of the front.
    pub fn has_database(&self, number: u8, access: Access) -> bool {
        access <= self.access && self.databases.contains(&number)
    }

    /// Returns whether it has this access to a bucket at the gateway.
    pub fn has_bucket(&self, name: &str, access: Access) -> bool {
        let covers = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        };
        access <= self.access && self.buckets.iter().any(covers)
    }

    /// Returns whether it may see the dashboard and the status of the cluster.
    pub fn sees_dashboard(&self) -> bool {
        self.sees_dashboard
    }
}

/// No error quotes the file, because it may end up in a log.
pub(crate) fn parse(text: &str) -> anyhow::Result<Passwords> {
    let token = text.trim();
    // The first character decides, so that a file of users that is cut off never reads as a token.
    if !token.starts_with(['[', '#']) {
        ensure!(
            is_password(token),
            "it does not hold a token of 16 or more characters without spaces. {MAKE_ONE}"
        );
        return Ok([(token.to_owned(), Arc::new(User::unrestricted()))].into());
    }
    let tables: BTreeMap<String, Table> = toml::from_str(text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start));
        anyhow!(
            "line {} is wrong. {FORM}",
            before.unwrap_or_default().split('\n').count()
        )
    })?;
    ensure!(
        !tables.is_empty(),
        "it names no user, and a token cannot start with # or [. {MAKE_ONE}"
    );
    let mut passwords = Passwords::new();
    for (name, table) in tables {
        let user = Arc::new(table.user(name)?);
        for password in table.passwords {
            let name = &user.name;
            ensure!(
                is_password(&password),
                "a password of {name} does not have 16 or more characters without spaces. \
                 {MAKE_ONE}"
            );
            if let Some(other) = passwords.insert(password, Arc::clone(&user)) {
                bail!(
                    "{} and {name} have the same password, which must tell who asks",
                    other.name
                );
            }
        }
    }
    Ok(passwords)
}

impl Table {
    fn user(&self, name: String) -> anyhow::Result<User> {
        ensure!(
            is_name(&name) && (1..=64).contains(&name.len()),
            "the name of a user has 1 to 64 letters, digits, '.', '_' and '-'"
        );
        ensure!(
            self.databases.iter().all(|&number| number < DATABASES),
            "the databases of {name} must be numbers from 0 to 15"
        );
        ensure!(
            (self.buckets.iter()).all(|it| is_name(it.strip_suffix('*').unwrap_or(it))),
            "the buckets of {name} must be names, or prefixes such as \"shop-*\""
        );
        let has_keys = !(self.databases.is_empty() && self.buckets.is_empty());
        ensure!(
            has_keys == self.access.is_some() && (has_keys || self.dashboard),
            "{name} needs `access` together with `databases` or `buckets`, or only `dashboard`"
        );
        Ok(User {
            name,
            access: self.access.unwrap_or(Access::Read),
            databases: self.databases.clone(),
            buckets: self.buckets.clone(),
            sees_dashboard: self.dashboard,
        })
    }
}

fn is_password(text: &str) -> bool {
    (16..=4_096).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn is_name(text: &str) -> bool {
    (text.bytes()).all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// As many as Redis has by default.
pub const DATABASES: u8 = 16;
/// The name that clients of Redis send if they have none.
pub(crate) const DEFAULT_USER: &str = "default";
const MAKE_ONE: &str = "Make one with `head -c 24 /dev/urandom | basenc --base64url`";
const FORM: &str = "Each [NAME] has `passwords = [\"..\"]`, and may have `access = \"read\"`, \
    \"write\" or \"flush\", `databases = [0]`, `buckets = [\"shop-*\"]` and `dashboard = true`";

#[cfg(test)]
mod tests {
    use super::{Access, parse};

    const SHOP: &str = "[shop]\npasswords = ['0123456789secret']\n";

    #[test]
    fn a_user_has_only_what_its_table_names() {
        let text = format!("{SHOP}access = 'write'\ndatabases = [1]\nbuckets = ['a', 'shop-*']");
        let user = &parse(&text).unwrap()["0123456789secret"];
        assert!(user.has_database(1, Access::Read) && user.has_bucket("shop-1", Access::Write));
        assert!(!user.has_database(0, Access::Read) && !user.has_database(1, Access::Flush));
        assert!(!user.has_bucket("ab", Access::Read) && !user.sees_dashboard());
    }

    #[test]
    fn a_wrong_file_is_refused_without_its_passwords() {
        for text in [
            "secret",
            "[shop]\npasswords = '0123456789secret'",
            "[shop]\npasswords = ['secret']\ndashboard = true",
            SHOP,
            &format!("{SHOP}databases = [0]"),
            &format!("{SHOP}access = 'read'\ndatabases = [16]"),
            &format!("{SHOP}access = 'read'\nbuckets = ['*-secret']"),
            &format!("{SHOP}dashboard = true\nsecret = 1"),
            &format!(
                "{SHOP}dashboard = true\n{}dashboard = true",
                SHOP.replace("shop", "b")
            ),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
