//! The buckets of a cluster.
//!
//! Records of the same name are joined, on every node alike. The later generation stays, then the
//! dropped one, then one that a ballot has decided, then the one with the smallest stamp, then the
//! later revision of its defaults. Emptying a bucket starts a new generation, and so does creating
//! a dropped one again. The record of a dropped bucket stays for ever: otherwise a node that was
//! away would bring the bucket back.
//!
//! Decided records of one name follow from each other. Before format 4 brought ballots, two
//! people can create one name with different properties. The later bucket is then displaced: what
//! was written to it stays on the disks and is not shown.

mod error;
mod indexes;
mod properties;
mod record;
mod shapes;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::base::keys::{DroppedBuckets, RESERVED_BUCKET};
use crate::base::proposals::term_above;
pub use error::BucketError;
pub use properties::{BucketProperties, Defaults};
use record::StrongUse;
pub use record::{BucketRecord, BucketStamp};
use ring::{BucketId, ReplicaCount};
use wire::{BucketChange, MAX_BUCKET_NAME, OperationId, validate_bucket_name};

/// Most buckets of one cluster, without dropped ones. Creating one more is refused; a state that
/// would have more is refused whole.
pub const MAX_BUCKETS: usize = 10_000;

/// All buckets, by their ids.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<BucketRecord>", into = "Vec<BucketRecord>")]
pub struct Buckets {
    records: BTreeMap<BucketId, BucketRecord>,
}

/// The result of creating a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Creation {
    /// The bucket is new.
    Created,
    /// The bucket existed, with the same properties.
    Exists,
}

impl Buckets {
    /// Creates a bucket, or confirms one with the same properties.
    ///
    /// # Errors
    /// When the name is invalid or taken, or there are too many buckets.
    pub fn create(
        &mut self,
        name: &str,
        properties: BucketProperties,
        stamp: BucketStamp,
    ) -> Result<Creation, BucketError> {
        validate_bucket_name(name).map_err(BucketError::Name)?;
        let mut record = BucketRecord::new(name, properties, stamp);
        match self.find(name) {
            Ok(known) if known.differences(properties).is_empty() => return Ok(Creation::Exists),
            Ok(known) => {
                let known = Box::new(known.clone());
                return Err(BucketError::Conflict { known });
            }
            Err(error @ BucketError::Newer { .. }) => return Err(error),
            Err(_unknown_or_dropped) if self.records.len() < MAX_BUCKETS => {}
            Err(_unknown_or_dropped) => check_count(self.len() + 1)?,
        }
        match self
            .records
            .get(&record.id)
            .filter(|known| known.name == name)
        {
            Some(dropped) => {
                record.life.generation = next_generation(dropped)?;
                record.life.last_request = dropped.life.last_request;
                record.life.earlier_counts = dropped.life.earlier_counts | 1 << u8::from(dropped.n);
                record.life.strong = strong_after(dropped, &record)?;
                record.raise_term(dropped.raised_term());
            }
            None => self.check_new_name(&record)?,
        }
        self.records.insert(record.id, record);
        Ok(Creation::Created)
    }

    /// Refuses a name whose rows could be taken for those of another, or that has no room.
    fn check_new_name(&self, new: &BucketRecord) -> Result<(), BucketError> {
        let records = &self.records;
        let before = records.range(..new.id).next_back();
        let after = records.range(new.id..).next();
        let neighbours = [
            before,
            after,
            records.first_key_value(),
            records.last_key_value(),
        ];
        let is_near = |id: BucketId| {
            let distance = id.0.wrapping_sub(new.id.0);
            distance.min(distance.wrapping_neg()) <= u32::MAX.into()
        };
        let near = neighbours
            .into_iter()
            .flatten()
            .find(|(id, _)| is_near(**id));
        let reserved = is_near(RESERVED_BUCKET).then_some("(reserved)");
        if let Some(known) = near.map(|(_, known)| known.name.as_str()).or(reserved) {
            let name = new.name.clone();
            let known = known.to_owned();
            return Err(BucketError::SameHash { name, known });
        }
        let names = records
            .values()
            .chain([new])
            .map(|record| record.name.len());
        let bytes = || names.map(|name| name + RECORD_BYTES).sum::<usize>();
        let fits = records.len() < MAX_BUCKETS || bytes() <= MAX_BYTES;
        fits.then_some(()).ok_or(BucketError::NoRoom)
    }

