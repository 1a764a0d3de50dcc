//! The progress of the nodes that build secondary indexes.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;

use crate::report::ClusterReport;
use starling::wire::IndexBuild;

/// An index that a node has not finished building.
#[derive(Debug, Serialize, ToSchema)]
pub struct IndexBuildStatus {
    /// The bucket's name, or `(hidden)` if the client has no right on the bucket.
    pub bucket: String,
    /// The path of the indexed field.
    pub field: String,
    /// The progress, from 0 to 99.
    pub percent: u8,
}

impl IndexBuildStatus {
    pub(super) fn all_in(builds: &[IndexBuild]) -> Vec<Self> {
        let statuses = builds.iter().map(|build| Self {
            bucket: build.bucket.clone(),
            field: build.field.clone(),
            percent: build.percent,
        });
        statuses.collect()
    }
}

/// Returns the unfinished builds of a node; `None` if the node has not answered.
pub fn index_builds_of(cluster: &ClusterReport, node: u64) -> Option<&[IndexBuild]> {
    Some(&cluster.reports.get(&node)?.vitals.as_ref()?.index_builds)
}

/// Returns sentences about the indexes that are being built.
pub(super) fn index_build_notes(cluster: &ClusterReport) -> Vec<String> {
    sentences(cluster.members().iter().flat_map(|member| {
        let builds = index_builds_of(cluster, member.node).unwrap_or_default();
        builds.iter().map(|build| (member.name.as_str(), build))
    }))
}

fn sentences<'a>(builds: impl IntoIterator<Item = (&'a str, &'a IndexBuild)>) -> Vec<String> {
    let mut indexes: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (node, build) in builds {
        let nodes = indexes.entry((&build.bucket, &build.field)).or_default();
        nodes.push(format!("{node} {}%", build.percent));
    }
    let count = indexes.len();
    let total = (count > SHOWN_INDEXES)
        .then(|| format!("{count} indexes are being built in all: see `starling index list`."));
    let shown = indexes.into_iter().take(SHOWN_INDEXES);
    let shown = shown.map(|((bucket, field), mut nodes)| {
        nodes.sort();
        let nodes = nodes.join(", ");
        format!("The index of field {field} in bucket {bucket} is being built: {nodes}.")
    });
    shown.chain(total).collect()
}

/// A new node builds all indexes of the cluster, which would fill the screen.
const SHOWN_INDEXES: usize = 5;

#[cfg(test)]
mod tests {
    use super::{IndexBuild, SHOWN_INDEXES, sentences};

    fn build(field: &str, percent: u8) -> IndexBuild {
        IndexBuild {
            bucket: "users".to_owned(),
            field: field.to_owned(),
            percent,
        }
    }

    #[test]
    fn builds_are_grouped_by_index_and_many_are_only_counted() {
        assert_eq!(
            sentences([("n2", &build("age", 7)), ("n1", &build("age", 40))]),
            ["The index of field age in bucket users is being built: n1 40%, n2 7%."]
        );
        let many = Vec::from_iter((0..20).map(|field| build(&field.to_string(), 0)));
        let notes = sentences(many.iter().map(|build| ("n1", build)));
        assert_eq!(notes.len(), SHOWN_INDEXES + 1);
        assert!(notes[SHOWN_INDEXES].starts_with("20 indexes"));
    }
}
