//! Changes of the agreed state that begin at this node.

use super::{Exchange, Known};
use crate::service::access::AccessRules;
use crate::service::cluster::{Changed, ClusterState, Gate, RingPlan, StateError};
use common::time::Moment;
use ring::RingState;

impl Exchange {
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