    /// Changes, empties or drops a bucket.
    ///
    /// # Errors
    /// When there is no such bucket, or a setting does not suit it.
    pub fn change(
        &mut self,
        name: &str,
        change: &BucketChange,
        stamp: BucketStamp,
    ) -> Result<(), BucketError> {
        if let Some(id) = change.deletion()
            && let Some(known) = self.records.get(&BucketId::of_name(name))
            && known.life.last_request == request_hash(id)
        {
            return Ok(());
        }
        let mut record = self.find(name)?.clone();
        let index_count = || self.iter().map(BucketRecord::index_count).sum();
        let shape_bytes = || {
            self.iter()
                .filter_map(BucketRecord::shape)
                .map(str::len)
                .sum()
        };
        match change {
            BucketChange::Set(settings) => record.set_defaults(record.properties().with(settings)?),
            BucketChange::RaiseTerm(term) => record.raise_term(term_above(*term, stamp.wall_ms)),
            BucketChange::CreateIndex(index) => record.create_index(index.into(), index_count())?,
            BucketChange::DefineIndex(index) => {
                record.create_index(index.clone(), index_count())?;
            }
            BucketChange::DefineIndexLackingDefaults(index) => {
                record.create_index_lacking_defaults(index, index_count())?;
            }
            BucketChange::ConfirmDefaults(index) => record.confirm_defaults(index),
            BucketChange::UniteShape(json) => record.unite_shape(json, shape_bytes())?,
            BucketChange::ReplaceShape(json) => {
                record.replace_shape(json.as_deref(), shape_bytes())?;
            }
            BucketChange::DropIndex(name) => record.drop_index(name),
            BucketChange::Empty(id) | BucketChange::EmptyAcceptingMissingOwners(id) => {
                record.life.generation = next_generation(&record)?;
                record.life.last_request = request_hash(*id);
                record.stamp = stamp;
                record.confirm_all_defaults();
            }
            BucketChange::Drop(id) | BucketChange::DropAcceptingMissingOwners(id) => {
                record.life.is_dropped = true;
                record.declared = indexes::DeclaredIndexes::default();
                record.shape = shapes::DeclaredShape::default();
                record.life.last_request = request_hash(*id);
            }
        }
        self.records.insert(record.id, record);
        Ok(())
    }

    /// Joins all records of `other`. Returns whether anything changed, and the displaced records.
    ///
    /// Two names with the same hash (a chance of 1 in 10^11 with ten thousand buckets) are joined
    /// like one name that was created twice, so that the exchange of everything else continues.
    ///
    /// # Errors
    /// When both together have too many buckets. Nothing is changed.
    pub fn join(&mut self, other: &Self) -> Result<(bool, Vec<BucketRecord>), BucketError> {
        let mut joined = self.clone();
        let mut displaced = Vec::new();
        for (id, theirs) in &other.records {
            let record = joined.records.entry(*id).or_insert_with(|| theirs.clone());
            record.join(theirs);
            let ours = self.records.get(id);
            displaced.extend(ours.filter(|ours| ours.is_rival_of(record)).cloned());
        }
        check_count(joined.len())?;
        let is_changed = joined != *self;
        *self = joined;
        Ok((is_changed, displaced))
    }

    /// Returns the records for a proposal, marked as decided: those of these names, and some that
    /// no ballot has decided yet.
    pub(crate) fn to_decide(&self, names: &[&str]) -> Self {
        let named = names.iter().filter_map(|name| self.record(name));
        let named = named.filter(|record| record.extension.is_empty());
        let records = named.chain(self.undecided().take(DECIDED_AT_ONCE));
        let decided = |record: &BucketRecord| BucketRecord {
            is_decided: true,
            ..record.clone()
        };
        Self {
            records: records.map(|record| (record.id, decided(record))).collect(),
        }
    }

    /// Returns whether some record has not been decided by a ballot.
    pub(crate) fn has_undecided(&self) -> bool {
        self.undecided().next().is_some()
    }

    /// Records with an extension are left to the version that has made them.
    fn undecided(&self) -> impl Iterator<Item = &BucketRecord> {
        let records = self.records.values();
        records.filter(|record| !record.is_decided && record.extension.is_empty())
    }

    /// The record of a name, also if the bucket is dropped.
    pub(crate) fn record(&self, name: &str) -> Option<&BucketRecord> {
        let record = self.records.get(&BucketId::of_name(name));
        record.filter(|record| record.name == name)
    }

    /// The bucket of a name.
    pub fn of_name(&self, name: &str) -> Option<&BucketRecord> {
        self.record(name).filter(|record| !record.life.is_dropped)
    }

    /// Returns the bucket of a name, if this version can serve it.
    ///
    /// # Errors
    /// When there is none, it was dropped, or a later version has made it.
    pub fn find(&self, name: &str) -> Result<&BucketRecord, BucketError> {
        let record = self.record(name);
        // The name is printed, so it must be a valid one.
        let name = || {
            validate_bucket_name(name)
                .map_or("of that name", |()| name)
                .to_owned()
        };
        match record {
            None => Err(BucketError::Unknown { name: name() }),
            Some(known) if !known.extension.is_empty() => Err(BucketError::Newer { name: name() }),
            Some(known) if known.life.is_dropped => Err(BucketError::Dropped { name: name() }),
            Some(record) => Ok(record),
        }
    }

