//! Creates, shows, changes, empties and drops buckets.

use std::future::IntoFuture;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{AdminRequest, Client};
use crate::bucket::documents::shape_of;
use crate::call::{CallOptions, Route};
use crate::error::{Error, ErrorKind};
use crate::key_target::OperationFuture;
use wire::call::Access;
use wire::{
    Bucket as BucketProperties, BucketChange, BucketDetails, BucketSetting, Confirmation,
    CreateBucket, KeyExpiry, Kind, Outcome, Request, Response, Sample, SampleRequest, Shape,
    Siblings,
};

/// A bucket to create. Await it to create the bucket.
#[derive(Debug)]
#[must_use = "the bucket is not created until this is awaited"]
pub struct NewBucket {
    client: Client,
    bucket: CreateBucket,
    is_strong: bool,
    /// `None` for the default of the cluster, which a lazy client may not know yet.
    n: Option<u8>,
    timeout: Option<Duration>,
    shape: Option<Shape>,
}

/// The size of a bucket at one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct BucketSize {
    /// The number of keys.
    pub keys: u64,
    /// The bytes of their rows, before compression.
    pub bytes: u64,
    /// Whether every row was read. Otherwise both numbers are estimates.
    pub is_exact: bool,
}

/// How the data of a bucket expires.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BucketTtl {
    /// The default time to live. `None` if writes do not expire unless they say so.
    pub default: Option<Duration>,
    /// How whole keys expire. `None` if only values and elements can expire.
    pub key_expiry: Option<KeyExpiry>,
}

/// Every change of a bucket needs the right `manage`, and a majority of the nodes that own data.
impl Client {
    /// Creates a bucket, or confirms an existing bucket with the same properties. After
    /// [`Client::set_bucket`] has changed the defaults, only kind and n must match. Confirming
    /// needs neither a majority nor the right to manage the bucket.
    pub fn create_bucket(&self, name: impl Into<String>) -> NewBucket {
        let bucket = CreateBucket {
            name: name.into(),
            kind: Kind::Value,
            n: 0,
            siblings: Siblings::default(),
            sloppy: false,
            settings: Vec::new(),
            key_expiry: None,
        };
        NewBucket {
            client: self.clone(),
            bucket,
            is_strong: false,
            n: None,
            timeout: None,
            shape: None,
        }
    }

    /// Changes some defaults of a bucket, and keeps the others.
    ///
    /// ```no_run
    /// # async fn run(client: starling::Client) -> Result<(), starling::Error> {
    /// use starling::BucketSetting::{Ttl, W};
    ///
    /// let day = std::time::Duration::from_secs(24 * 3_600);
    /// client.set_bucket("sessions", &[W(Some(1)), Ttl(Some(day))]).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn set_bucket(&self, name: &str, settings: &[BucketSetting]) -> AdminRequest<Confirmation> {
        self.change_bucket(name, BucketChange::Set(settings.to_vec()))
    }

    /// **Deletes all keys** of a bucket, and keeps its properties. Contexts and cursors from before
    /// are refused afterwards. It is refused while a lease is held ([`AdminRequest::end_leases`]),
    /// or owners are missing ([`AdminRequest::accept_missing_owners`]).
    pub fn empty_bucket(&self, name: &str) -> AdminRequest<Confirmation> {
        self.change_bucket(name, BucketChange::Empty(self.core.next_operation()))
    }

    /// **Deletes all keys** of a bucket, and the bucket. Its name can be used again. It is refused
    /// in the same cases as [`Client::empty_bucket`].
    pub fn drop_bucket(&self, name: &str) -> AdminRequest<Confirmation> {
        self.change_bucket(name, BucketChange::Drop(self.core.next_operation()))
    }

    pub(super) fn change_bucket(
        &self,
        name: &str,
        change: BucketChange,
    ) -> AdminRequest<Confirmation> {
        let name = name.to_owned();
        AdminRequest::change(self, Ok(Request::ChangeBucket { name, change }))
    }

    /// Returns the properties of a bucket, or `None` if it does not exist or the client has no
    /// right on it. Unlike [`Client::topology`], this finds a bucket that is so new that some nodes
    /// have not heard of it, and adds it to the map.
    ///
    /// # Errors
    /// If the map lacks the bucket, and no node answers.
    pub async fn find_bucket(&self, name: &str) -> Result<Option<BucketProperties>, Error> {
        self.core.find_bucket(name).await
    }

    /// Asks a node for the properties and defaults of a bucket. Any right on it is enough.
    pub fn bucket_details(&self, name: &str) -> AdminRequest<BucketDetails> {
        let name = name.to_owned();
        let request = Request::ShowBucket { name };
        AdminRequest::new(self, request, Route::Any, |response| match response {
            Response::BucketDetails(details) | Response::ExpiringBucket(details, _) => {
                Some(details)
            }
            _ => None,
        })
    }

    /// Asks a node how the data of a bucket expires. Any right on it is enough.
    pub fn bucket_ttl(&self, name: &str) -> AdminRequest<BucketTtl> {
        let name = name.to_owned();
        AdminRequest::new(self, Request::ShowBucket { name }, Route::Any, |response| {
            let (details, key_expiry) = match response {
                Response::BucketDetails(details) => (details, None),
                Response::ExpiringBucket(details, key_expiry) => (details, Some(key_expiry)),
                _ => return None,
            };
            Some(BucketTtl {
                default: details.ttl,
                key_expiry,
            })
        })
    }

    /// Estimates the size of a bucket from the first 1,024 rows of up to 256 partitions. The rows
    /// of all buckets with the same n lie together, so a small one beside a large one can be
    /// missed. It needs the right `read`.
    ///
    /// # Errors
    /// When no owner of a partition answers.
    pub async fn bucket_size(&self, name: &str) -> Result<BucketSize, Error> {
        self.core.wait_until_connected(None).await?;
        let partitions = self.topology().partitions();
        let step = partitions.div_ceil(SAMPLED_PARTITIONS) as usize;
        let requests = (0..partitions).step_by(step).map(|ring_partition| {
            let request = Request::Sample(SampleRequest {
                bucket: name.to_owned(),
                ring_partition,
                timeout_ms: 0,
            });
            let request =
                AdminRequest::new(self, request, Route::Owners, |response| match response {
                    Response::Sample(sample) => Some(sample),
                    _ => None,
                });
            request.into_future()
        });
        let requests: Vec<_> = requests.collect();
        let samples = stream::iter(requests).buffer_unordered(SAMPLES_AT_ONCE);
        Ok(estimate(
            &samples.try_collect::<Vec<_>>().await?,
            partitions,
        ))
    }
}

