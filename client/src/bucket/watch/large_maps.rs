//! Replaces the parts of large maps by reads of the whole keys, for a watch of documents. The parts
//! alone would not do, because a resumed watch has no copy to apply them to.

use std::collections::BTreeSet;
use std::time::Duration;

use super::changes::{Event, Raw};
use super::plan::Plan;
use crate::clock;
use crate::context::Context;
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::operations::Query;
use wire::Key;

/// The keys of a partition that were read. A read can be ahead of the polls, so these keys are read
/// even after they have shrunk. Otherwise they could step back.
#[derive(Debug, Default)]
pub(super) struct LargeMaps(BTreeSet<Key>);

impl LargeMaps {
    pub(super) async fn read(
        &mut self,
        plan: &Plan,
        partition: u32,
        events: Vec<Event<Raw>>,
    ) -> Result<Vec<Event<Raw>>, Error> {
        let mut whole = Vec::new();
        let mut to_read = BTreeSet::new();
        let is_full = self.0.len() >= REMEMBERED;
        for event in events {
            match event {
                Event::PartChanged { key, .. }
                | Event::PartRemoved { key, .. }
                | Event::Cleared { key }
                | Event::Unreadable { key, .. } => {
                    to_read.insert(key);
                }
                Event::Changed { key, .. } | Event::Removed { key }
                    if is_full || self.0.contains(&key) =>
                {
                    to_read.insert(key);
                }
                other => whole.push(other),
            }
        }
        for key in to_read {
            if !is_full {
                self.0.insert(key.clone());
            }
            whole.push(read_key(plan, partition, key).await?);
        }
        Ok(whole)
    }
}

async fn read_key(plan: &Plan, partition: u32, key: Key) -> Result<Event<Raw>, Error> {
    let target = KeyTarget {
        key: key.clone(),
        ..plan.options.target.clone()
    };
    let read = || {
        Query::of_document(&target, |answer| Ok(answer.response))
            .monotonic()
            .r(plan.overlapping_r.max(plan.quorum))
    };
    match plan.persist(partition, read).await {
        Ok(response) if response.state.is_something() => Ok(Event::Changed {
            value: response.state.into(),
            context: Some(Context::new(&target.bucket, &key, response.context)),
            expires: response
                .ttl_ms
                .and_then(|ttl_ms| clock::wall().checked_add(Duration::from_millis(ttl_ms))),
            key,
        }),
        Ok(_) => Ok(Event::Removed { key }),
        Err(error) if error.is_about_content() => Ok(Event::Unreadable { key, error }),
        Err(error) => Err(error),
    }
}

/// Once a partition has had this many large keys, all of its changed keys are read.
const REMEMBERED: usize = 256;
