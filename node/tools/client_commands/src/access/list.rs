//! `starling access list`: the grants, the quotas and the revoked keys.

use bytesize::ByteSize;
use serde_json::{Value, json};

use super::NOT_ENFORCED;
use crate::exit::Exit;
use crate::output::{Output, TableCell};
use starling::wire::RevokedKey;
use starling::{AccessList, BucketPattern, Client, Grant, Quota, Right};
use views::clock::wall;
use views::text::{format_age, group_digits};

pub(super) async fn run(client: &Client, output: Output) -> anyhow::Result<Exit> {
    let list = client.access_list().await?;
    if output.is_json() {
        output.json(&to_json(&list))?;
        return Ok(Exit::Done);
    }
    output.line(match list.is_enforced {
        true => "the access rules are enforced",
        false => NOT_ENFORCED,
    })?;
    let grant = |grant: &Grant| {
        let buckets = pattern(grant).map_or("-", BucketPattern::as_str);
        [&grant.client, &Right::names(&grant.rights), buckets].map(TableCell::from)
    };
    let quota = |(client, quota): &(String, Quota)| {
        let [requests, bytes] = limits(*quota);
        [client.clone(), requests, bytes].map(TableCell::from)
    };
    let now_ms = u64::try_from(wall().as_millis()).unwrap_or(u64::MAX);
    let key = |key: &RevokedKey| {
        let age = format_age(now_ms.saturating_sub(key.wall_ms));
        [key.holder.to_string(), age, format!("sha256:{}", key.id)].map(TableCell::from)
    };
    let tables: [(_, Vec<_>); 3] = [
        (
            ["CLIENT", "RIGHTS", "BUCKETS"],
            list.grants.iter().map(grant).collect(),
        ),
        (
            ["QUOTA OF", "REQUESTS/S", "BYTES/S"],
            list.quotas.iter().map(quota).collect(),
        ),
        (
            ["REVOKED", "AGO", "KEY"],
            list.revoked.iter().map(key).collect(),
        ),
    ];
    for (headings, rows) in tables.into_iter().filter(|(_, rows)| !rows.is_empty()) {
        output.line("")?;
        output.table(&headings, rows.into_iter().map(Vec::from).collect())?;
    }
    if list.grants.is_empty() {
        output.note("there are no grants yet; make one: starling access grant NAME RIGHTS BUCKET");
    }
    Ok(Exit::Done)
}

/// Returns the limits of requests and of bytes, as text.
pub(super) fn limits(quota: Quota) -> [String; 2] {
    let size = ByteSize(quota.bytes_per_second).display().si().to_string();
    let limits = [
        (
            quota.requests_per_second,
            group_digits(quota.requests_per_second),
        ),
        (quota.bytes_per_second, size),
    ];
    limits.map(|(limit, text)| {
        if limit == 0 {
            "unlimited".to_owned()
        } else {
            text
        }
    })
}

/// Returns the pattern of a listed grant. `None` if its right concerns no bucket.
fn pattern(grant: &Grant) -> Option<&BucketPattern> {
    let has_bucket = grant.rights.iter().any(|right| right.has_bucket());
    grant.buckets.first().filter(|_| has_bucket)
}

fn to_json(list: &AccessList) -> Value {
    let grant = |grant: &Grant| {
        let rights: Vec<_> = grant.rights.iter().map(|right| right.name()).collect();
        json!({ "client": grant.client, "rights": rights, "buckets": pattern(grant) })
    };
    let limit = |limit: u64| Some(limit).filter(|&limit| limit > 0);
    let quota = |(client, quota): &(String, Quota)| {
        json!({
            "client": client,
            "requests_per_second": limit(quota.requests_per_second),
            "bytes_per_second": limit(quota.bytes_per_second),
        })
    };
    let key = |key: &RevokedKey| {
        let id = key.id.to_string();
        let role = key.holder.to_string();
        json!({ "key": id, "role": role, "wall_ms": key.wall_ms })
    };
    json!({
        "v": 1,
        "enforced": list.is_enforced,
        "grants": list.grants.iter().map(grant).collect::<Vec<_>>(),
        "quotas": list.quotas.iter().map(quota).collect::<Vec<_>>(),
        "revoked": list.revoked.iter().map(key).collect::<Vec<_>>(),
    })
}
