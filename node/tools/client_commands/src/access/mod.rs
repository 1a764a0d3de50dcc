//! `starling access`: shows and changes what each client may do. Also `starling cert revoke`.

mod audit;
mod list;
mod revoke_key;

use std::str::FromStr;

use anyhow::{Context, ensure};
use bytesize::ByteSize;
use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;

use super::confirmation::report_change;
use super::exit::{Exit, UsageError};
use super::output::Output;
pub use revoke_key::RevokeOptions;
use starling::wire::{UnknownRight, validate_bucket_name};
use starling::{BucketPattern, Client, Confirmation, Grant, Quota, Right};

/// Show and change what each client may do.
#[derive(Debug, Clone, Subcommand)]
pub enum AccessCommand {
    /// Give a client rights on buckets.
    ///
    /// `read` allows reading, scanning, listing and inspecting keys. `write` allows changing and
    /// deleting them; a write that is conditional or returns the value also needs `read`. `manage`
    /// allows creating, changing, emptying and dropping the bucket. `monitor` allows `status` and
    /// the like, and `backup` allows `backup create`; these two need no bucket. No right includes
    /// another. Admins may do everything. A client sees only the buckets on which it has a right.
    Grant(GrantArgs),
    /// Take rights away from a client.
    ///
    /// A pattern also revokes all narrower grants. The command is refused if a wider pattern would
    /// still give one of the rights. It wins over a grant that is made at the same time on the
    /// other side of a network partition, and cancels that whole grant: repeat the grant afterwards
    /// if you still want it. A node that was away or restored never brings a revoked right back.
    ///
    /// While the rules are not enforced, the change is stored but has no effect, and the exit code
    /// is 1.
    Revoke(GrantArgs),
    /// List the grants, the quotas and the revoked keys.
    List,
    /// Say whether a client has a right, and by which grant.
    ///
    /// Exit code 1 if the client lacks the right, whether the rules are enforced or not.
    Check {
        /// The name in the client's certificate.
        name: String,
        /// One of read, write, manage, monitor and backup.
        action: Right,
        /// The bucket. `monitor` and `backup` need none.
        bucket: Option<String>,
    },
    /// List the requests that the rules do not allow, and the commands that would allow them.
    ///
    /// Each node lists the requests that it has seen since it started. Before `access enforce`,
    /// these are the requests that would have been refused.
    Audit,
    /// Refuse the requests that the rules do not allow, from now on.
    Enforce {
        /// Stop refusing them. The rules are kept.
        #[arg(long)]
        undo: bool,
    },
    /// Limit the requests and bytes per second that each node accepts from a client.
    ///
    /// This replaces the client's quota, and works whether the rules are enforced or not. Admins
    /// have no quota.
    ///
    /// All connections with the client's name share the quota, and may use a second of it at once.
    /// Each record of an import counts as a request, and so does each key of a read of many keys,
    /// an export, a listing of documents or Redis's `SCAN`. Renewing or releasing a lease does not
    /// count. A write that has a condition or returns its value stays at one node, so only that
    /// node's quota serves it.
    #[command(group = ArgGroup::new("quota").required(true).multiple(true))]
    Limit {
        /// The name in the client's certificate, or '*' for each client without a quota of its own.
        name: String,
        /// Requests per second, or `none`. No limit if omitted.
        #[arg(long, group = "quota", value_name = "COUNT", value_parser = parse_count)]
        requests: Option<u64>,
        /// Bytes of requests and responses per second, such as `20MB`, or `none`. No limit if
        /// omitted.
        #[arg(long, group = "quota", value_name = "SIZE", value_parser = parse_size)]
        bytes: Option<u64>,
        /// Remove the quota. The quota of '*' then applies, if it is set.
        #[arg(long, group = "quota", conflicts_with_all = ["requests", "bytes"])]
        remove: bool,
    },
}