    /// All buckets by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = &BucketRecord> {
        self.records
            .values()
            .filter(|record| !record.life.is_dropped)
    }

    /// Returns the generations whose rows may be deleted.
    pub fn dropped(&self) -> DroppedBuckets {
        let ids = || self.records.keys();
        let next_ids = ids().skip(1).chain(ids().take(1));
        let ranges = self.records.values().zip(next_ids).map(|(record, next)| {
            let count = u64::from(record.life.generation) + u64::from(record.life.is_dropped);
            // Close ids are refused, but two sides of a network partition can each create one.
            let distance = next.0.wrapping_sub(record.id.0);
            (
                record.id,
                if distance == 0 {
                    count
                } else {
                    count.min(distance)
                },
            )
        });
        ranges.collect()
    }

    /// Every replica count that is or was in use, ascending. The vnodes of a dropped bucket stay,
    /// so that all nodes have the same ones when the next bucket needs them.
    pub fn counts(&self) -> Vec<ReplicaCount> {
        let records = self.records.values();
        let earlier = records
            .clone()
            .fold(0, |all, record| all | record.life.earlier_counts);
        let earlier = (1..8).filter(|n| earlier & (1 << n) != 0);
        let earlier = earlier.filter_map(|n| ReplicaCount::new(n).ok());
        let counts: BTreeSet<_> = records.map(|record| record.n).chain(earlier).collect();
        counts.into_iter().collect()
    }

    /// Every replica count that a strong bucket has or had, ascending. The vnodes keep voting after
    /// a drop, so that a new bucket of that name continues their terms.
    pub fn strong_counts(&self) -> Vec<ReplicaCount> {
        let counts = self
            .records
            .values()
            .filter_map(|record| Some(record.life.strong?.n));
        counts.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The least term that a restore has asked for. Terms belong to vnodes, so it holds for all.
    pub(crate) fn raised_term(&self) -> u32 {
        self.records
            .values()
            .map(BucketRecord::raised_term)
            .max()
            .unwrap_or(0)
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }
}

/// Returns what a bucket remembers of strong keys when its name is used again.
fn strong_after(
    dropped: &BucketRecord,
    new: &BucketRecord,
) -> Result<Option<StrongUse>, BucketError> {
    match (dropped.life.strong, new.life.strong) {
        (Some(StrongUse { n, .. }), Some(strong)) if strong.n != n => {
            Err(BucketError::Unsuitable {
                reason: format!(
                    "bucket {} was strong with n = {n}, and with another n its versions and \
                     fencing tokens would begin again; nothing was created: keep n = {n}, or \
                     choose another name",
                    new.name
                ),
            })
        }
        (before, strong) => Ok(strong.or_else(|| {
            before.map(|strong| StrongUse {
                is_current: false,
                ..strong
            })
        })),
    }
}

fn check_count(buckets: usize) -> Result<(), BucketError> {
    let fits = buckets <= MAX_BUCKETS;
    fits.then_some(()).ok_or(BucketError::Full { buckets })
}

fn next_generation(record: &BucketRecord) -> Result<u32, BucketError> {
    let next = record.life.generation.checked_add(1);
    next.ok_or_else(|| BucketError::Unsuitable {
        reason: "this name has been used 2^32 times; nothing was changed: choose another"
            .to_owned(),
    })
}

/// Never 0, which stands for no request. A client's id is random, so this needs no mixing.
pub(crate) fn request_hash(OperationId { client, sequence }: OperationId) -> u64 {
    (client.0 ^ client.1).wrapping_add(sequence).max(1)
}

impl From<Buckets> for Vec<BucketRecord> {
    fn from(buckets: Buckets) -> Self {
        buckets.records.into_values().collect()
    }
}

/// Accepts only the form that encoding produces.
impl TryFrom<Vec<BucketRecord>> for Buckets {
    type Error = BucketError;

    fn try_from(records: Vec<BucketRecord>) -> Result<Self, BucketError> {
        check_count(
            records
                .iter()
                .filter(|record| !record.life.is_dropped)
                .count(),
        )?;
        for record in &records {
            validate_bucket_name(&record.name).map_err(BucketError::Name)?;
        }
        let named = records
            .iter()
            .all(|record| record.id == BucketId::of_name(&record.name));
        if !named || !records.is_sorted_by(|a, b| a.id < b.id) {
            return Err(BucketError::Malformed);
        }
        Ok(Self {
            records: records
                .into_iter()
                .map(|record| (record.id, record))
                .collect(),
        })
    }
}

/// The most records from before format 4 that one proposal decides. Further proposals follow.
const DECIDED_AT_ONCE: usize = 1_024;
/// The most bytes of a record beside its name.
const RECORD_BYTES: usize = 110;
/// The most bytes of all records: half of a state. The rest is for the ring and the rules, so that
/// a client that creates and drops buckets cannot keep a revocation from spreading.
const MAX_BYTES: usize = MAX_BUCKETS * (MAX_BUCKET_NAME + RECORD_BYTES);