/// Scales the samples together. One that a single partition key fills covers next to nothing of its
/// partition, and would alone give an absurd number.
fn estimate(samples: &[Sample], partitions: u32) -> BucketSize {
    let covered = |sample: &Sample| sample.covered.map_or(1 << u32::BITS, u128::from);
    let covered: u128 = samples.iter().map(covered).sum();
    let whole = u128::from(partitions) << u32::BITS;
    let scaled = |of: fn(&Sample) -> u64| {
        let found: u128 = samples.iter().map(of).map(u128::from).sum();
        let all = found.saturating_mul(whole).checked_div(covered);
        u64::try_from(all.unwrap_or(found)).unwrap_or(u64::MAX)
    };
    BucketSize {
        keys: scaled(|sample| sample.keys),
        bytes: scaled(|sample| sample.bytes),
        is_exact: covered == whole,
    }
}

impl NewBucket {
    /// Sets the kind of the bucket. The default is [`Kind::Value`].
    pub fn kind(mut self, kind: Kind) -> Self {
        self.bucket.kind = kind;
        self
    }

    /// Creates a bucket of maps for [documents](crate::Documents) of the type `T`, and declares
    /// their *shape*: how each field merges, and what its reader needs. With a shape, the gateway
    /// and the commands read and write the documents as plain JSON, and refuse what `T` could not
    /// read. No Rust program is ever refused because of a shape.
    ///
    /// The shape is united with the one that the bucket has, so two releases of a program, or
    /// several types, can share the bucket. A field about which they disagree becomes untyped.
    ///
    /// The call never fails for its shape. A conflict is a [notice](crate::Notice), and so is a
    /// shape that cannot be stored now: during an upgrade, without a majority of the nodes, or
    /// without the right `manage`.
    pub fn documents<T: Serialize + DeserializeOwned>(mut self) -> Self {
        let known = self.shape.take().into_iter();
        self.shape = Some(known.fold(shape_of::<T>(), Shape::united));
        self.kind(Kind::Map)
    }

    /// Creates a bucket of [strong keys and leases](crate::StrongBucket). The only other option of
    /// such a bucket is n.
    pub fn strong(mut self) -> Self {
        self.is_strong = true;
        self
    }

    /// Lets stand-ins accept writes for owners that are down, unless a write says otherwise. The
    /// default is `false`.
    pub fn sloppy(mut self, sloppy: bool) -> Self {
        self.bucket.sloppy = sloppy;
        self
    }

    /// Sets the policy for concurrently written values. By default, all are kept as siblings.
    pub fn siblings(mut self, siblings: Siblings) -> Self {
        self.bucket.siblings = siblings;
        self
    }

