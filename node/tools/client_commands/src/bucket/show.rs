//! Prints buckets: a table of all, or the details and the size of one.

use std::time::Duration;

use bytesize::ByteSize;
use serde_json::json;

use crate::output::{Output, TableCell};
use starling::{BucketSize, Client, IndexDefinition};
use views::bucket::BucketView;
use views::clock::wall;
use views::text::{format_age, quantity};

/// Prints the details of a bucket, and its size if that can be found out.
pub(super) async fn details(client: &Client, name: &str, output: Output) -> anyhow::Result<()> {
    let details = client.bucket_details(name).await?;
    let size = client.bucket_size(name).await.map(|mut size| {
        size.bytes = details.used_size.unwrap_or(size.bytes);
        size
    });
    let bucket = BucketView::of(&details.properties, client.bucket_ttl(name).await?);
    let bucket = &bucket.with_details(&details);
    let indexes = client.indexes(name).await?;
    if output.is_json() {
        let size = size.as_ref().ok();
        let mut value = json!(bucket);
        value["v"] = json!(1);
        value["since_ms"] = json!(details.since_ms);
        value["keys"] = json!(size.map(|size| size.keys));
        value["bytes"] = json!(size.map(|size| size.bytes));
        value["exact"] = json!(size.is_some_and(|size| size.is_exact));
        let to_json = |index: IndexDefinition| {
            let (field, order) = (index.field.to_string(), index.ordering());
            json!({ "name": index.name.to_string(), "field": field, "order": order })
        };
        value["indexes"] = indexes.into_iter().map(to_json).collect();
        output.json(&value)?;
    } else {
        let now_ms = u64::try_from(wall().as_millis()).unwrap_or(u64::MAX);
        let age = format_age(now_ms.saturating_sub(details.since_ms));
        let others = [
            ("age", format!("{age} since it was created or emptied")),
            (
                "size",
                size.as_ref()
                    .map_or_else(|_| "unknown".to_owned(), describe),
            ),
        ];
        let limit = details.max_size.map(|bytes| {
            let used = details
                .used_size
                .map(|used| format!(", of which {} are used", ByteSize(used)));
            (
                "max-size",
                format!("{}{}", ByteSize(bytes), used.unwrap_or_default()),
            )
        });
        let index_line =
            |index: IndexDefinition| ("index", format!("{} ({})", index.name, index.ordering()));
        for (what, text) in HEADINGS
            .into_iter()
            .zip(cells(bucket))
            .chain(others)
            .chain(limit)
            .chain(
                (details.shape).map(|_| ("shape", format!("see `starling bucket shape {name}`"))),
            )
            .chain(indexes.into_iter().map(index_line))
        {
            output.line(format_args!("{:<12}{text}", what.to_lowercase()))?;
        }
    }
    if let Err(error) = size {
        output.note(format_args!("note: the size is unknown: {error}"));
    }
    Ok(())
}

/// Says how large a bucket is.
pub(super) fn describe(size: &BucketSize) -> String {
    if size.keys == 0 && !size.is_exact {
        return "too small for the sample, but it may have keys".to_owned();
    }
    let about = if size.is_exact { "" } else { "about " };
    let keys = quantity(size.keys, "key");
    let bytes = ByteSize(size.bytes);
    format!("{about}{keys}, {bytes} at each replica before compression")
}

/// Prints a table of buckets.
pub(super) fn list(buckets: &[BucketView], output: Output) -> anyhow::Result<()> {
    if output.is_json() {
        output.json(&json!({ "v": 1, "buckets": buckets }))?;
    } else if buckets.is_empty() {
        output.note(
            "there are no buckets that this client may use; create one: starling bucket create \
             NAME --kind KIND",
        );
    } else {
        let has_limits = buckets.iter().any(|bucket| bucket.max_size.is_some());
        let row = |bucket: &BucketView| {
            let usage = has_limits.then(|| bucket.usage().unwrap_or_else(|| "no limit".to_owned()));
            cells(bucket)
                .into_iter()
                .chain(usage)
                .map(TableCell::from)
                .collect()
        };
        let headings = Vec::from_iter(HEADINGS.into_iter().chain(has_limits.then_some("USED")));
        output.table(&headings, buckets.iter().map(row).collect())?;
    }
    Ok(())
}

fn cells(bucket: &BucketView) -> [String; HEADINGS.len()] {
    let ttl = |ttl_ms| starling::wire::format_duration(Duration::from_millis(ttl_ms));
    [
        bucket.name.clone(),
        bucket.kind.clone(),
        bucket.n.to_string(),
        bucket.r.to_string(),
        bucket.w.to_string(),
        bucket.durability.to_owned(),
        bucket.siblings_if_any().unwrap_or("-").to_owned(),
        if bucket.sloppy { "yes" } else { "no" }.to_owned(),
        bucket.ttl_ms.map_or_else(|| "never".to_owned(), ttl),
        bucket.key_expiry.unwrap_or("no").to_owned(),
    ]
}

const HEADINGS: [&str; 10] = [
    "NAME",
    "KIND",
    "N",
    "R",
    "W",
    "DURABILITY",
    "SIBLINGS",
    "SLOPPY",
    "TTL",
    "KEY-EXPIRY",
];