/// Rights of a client on buckets.
#[derive(Debug, Clone, Args)]
pub struct GrantArgs {
    /// The name in the client's certificate; `anonymous` for clients without one.
    name: String,
    /// Some of read, write, manage, monitor and backup, separated by commas, or `all`. `all`
    /// includes monitor and backup only if the bucket is '*'.
    rights: Rights,
    /// Names of buckets, or patterns such as 'shop-*' and '*'. Quote a pattern for the shell.
    #[arg(value_delimiter = ',')]
    buckets: Vec<BucketPattern>,
}

/// Rights as they are written on the command line.
#[derive(Debug, Clone)]
enum Rights {
    All,
    Named(Vec<Right>),
}

impl AccessCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        match self {
            Self::Grant(args) => args.grant(client, output).await,
            Self::Revoke(args) => args.revoke(client, output).await,
            Self::List => list::run(client, output).await,
            Self::Check {
                name,
                action,
                bucket,
            } => check(client, &name, action, bucket.as_deref(), output).await,
            Self::Audit => audit::run(client, output).await,
            Self::Enforce { undo } => enforce(client, !undo, output).await,
            Self::Limit {
                name,
                requests,
                bytes,
                remove,
            } => {
                let quota = Quota {
                    requests_per_second: requests.unwrap_or(0),
                    bytes_per_second: bytes.unwrap_or(0),
                };
                limit(client, &name, (!remove).then_some(quota), output).await
            }
        }
    }
}

impl GrantArgs {
    async fn grant(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        let buckets = self.bucket_names();
        let done = client.grant(&self.name, &self.rights(), &buckets).await?;
        let what = if done.is_new {
            "granted"
        } else {
            "was granted already"
        };
        if !self.report(client, &done, what, output).await? {
            output.note(format_args!("warning: {NO_EFFECT}: {NOT_ENFORCED}"));
        }
        let map = client.topology();
        let is_unknown =
            |name: &&&str| validate_bucket_name(name).is_ok() && map.bucket(name).is_none();
        for name in buckets.iter().filter(is_unknown) {
            let hint = name
                .parse()
                .map_or("", |_: Right| "; separate rights by commas");
            output.note(format_args!("note: there is no bucket {name} yet{hint}"));
        }
        Ok(Exit::Done)
    }

    async fn revoke(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        let done = client.revoke(&self.name, &self.rights(), &self.bucket_names());
        let done = done.await?;
        let what = if done.is_new {
            "revoked"
        } else {
            "was not granted"
        };
        let is_enforced = self.report(client, &done, what, output).await?;
        if !done.is_new {
            output.note(
                "note: check the spelling against `starling access list`, and quote a `*` for the \
                 shell",
            );
        }
        if matches!(self.rights, Rights::All) {
            output.note(format_args!("note: {ADMINS}"));
        }
        ensure!(is_enforced, "{NO_EFFECT}: {NOT_ENFORCED}");
        Ok(Exit::Done)
    }

    /// Prints a change of the rules. Returns whether the rules are enforced.
    async fn report(
        &self,
        client: &Client,
        done: &Confirmation,
        what: &str,
        output: Output,
    ) -> anyhow::Result<bool> {
        let rules = client.access_list().await.context(
            "the change is stored, but no node has said whether the rules are enforced, so run \
             the command again",
        )?;
        let effect = match rules.is_enforced {
            true => "",
            false => ", with no effect yet",
        };
        let line = format!("{what}{effect}: {}", self.as_grant());
        report_change(client, done, &line, output)?;
        Ok(rules.is_enforced)
    }

    fn rights(&self) -> Vec<Right> {
        let is_everywhere = self.bucket_names().contains(&"*");
        let applies = |right: &Right| right.has_bucket() || is_everywhere;
        match &self.rights {
            Rights::All => Right::ALL.into_iter().filter(applies).collect(),
            Rights::Named(rights) => rights.clone(),
        }
    }

    fn bucket_names(&self) -> Vec<&str> {
        self.buckets.iter().map(BucketPattern::as_str).collect()
    }

    fn as_grant(&self) -> Grant {
        Grant {
            client: self.name.clone(),
            rights: self.rights(),
            buckets: self.buckets.clone(),
        }
    }
}

