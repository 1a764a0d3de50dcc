//! `starling access audit`: the requests that the rules do not allow, from all nodes together.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::exit::Exit;
use crate::output::{Output, TableCell};
use starling::wire::{MissingRight, Role, validate_bucket_name};
use starling::{AccessAudit, Client, Right};
use views::fan_out::{ask_all_nodes, require_one};
use views::text::{format_age, group_digits, quantity};

/// What all nodes have seen.
struct ClusterAudit {
    /// The answers, added up. The uptime is the shortest one.
    all: AccessAudit,
    /// The nodes that have not answered.
    silent: Vec<String>,
}

pub(super) async fn run(client: &Client, output: Output) -> anyhow::Result<Exit> {
    let audit = ClusterAudit::collect(client).await?;
    if output.is_json() {
        output.json(&audit.to_json())?;
    } else {
        audit.print(output)?;
    }
    if audit.silent.is_empty() {
        return Ok(Exit::Done);
    }
    output.note(format_args!(
        "warning: the requests to {} are missing, because they did not answer",
        audit.silent.join(", ")
    ));
    Ok(Exit::Degraded)
}

/// Names the clients that have made requests which are refused from now on.
pub(super) async fn warn_of_refusals(client: &Client, output: Output) {
    // The change itself is done, so a failure here is not worth an error.
    let Ok(audit) = ClusterAudit::collect(client).await else {
        return;
    };
    let missing = audit.all.missing.iter();
    let clients: BTreeSet<_> = missing.map(|missing| missing.who.to_string()).collect();
    if !clients.is_empty() {
        output.note(format_args!(
            "warning: requests like earlier ones of {} are refused now: `starling access audit` \
             lists them, and `starling access enforce --undo` allows them again",
            Vec::from_iter(clients).join(", ")
        ));
    }
}

impl ClusterAudit {
    async fn collect(client: &Client) -> anyhow::Result<Self> {
        let answers = require_one(ask_all_nodes(client, Client::access_audit).await)?;
        let mut all = AccessAudit {
            is_enforced: true,
            uptime_ms: u64::MAX,
            ..AccessAudit::default()
        };
        let mut missing = BTreeMap::new();
        let mut silent = Vec::new();
        for (name, answer) in answers {
            let Ok(audit) = answer else {
                silent.push(name);
                continue;
            };
            all.is_enforced &= audit.is_enforced;
            all.omitted += audit.omitted;
            all.uptime_ms = all.uptime_ms.min(audit.uptime_ms);
            for mut one in audit.missing {
                let key = (one.who.clone(), one.bucket.clone(), one.right);
                if let Some(other) = missing.remove(&key) {
                    one = added(one, other);
                }
                missing.insert(key, one);
            }
        }
        all.missing = missing.into_values().collect();
        Ok(Self { all, silent })
    }

    fn print(&self, output: Output) -> anyhow::Result<()> {
        let AccessAudit {
            missing, omitted, ..
        } = &self.all;
        let span = format_age(self.all.uptime_ms);
        let span = format!("since each node started, which is at least {span} ago");
        if missing.is_empty() {
            output.line(format_args!("the rules allow every request {span}"))?;
        } else {
            let fate = if self.all.is_enforced {
                "are refused"
            } else {
                "would be refused"
            };
            output.line(format_args!("these requests {span}, {fate}:"))?;
            output.table(&HEADINGS, missing.iter().map(row).collect())?;
        }
        let grants = self.grants();
        if !grants.is_empty() {
            output.line("to allow them:")?;
        }
        for grant in grants {
            output.line(format_args!("  {grant}"))?;
        }
        if missing.iter().any(|missing| missing.right.is_none()) {
            output.line(
                "requests that need `admin` need another certificate: starling cert client NAME \
                 --admin",
            )?;
        }
        if *omitted > 0 {
            output.note(format_args!(
                "warning: {} did not fit into the list; a grant makes room for later ones",
                quantity(*omitted, "more request")
            ));
        }
        Ok(())
    }

    /// Returns the commands that grant what is missing.
    fn grants(&self) -> Vec<String> {
        let mut rights: BTreeMap<_, Vec<Right>> = BTreeMap::new();
        for missing in &self.all.missing {
            let bucket = missing.bucket.as_deref();
            // The commands are meant to be pasted into a shell.
            let is_valid = bucket.is_none_or(|name| validate_bucket_name(name).is_ok());
            if let (Role::Client(name), Some(right), true) = (&missing.who, missing.right, is_valid)
            {
                rights.entry((name, bucket)).or_default().push(right);
            }
        }
        let commands = rights.into_iter().map(|((name, bucket), rights)| {
            let rights = Right::names(&rights);
            let bucket = bucket.unwrap_or_default();
            let command = format!("starling access grant {name} {rights} {bucket}");
            command.trim_end().to_owned()
        });
        commands.collect()
    }

    fn to_json(&self) -> Value {
        let entry = |missing: &MissingRight| {
            json!({
                "who": missing.who.to_string(),
                "lacks": missing.right.map_or(ADMIN, Right::name),
                "bucket": missing.bucket,
                "requests": missing.requests,
                "action": missing.action,
                "from": missing.from,
                "age_ms": missing.age_ms,
            })
        };
        json!({
            "v": 1,
            "enforced": self.all.is_enforced,
            "uptime_ms": self.all.uptime_ms,
            "missing": self.all.missing.iter().map(entry).collect::<Vec<_>>(),
            "omitted": self.all.omitted,
            "grants": self.grants(),
            "silent": self.silent,
        })
    }
}

/// Adds up what two nodes have seen, with the details of the later request.
fn added(one: MissingRight, other: MissingRight) -> MissingRight {
    let requests = one.requests + other.requests;
    let later = std::cmp::min_by_key(one, other, |missing| missing.age_ms);
    MissingRight { requests, ..later }
}

fn row(missing: &MissingRight) -> Vec<TableCell> {
    vec![
        missing.who.to_string().into(),
        missing.right.map_or(ADMIN, Right::name).into(),
        missing.bucket.as_deref().unwrap_or("-").into(),
        group_digits(missing.requests).into(),
        missing.action.as_str().into(),
        missing.from.as_str().into(),
        format_age(missing.age_ms).into(),
    ]
}

const ADMIN: &str = "admin";
const HEADINGS: [&str; 7] = ["WHO", "LACKS", "BUCKET", "REQUESTS", "LAST", "FROM", "AGO"];
