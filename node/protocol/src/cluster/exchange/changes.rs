//! Changes of the agreed state that begin at this node.

use super::{Exchange, Known};
use crate::access::AccessRules;
use crate::cluster::{
    BucketError, BucketProperties, BucketRecord, BucketStamp, Changed, ClusterState, Creation,
    Gate, RingPlan, StateError,
};
use crate::time::Moment;
use ring::RingState;

impl Exchange {
    /// Creates a bucket, or confirms one with the same properties.
    ///
    /// # Errors
    /// As for [`Buckets::create`](crate::cluster::Buckets::create), before the node
    /// belongs to a cluster, and when the state would be too large.
    pub fn create_bucket(
        &mut self,
        now: Moment,
        name: &str,
        properties: BucketProperties,
    ) -> Result<(Creation, BucketRecord), BucketError> {
        let stamp = BucketStamp {
            wall_ms: now.wall_ms,
            node: self.here.node,
        };
        let known = self.state.as_ref().ok_or(BucketError::NotInitialised)?;
        let mut state = known.state.clone();
        let creation = state.buckets.create(name, properties, stamp)?;
        let record = state
            .buckets
            .of_name(name)
            .ok_or(BucketError::Malformed)?
            .clone();
        if creation == Creation::Created {
            let buckets = state.buckets.len();
            let grown = Known::of(state, self.here);
            self.state = Some(grown.map_err(|_too_large| BucketError::Full { buckets })?);
            self.handle_changed(
                now,
                Changed {
                    buckets: true,
                    ..Changed::default()
                },
            );
        }
        Ok((creation, record))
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
        self.change(now, changed, |it| change(&mut it.gate, &mut it.access))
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
