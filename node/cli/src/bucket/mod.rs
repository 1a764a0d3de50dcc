//! `starling bucket`: creates and lists buckets.

use clap::Subcommand;
use serde_json::json;

use super::data::kind_parser;
use super::exit::Exit;
use super::output::{Output, TableCell};
use ring::ReplicaCount;
use starling::{BucketProperties, Client, Durability, Kind, Siblings};

/// Create and list buckets.
#[derive(Debug, Clone, Subcommand)]
pub enum BucketCommand {
    /// Create a bucket. Does nothing if it exists with the same properties.
    Create {
        /// The bucket's name: 1 to 255 letters, digits, '.', '_' and '-'.
        name: String,
        /// The kind of data that its keys hold. It cannot be changed later.
        #[arg(long, value_parser = kind_parser(), default_value = "value")]
        kind: Kind,
        /// Replicas of each key, 1 to 7; the cluster's default if omitted. It cannot be changed
        /// later.
        #[arg(long, value_name = "COUNT")]
        n: Option<u8>,
        /// How many concurrent values (siblings) a key may have; 64 if omitted. The maximum is the
        /// nodes' `limits.siblings` (64 by default), and never more than 255. 'latest' keeps only
        /// the last value written.
        #[arg(long, value_name = "COUNT|latest")]
        siblings: Option<Siblings>,
        /// Let stand-ins accept writes for owners that are down, unless the write says otherwise.
        #[arg(long)]
        sloppy: bool,
    },
    /// List all buckets.
    List,
}

impl BucketCommand {
    /// Runs the command.
    pub async fn run(self, client: &Client, output: Output) -> anyhow::Result<Exit> {
        match self {
            Self::Create {
                name,
                kind,
                n,
                siblings,
                sloppy,
            } => {
                let mut bucket = client.create_bucket(name).kind(kind).sloppy(sloppy);
                if let Some(n) = n {
                    bucket = bucket.n(n);
                }
                if let Some(siblings) = siblings {
                    bucket = bucket.siblings(siblings);
                }
                let bucket = bucket.await?;
                note_missing_replicas(client, &bucket, output);
                print(&[bucket], output)?;
            }
            Self::List => {
                client.refresh().await?;
                let buckets: Vec<_> = client.topology().buckets().cloned().collect();
                print(&buckets, output)?;
            }
        }
        Ok(Exit::Done)
    }
}

/// Says so if the cluster is too small for the bucket's n.
fn note_missing_replicas(client: &Client, bucket: &BucketProperties, output: Output) {
    let Ok(n) = ReplicaCount::new(bucket.n) else {
        return;
    };
    let owners = client.topology().ring().layout().width(n);
    if owners < usize::from(n) {
        output.note(format_args!(
            "each key has only {owners} of its {n} replicas until more nodes join the ring"
        ));
    }
}

fn print(buckets: &[BucketProperties], output: Output) -> anyhow::Result<()> {
    if output.is_json() {
        let bucket = |bucket: &BucketProperties| {
            json!({
                "name": bucket.name,
                "kind": bucket.kind.name(),
                "n": bucket.n,
                "siblings": bucket.siblings.to_string(),
                "r": bucket.r,
                "w": bucket.w,
                "durability": durability_name(bucket.durability),
                "sloppy": bucket.sloppy,
            })
        };
        let buckets: Vec<_> = buckets.iter().map(bucket).collect();
        output.json(&json!({ "v": 1, "buckets": buckets }))?;
        return Ok(());
    }
    if buckets.is_empty() {
        output.note(
            "there are no buckets that this client may use; create one: starling bucket \
             create NAME --kind KIND",
        );
        return Ok(());
    }
    let row = |bucket: &BucketProperties| -> Vec<TableCell> {
        vec![
            bucket.name.clone().into(),
            bucket.kind.name().into(),
            bucket.n.to_string().into(),
            bucket.r.to_string().into(),
            bucket.w.to_string().into(),
            durability_name(bucket.durability).into(),
            bucket.siblings.to_string().into(),
            if bucket.sloppy { "yes" } else { "no" }.into(),
        ]
    };
    let headings = [
        "NAME",
        "KIND",
        "N",
        "R",
        "W",
        "DURABILITY",
        "SIBLINGS",
        "SLOPPY",
    ];
    output.table(&headings, buckets.iter().map(row).collect())?;
    Ok(())
}

fn durability_name(durability: Durability) -> &'static str {
    match durability {
        Durability::Memory => "memory",
        Durability::Wal => "wal",
        Durability::Synced => "synced",
    }
}
