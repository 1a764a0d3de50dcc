//! Checks the requests that create, show and change a bucket.

use std::time::Duration;

use super::accepted::{Accepted, NodeTask};
use super::client_api::{ClientApi, describe_bucket};
use super::failure;
use crate::service::cluster::{BucketError, BucketProperties, BucketRecord, Defaults};
use ring::ReplicaCount;
use wire::{
    BucketChange, BucketDetails, BucketSetting, CreateBucket, Failure, Kind, Response, Siblings,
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
        };
        Ok(match record.life.defaults.key_expiry {
            Some(key_expiry) => Response::ExpiringBucket(details, key_expiry),
            None => Response::BucketDetails(details),
        })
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
