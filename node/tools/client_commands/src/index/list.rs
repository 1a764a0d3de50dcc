//! `index list`: the declared indexes, and how far each owner has built them, and what they omit.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde_json::json;

use super::omissions::Omissions;
use crate::output::{Output, TableCell};
use ring::NodeId;
use starling::{Client, Error, ErrorKind, IndexDefinition, Kind};
use views::fan_out::ask_all_nodes;
use views::report::ClusterReport;
use views::status::index_builds_of;

/// An index, with the names of the nodes that have heard of it. Other nodes report no build,
/// although they have not begun.
struct Declaration {
    bucket: String,
    index: IndexDefinition,
    known_at: Vec<String>,
}

/// A line of the list.
#[derive(Serialize)]
struct IndexRow {
    bucket: String,
    name: String,
    field: String,
    order: String,
    state: &'static str,
    /// The progress in percent, by the names of the owners that are building the index.
    builds: BTreeMap<String, u8>,
    /// The owners whose progress is unknown.
    unconfirmed: Vec<String>,
    #[serde(flatten)]
    omissions: Omissions,
}

pub(super) async fn run(
    client: &Client,
    bucket: Option<String>,
    output: Output,
) -> anyhow::Result<()> {
    let declared = match bucket {
        Some(bucket) => declarations(client, &bucket).await?,
        None => all_declarations(client).await?,
    };
    let mut cluster = None;
    if !declared.is_empty() {
        match ClusterReport::collect(client).await {
            Ok(report) => cluster = Some(report),
            Err(error) => output.note(format_args!("note: the builds are unknown: {error}")),
        }
    }
    let row = |declared| IndexRow::of(declared, client, cluster.as_ref());
    let rows = Vec::from_iter(declared.into_iter().map(row));
    if output.is_json() {
        output.json(&json!({ "v": 1, "indexes": rows }))?;
    } else if rows.is_empty() {
        output.note("there are no indexes to show; create one: starling index create BUCKET FIELD");
    } else {
        let headings = [
            "BUCKET", "NAME", "FIELD", "ORDER", "STATE", "PROGRESS", "OMITS",
        ];
        output.table(&headings, rows.into_iter().map(IndexRow::cells).collect())?;
    }
    Ok(())
}

/// Leaves out a bucket that is dropped meanwhile.
async fn all_declarations(client: &Client) -> Result<Vec<Declaration>, Error> {
    client.refresh().await?;
    let map = client.topology();
    let buckets = map.buckets().filter(|bucket| bucket.kind == Kind::Map);
    let lists =
        stream::iter(buckets).map(
            async |bucket| match declarations(client, &bucket.name).await {
                Err(error) if error.kind() == ErrorKind::UnknownBucket => Ok(Vec::new()),
                declared => declared,
            },
        );
    lists.buffered(BUCKETS_AT_ONCE).try_concat().await
}

async fn declarations(client: &Client, bucket: &str) -> Result<Vec<Declaration>, Error> {
    let indexes = client.indexes(bucket).await?;
    if indexes.is_empty() {
        return Ok(Vec::new());
    }
    let answers = ask_all_nodes(client, |client| client.indexes(bucket)).await;
    let declaration = |index| {
        let informed = answers
            .iter()
            .filter(|(_, known)| known.as_ref().is_ok_and(|known| known.contains(&index)));
        Declaration {
            bucket: bucket.to_owned(),
            known_at: informed.map(|(name, _)| name.clone()).collect(),
            index,
        }
    };
    Ok(indexes.into_iter().map(declaration).collect())
}

impl IndexRow {
    fn of(declared: Declaration, client: &Client, cluster: Option<&ClusterReport>) -> Self {
        let mut row = Self {
            bucket: declared.bucket,
            name: declared.index.name.to_string(),
            field: declared.index.field.to_string(),
            order: declared.index.ordering(),
            state: "unknown",
            builds: BTreeMap::new(),
            unconfirmed: Vec::new(),
            omissions: Omissions::default(),
        };
        let Some(cluster) = cluster else {
            return row;
        };
        row.omissions = Omissions::of(&client.topology(), cluster, &row.bucket, &row.name);
        let members = cluster.members().iter();
        for owner in members.filter(|member| cluster.owns_data(NodeId(member.node))) {
            let reported = index_builds_of(cluster, owner.node);
            let mut builds = reported.into_iter().flatten();
            let build = builds.find(|build| build.bucket == row.bucket && build.field == row.name);
            if let Some(build) = build {
                row.builds.insert(owner.name.clone(), build.percent);
            } else if reported.is_none() || !declared.known_at.contains(&owner.name) {
                row.unconfirmed.push(owner.name.clone());
            }
        }
        row.unconfirmed.sort();
        if !row.builds.is_empty() {
            row.state = "building";
        } else if row.unconfirmed.is_empty() {
            row.state = "ready";
        }
        row
    }

    fn cells(self) -> Vec<TableCell> {
        let builds = self
            .builds
            .iter()
            .map(|(name, percent)| format!("{name} {percent}%"));
        let unconfirmed = self
            .unconfirmed
            .iter()
            .map(|name| format!("not confirmed by {name}"));
        let progress = Vec::from_iter(builds.chain(unconfirmed)).join(", ");
        let cells = [
            self.bucket,
            self.name,
            self.field,
            self.order,
            self.state.to_owned(),
            progress,
            self.omissions.describe(),
        ];
        cells.map(TableCell::from).into()
    }
}

const BUCKETS_AT_ONCE: usize = 32;
