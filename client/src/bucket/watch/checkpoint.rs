//! Keeps the cursor of one partition in a register.

use serde_bytes::ByteBuf;

use super::plan::Plan;
use crate::bucket::kinds::Register;
use crate::context::Context;
use crate::error::Error;
use crate::key_target::{KeyTarget, cursor};
use wire::WatchStart;

/// The register with the cursor of a partition.
pub(super) struct Checkpoint {
    partition: u32,
    register: Register,
    /// Each cursor overwrites the one before it, whatever the clocks of the nodes say.
    context: Context,
}

impl Checkpoint {
    /// Returns the checkpoint of a partition, if the watch has any, and moves `start` to it.
    pub(super) async fn load(
        plan: &Plan,
        partition: u32,
        start: &mut WatchStart,
    ) -> Result<Option<Self>, Error> {
        let Some(target) = &plan.options.checkpoints else {
            return Ok(None);
        };
        let register = register_of(target, &partition.to_string());
        let found = plan.persist(partition, || register.read()).await?;
        if let Some(text) = found.value() {
            let text = str::from_utf8(text).ok().ok_or_else(cursor::damaged)?;
            (_, *start) = plan.options.parse_cursor(text)?;
        }
        let context = found.context().clone();
        Ok(Some(Self {
            partition,
            register,
            context,
        }))
    }

    pub(super) async fn save(&mut self, plan: &Plan, cursor: String) -> Result<(), Error> {
        let write = || self.register.set(cursor.clone()).context(&self.context);
        self.context = plan.persist(self.partition, write).await?.context().clone();
        Ok(())
    }
}

/// Returns one of the registers of a watch.
pub(super) fn register_of(target: &KeyTarget, sort: &str) -> Register {
    Register::new(KeyTarget {
        key: target.sibling(&ByteBuf::from(sort)),
        ..target.clone()
    })
}