    /// Lets whole keys expire, whatever their kind. A time to live then applies to the key, and can
    /// be [extended](crate::Bucket::extend). This setting cannot be changed later.
    ///
    /// Writes to such a bucket take an extra round trip between nodes. If a `Renewed` bucket gets a
    /// default time to live later, each key gets it with its next write, unless the key's time to
    /// live was removed. A write never shortens the time to live by renewing it.
    ///
    /// ```no_run
    /// # async fn run(client: starling::Client) -> Result<(), starling::Error> {
    /// use starling::{KeyExpiry, Kind};
    ///
    /// let month = std::time::Duration::from_secs(30 * 24 * 3_600);
    /// let carts = client.create_bucket("carts").kind(Kind::Map);
    /// carts.key_expiry(KeyExpiry::Renewed).ttl(month).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn key_expiry(mut self, key_expiry: KeyExpiry) -> Self {
        self.bucket.key_expiry = Some(key_expiry);
        self
    }

    /// Sets the time to live of the writes that ask for none.
    pub fn ttl(self, ttl: Duration) -> Self {
        self.setting(BucketSetting::Ttl(Some(ttl)))
    }

    /// Sets a default for its requests: r, w, the durability or the time to live.
    pub fn setting(mut self, setting: BucketSetting) -> Self {
        match setting {
            // The request has fields of its own for these two.
            BucketSetting::Sloppy(sloppy) => self.bucket.sloppy = sloppy,
            BucketSetting::Siblings(siblings) => self.bucket.siblings = siblings,
            other => self.bucket.settings.push(other),
        }
        self
    }

    /// Sets how many replicas each key has, 1 to 7. The default is that of the cluster.
    pub fn n(mut self, n: u8) -> Self {
        self.n = Some(n);
        self
    }

    /// Sets how long the request may take, all attempts together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl IntoFuture for NewBucket {
    type Output = Result<BucketProperties, Error>;
    type IntoFuture = OperationFuture<BucketProperties>;

    fn into_future(self) -> Self::IntoFuture {
        let Self {
            client,
            mut bucket,
            is_strong,
            n,
            timeout,
            shape,
        } = self;
        Box::pin(async move {
            wire::validate_bucket_name(&bucket.name)?;
            let timeout = client.core.wait_until_connected(timeout).await?;
            bucket.n = n.unwrap_or_else(|| client.topology().ring().layout().n().into());
            let options = CallOptions {
                route: Route::Any,
                access: Access::Write,
                timeout,
                operation: None,
            };
            let request = if is_strong {
                strong_creation(bucket)?
            } else {
                Request::CreateBucket(bucket)
            };
            let reply = client.core.call(options, request).await?;
            match reply.response {
                Response::Bucket(bucket) => {
                    client
                        .core
                        .change_map(|map| map.with_bucket(bucket.clone()));
                    if let Some(shape) = shape
                        && let Some(notice) = client.declare_shape(&bucket.name, &shape).await
                    {
                        client.core.listener.report(&notice);
                    }
                    Ok(bucket)
                }
                _ => Err(Error::unexpected(reply.node, Outcome::MaybeApplied)),
            }
        })
    }
}

fn strong_creation(bucket: CreateBucket) -> Result<Request, Error> {
    let has_defaults =
        bucket.sloppy || bucket.siblings != Siblings::default() || !bucket.settings.is_empty();
    if bucket.key_expiry.is_some() {
        let message = "a strong key expires if its write has a time to live; nothing was created: \
                       leave out the bucket's expiry of keys";
        return Err(Error::local(ErrorKind::BadRequest, message));
    }
    if has_defaults || bucket.kind != Kind::Value {
        let message = "a strong bucket holds values, and every request needs a majority and is \
                       synced; nothing was created: set only its n";
        return Err(Error::local(ErrorKind::BadRequest, message));
    }
    let CreateBucket { name, n, .. } = bucket;
    Ok(Request::CreateStrongBucket { name, n })
}

const SAMPLED_PARTITIONS: u32 = 256;
const SAMPLES_AT_ONCE: usize = 4;

#[cfg(test)]
mod tests {
    use super::{Sample, estimate};

    #[test]
    fn samples_are_scaled_by_what_they_cover_together() {
        let sample = |keys, covered| Sample {
            keys,
            bytes: 10 * keys,
            covered,
        };
        let exact = estimate(&[sample(3, None), sample(4, None)], 2);
        assert_eq!((exact.keys, exact.bytes, exact.is_exact), (7, 70, true));
        let halves = estimate(&[sample(100, Some(1 << 31)), sample(1_000, Some(0))], 2);
        assert_eq!((halves.keys, halves.is_exact), (4_400, false));
        assert_eq!(estimate(&[sample(5, Some(0))], 1).keys, 5);
    }
}
