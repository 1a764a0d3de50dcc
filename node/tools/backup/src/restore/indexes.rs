//! Declares the saved indexes of a bucket before its keys are written, so that no build has to
//! read those keys again. A restore never drops an index, because programs may depend on it.

use super::targets::Target;
use super::{Event, Restore, RestoreOptions};
use crate::error::{Error, persist};
use starling::{Client, ErrorKind, IndexDefinition};

/// The saved indexes that a live bucket lacks.
#[derive(Debug, Default)]
pub(super) struct MissingIndexes {
    to_declare: Vec<IndexDefinition>,
    /// The live bucket has other indexes of the same names.
    conflicting: Vec<IndexDefinition>,
}

impl MissingIndexes {
    pub(super) async fn of(
        client: &Client,
        target: &Target,
        options: &RestoreOptions,
    ) -> Result<Self, Error> {
        let mut wanted = Vec::from_iter(target.saved.all_indexes());
        let mut live = Vec::new();
        if target.exists() && !wanted.is_empty() {
            live = persist(|_| client.indexes(&target.name)).await?;
            let other = options
                .mode
                .other()
                .and_then(|backup| backup.bucket(&target.saved.name));
            let has_changed = |index: &IndexDefinition| {
                other.is_none_or(|other| other.all_indexes().all(|other| other != *index))
            };
            wanted.retain(|index| {
                options.has_whole_buckets() && has_changed(index) && !live.contains(index)
            });
        }
        let is_taken = |index: &IndexDefinition| live.iter().any(|live| live.name == index.name);
        let (conflicting, to_declare) = wanted.into_iter().partition(is_taken);
        Ok(Self {
            to_declare,
            conflicting,
        })
    }
}

impl Restore<'_> {
    pub(super) fn describe_indexes(&self, target: &Target) {
        let name = &target.name;
        for index in &target.indexes.to_declare {
            (self.observer)(Event::Bucket(&format!(
                "create an {}",
                describe(name, index)
            )));
        }
        for index in &target.indexes.conflicting {
            self.mention_omitted_index(
                name,
                index,
                "another index has its name; drop that index first",
            );
        }
    }

    /// The keys matter more than an index, which can be built later. So the restore continues if
    /// the cluster has reached a limit on indexes.
    pub(super) async fn declare_indexes(&self, target: &Target) -> Result<(), Error> {
        let name = &target.name;
        for index in &target.indexes.to_declare {
            match persist(|_| self.client.define_index(name, index.clone())).await {
                Err(Error::Cluster(error)) if error.kind() == ErrorKind::BadRequest => {
                    self.mention_omitted_index(name, index, &error.to_string());
                }
                declared => _ = declared?,
            }
        }
        Ok(())
    }

    fn mention_omitted_index(&self, bucket: &str, index: &IndexDefinition, reason: &str) {
        (self.observer)(Event::Notice(&format!(
            "the {} is not restored ({reason}); the keys do not depend on it: add it later with \
             `starling index create`",
            describe(bucket, index)
        )));
    }
}

fn describe(bucket: &str, index: &IndexDefinition) -> String {
    let IndexDefinition { name, field, .. } = index;
    let named = if name == field {
        String::new()
    } else {
        format!(" named {name}")
    };
    format!(
        "index of {}{named} for field {field} of bucket {bucket}",
        index.ordering()
    )
}