async fn check(
    client: &Client,
    name: &str,
    right: Right,
    bucket: Option<&str>,
    output: Output,
) -> anyhow::Result<Exit> {
    if right.has_bucket() && bucket.is_none() {
        let message = format!("`{right}` needs a bucket; nothing was checked: name one");
        return Err(UsageError(message).into());
    }
    let bucket = bucket.filter(|_| right.has_bucket());
    let check = client.access_check(name, right, bucket.unwrap_or_default());
    let check = check.await?;
    if output.is_json() {
        output.json(&json!({
            "v": 1,
            "granted": check.granted_by.is_some(),
            "granted_by": check.granted_by,
            "enforced": check.is_enforced,
        }))?;
    } else {
        let on = bucket
            .map(|bucket| format!(" on {bucket}"))
            .unwrap_or_default();
        output.line(match (&check.granted_by, bucket) {
            (Some(grant), Some(_)) => {
                format!("yes: {name} has `{right}`{on}, by the grant on {grant}")
            }
            (Some(_), None) => format!("yes: {name} has `{right}`"),
            (None, _) => format!("no: {name} lacks `{right}`{on}"),
        })?;
        if !check.is_enforced {
            output.note(format_args!("note: {NOT_ENFORCED}"));
        } else if check.granted_by.is_none() {
            output.note(format_args!("note: {ADMINS}"));
        }
    }
    Ok(check.granted_by.map_or(Exit::Failed, |_| Exit::Done))
}

async fn enforce(client: &Client, enforces: bool, output: Output) -> anyhow::Result<Exit> {
    let done = client.enforce_access(enforces).await?;
    let what = match (enforces, done.is_new) {
        (true, true) => "the access rules are enforced now",
        (true, false) => "the access rules were enforced already",
        (false, true) => "the access rules are no longer enforced: every client may do everything",
        (false, false) => "the access rules were not enforced",
    };
    report_change(client, &done, what, output)?;
    if enforces && done.is_new {
        audit::warn_of_refusals(client, output).await;
    }
    Ok(Exit::Done)
}

async fn limit(
    client: &Client,
    name: &str,
    quota: Option<Quota>,
    output: Output,
) -> anyhow::Result<Exit> {
    let done = client.set_quota(name, quota).await?;
    let what = match quota {
        Some(quota) => {
            let [requests, bytes] = list::limits(quota);
            format!("quota of {name} at each node, per second: requests {requests}, bytes {bytes}")
        }
        None if done.is_new => format!("the quota of {name} is removed"),
        None => format!("{name} had no quota of its own"),
    };
    report_change(client, &done, &what, output)?;
    Ok(Exit::Done)
}

fn parse_count(text: &str) -> anyhow::Result<u64> {
    limit_of(text, text.parse().ok())
}

fn parse_size(text: &str) -> anyhow::Result<u64> {
    limit_of(text, text.parse().ok().map(|ByteSize(bytes)| bytes))
}

/// Returns a limit as a [`Quota`] has it. A typed 0 is refused, because it could mean either.
fn limit_of(text: &str, number: Option<u64>) -> anyhow::Result<u64> {
    let limit = number.filter(|&number| number > 0);
    let limit = limit.or_else(|| (text == "none").then_some(0));
    limit.context("give a number above 0, or `none`; `starling access revoke` shuts a client out")
}

impl FromStr for Rights {
    type Err = UnknownRight;

    fn from_str(text: &str) -> Result<Self, UnknownRight> {
        if text == "all" {
            return Ok(Self::All);
        }
        let rights = text.split(',').map(|name| name.trim().parse());
        rights.collect::<Result<_, _>>().map(Self::Named)
    }
}

const ADMINS: &str = "the rules do not bind an admin of that name; only `starling cert revoke` \
                      takes an admin's rights away";
const NO_EFFECT: &str = "the change is stored, but has no effect yet";
const NOT_ENFORCED: &str = "the access rules are not enforced, so every client may do everything \
                            until `starling access enforce`";
