//! Changes of the agreed state that begin at this node.

use super::{Exchange, Known};
use crate::service::access::AccessRules;
use crate::service::cluster::{
    BucketError, BucketProperties, BucketRecord, BucketStamp, Buckets, Changed, ClusterState,
    Creation, Gate, RingPlan, StateError,
};
use common::time::Moment;
use ring::RingState;
use wire::BucketChange;

impl Exchange {
    /// Creates a bucket, or confirms one with the same properties.
    ///
    /// # Errors
    /// As for [`Buckets::create`], before the node belongs to a cluster, and when the state would
    /// be too large.
    pub fn create_bucket(
        &mut self,
        now: Moment,
        name: &str,
        properties: BucketProperties,
    ) -> Result<(Creation, BucketRecord), BucketError> {
        self.change_buckets(now, |buckets, stamp| {
            let creation = buckets.create(name, properties, stamp)?;
            Ok((creation, buckets.find(name)?.clone()))
        })
    }

    /// Changes, empties or drops a bucket. Returns whether anything changed.
    ///
    /// # Errors
    /// As for [`Buckets::change`], and as for [`Exchange::create_bucket`].
    pub fn change_bucket(
        &mut self,
        now: Moment,
        name: &str,
        change: &BucketChange,
    ) -> Result<bool, BucketError> {
        self.change_buckets(now, |buckets, stamp| {
            let before = buckets.of_name(name).cloned();
            buckets.change(name, change, stamp)?;
            Ok(buckets.of_name(name) != before.as_ref())
        })
    }

    fn change_buckets<T>(
        &mut self,
        now: Moment,
        change: impl FnOnce(&mut Buckets, BucketStamp) -> Result<T, BucketError>,
    ) -> Result<T, BucketError> {
        let stamp = BucketStamp {
            wall_ms: now.wall_ms,
            node: self.here.node,
        };
        let state = self.state().ok_or(BucketError::NotInitialised)?;
        let mut changed_buckets = state.buckets.clone();
        let result = change(&mut changed_buckets, stamp)?;
        let changed = Changed {
            buckets: true,
            ..Changed::default()
        };
        let buckets = changed_buckets.len();
        let stored = self.change(now, changed, |state| state.buckets = changed_buckets);
        stored.map_err(|_too_large| BucketError::Full { buckets })?;
        Ok(result)
    }

    /// Changes the ring or the plan for it, and tells all peers. Returns whether anything changed.
    ///
    /// # Errors
    /// When the state would be too large. It is unchanged then.
    pub fn change_ring(
        &mut self,
        now: Moment,
        change: impl FnOnce(&mut RingState, &mut RingPlan),
    ) -> Result<bool, StateError> {
        let changed = Changed {
            ring: true,
            ..Changed::default()
        };
        self.change(now, changed, |state| {
            if let Some(ring) = &mut state.ring {
                change(ring, &mut state.plan);
            }
        })
    }

    /// Changes the gate or the access rules, like [`Exchange::change_ring`].
    ///
    /// # Errors
    /// When the state would be too large. It is unchanged then.
    pub fn change_access(
        &mut self,
        now: Moment,
        change: impl FnOnce(&mut Gate, &mut AccessRules),
    ) -> Result<bool, StateError> {
        let changed = Changed {
            access: true,
            ..Changed::default()
        };
        self.change(now, changed, |state| {
            change(&mut state.gate, &mut state.access);
        })
    }

    fn change(
        &mut self,
        now: Moment,
        changed: Changed,
        change: impl FnOnce(&mut ClusterState),
    ) -> Result<bool, StateError> {
        let Some(known) = &self.state else {
            return Ok(false);
        };
        let mut state = known.state.clone();
        change(&mut state);
        if state == known.state {
            return Ok(false);
        }
        self.state = Some(Known::of(state, self.here)?);
        self.handle_changed(now, changed);
        Ok(true)
    }
}
