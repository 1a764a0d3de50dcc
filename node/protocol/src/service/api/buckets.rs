//! Checks the requests that create, show and change a bucket.

use std::time::Duration;

use super::accepted::{Accepted, NodeTask};
use super::client_api::{ClientApi, describe_bucket};
use super::failure;
use crate::service::cluster::{BucketError, BucketProperties, BucketRecord, Defaults};
use crate::service::sizes::BucketSizes;
use ring::ReplicaCount;
use wire::{
    BucketChange, BucketDetails, BucketSetting, Confirmation, CreateBucket, Failure, Kind,
    LimitedBucket, Request, Response, Siblings,
};

impl ClientApi {
    pub(super) fn accept_bucket(&self, create: CreateBucket) -> Result<Accepted, Failure> {
        let n = ReplicaCount::new(create.n).map_err(|error| failure::bad_request(&error))?;
        let properties = BucketProperties {
            siblings: create.siblings,
            sloppy: create.sloppy,
            defaults: Defaults {
                key_expiry: create.key_expiry,
                ..Defaults::default()
            },
            ..BucketProperties::new(create.kind, n)
        };
        let properties = properties.with(&create.settings);
        let properties = properties.map_err(|error| failure::of_bucket(&error))?;
        self.accept_creation(create.name, properties)
    }

    pub(super) fn accept_strong_bucket(&self, name: String, n: u8) -> Result<Accepted, Failure> {
        let n = ReplicaCount::new(n).map_err(|error| failure::bad_request(&error))?;
        self.accept_creation(name, BucketProperties::strong(n))
    }

    fn accept_creation(
        &self,
        name: String,
        properties: BucketProperties,
    ) -> Result<Accepted, Failure> {
        let cluster = self.serving()?;
        wire::validate_bucket_name(&name).map_err(|error| failure::bad_request(&error))?;
        match cluster.buckets.of_name(&name) {
            Some(known) => check_equal(known, properties)?,
            None => self.check_siblings(properties.kind, properties.siblings)?,
        }
        Ok(Accepted::Task(NodeTask::CreateBucket { name, properties }))
    }

    /// Returns the bucket's name and the response, if the request creates a bucket or an index that
    /// exists already.
    pub(super) fn created_already(&self, request: &Request) -> Option<(String, Response)> {
        let cluster = self.cluster().ok()?;
        if let Request::ChangeBucket { name, change } = request {
            let unchanged = Response::Confirmed(Confirmation {
                is_new: false,
                unconfirmed: Vec::new(),
            });
            return cluster
                .bucket(name)
                .ok()?
                .has_index_of(change)
                .then(|| (name.clone(), unchanged));
        }
        let accepted = if let Request::CreateBucket(create) = request {
            self.accept_bucket(create.clone())
        } else if let Request::CreateStrongBucket { name, n } = request {
            self.accept_strong_bucket(name.clone(), *n)
        } else {
            return None;
        };
        let Ok(Accepted::Task(NodeTask::CreateBucket { name, .. })) = accepted else {
            return None;
        };
        let bucket = describe_bucket(cluster.bucket(&name).ok()?, cluster.ring.layout());
        Some((name, Response::Bucket(bucket)))
    }

    /// The control machine checks the change against the bucket, which this node may not know yet.
    pub(super) fn accept_bucket_change(
        &self,
        name: String,
        change: BucketChange,
    ) -> Result<Accepted, Failure> {
        let known = self.serving()?.buckets.of_name(&name);
        wire::validate_bucket_name(&name).map_err(|error| failure::bad_request(&error))?;
        if let BucketChange::Set(settings) = &change {
            for setting in settings {
                if let BucketSetting::Siblings(siblings) = setting {
                    self.check_siblings(
                        known.map_or(Kind::Value, |bucket| bucket.kind),
                        *siblings,
                    )?;
                }
            }
        }
        Ok(Accepted::Task(NodeTask::ChangeBucket { name, change }))
    }

    pub(super) fn show_bucket(&self, name: &str) -> Result<Response, Failure> {
        let cluster = self.cluster()?;
        let record = cluster.bucket(name)?;
        let details = BucketDetails {
            properties: describe_bucket(record, cluster.ring.layout()),
            ttl: record.life.defaults.ttl_ms.map(Duration::from_millis),
            since_ms: record.stamp.wall_ms,
            max_size: record.life.defaults.max_size,
            used_size: (record.life.defaults.max_size)
                .and_then(|_| self.bucket_sizes.get(&record.storage_id()).copied()),
            shape: record.shape().map(str::to_owned),
        };
        Ok(match record.life.defaults.key_expiry {
            Some(key_expiry) => Response::ExpiringBucket(details, key_expiry),
            None => Response::BucketDetails(details),
        })
    }

    /// Refuses a write that adds data to a bucket which has reached its limit.
    pub(super) fn check_room(&self, bucket: &BucketRecord) -> Result<(), Failure> {
        match (
            bucket.life.defaults.max_size,
            self.bucket_sizes.get(&bucket.storage_id()),
        ) {
            (Some(limit), Some(&size)) if size >= limit => {
                Err(failure::bucket_full(&bucket.name, size, limit))
            }
            _ => Ok(()),
        }
    }

    /// Sets the estimated sizes of the buckets that have a limit.
    pub fn set_bucket_sizes(&mut self, sizes: BucketSizes) {
        self.bucket_sizes = sizes;
    }

    /// Returns how much of their limits the buckets use.
    pub fn limited_buckets(&self) -> Vec<LimitedBucket> {
        let buckets = self
            .cluster()
            .into_iter()
            .flat_map(|cluster| cluster.buckets.iter());
        let limited = buckets.filter_map(|bucket| {
            Some(LimitedBucket {
                max_size: bucket.life.defaults.max_size?,
                size: *self.bucket_sizes.get(&bucket.storage_id())?,
                name: bucket.name.clone(),
            })
        });
        limited.collect()
    }

    /// Refuses to promise more siblings than this node lets a put leave.
    fn check_siblings(&self, kind: Kind, siblings: Siblings) -> Result<(), Failure> {
        let limit = self.limits.siblings;
        // A request without a number carries the default, which must work with any limit.
        let is_chosen = siblings != Siblings::default();
        let has_siblings = matches!(kind, Kind::Value | Kind::Map);
        match siblings {
            Siblings::Keep(count)
                if is_chosen && has_siblings && usize::from(count.get()) > limit =>
            {
                Err(failure::bad_request(&format_args!(
                    "node {} allows {limit} siblings of a key, not {count}; no bucket was created \
                     or changed: ask for at most {limit}, or first raise `limits.siblings` on all \
                     nodes",
                    self.name_of(self.node)
                )))
            }
            Siblings::Keep(_) | Siblings::Latest => Ok(()),
        }
    }
}

/// Refuses other properties than those of the existing bucket, and names them.
fn check_equal(known: &BucketRecord, wanted: BucketProperties) -> Result<(), Failure> {
    let differences = known.differences(wanted);
    // Only a later version can compare a bucket with an extension.
    if differences.is_empty() || !known.extension.is_empty() {
        return Ok(());
    }
    let known = Box::new(known.clone());
    let conflict = failure::of_bucket(&BucketError::Conflict { known });
    let message = format!(
        "{} for a bucket with {}",
        conflict.message,
        differences.join(", ")
    );
    Err(Failure {
        message,
        ..conflict
    })
}
