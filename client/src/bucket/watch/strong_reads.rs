//! Reads the strong keys that may have changed. Their rows also hold proposals that lose, so only a
//! read by a majority tells what was chosen.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_bytes::ByteBuf;

use super::changes::{Event, Raw};
use super::plan::Plan;
use crate::call::{CallOptions, Route};
use crate::error::Error;
use crate::key_target::KeyTarget;
use wire::{Key, Outcome, Request, Response, State, StrongAction, StrongRequest, StrongResponse};

/// The versions that some strong keys of a partition were last reported with; 0 for none.
#[derive(Debug, Default)]
pub(super) struct StrongReads(BTreeMap<Key, u64>);

impl StrongReads {
    /// Returns the events of these keys. A read or a refused write may propose a value again, which
    /// is no news.
    pub(super) async fn read(
        &mut self,
        plan: &Plan,
        partition: u32,
        keys: Vec<Key>,
    ) -> Result<Vec<Event<Raw>>, Error> {
        if self.0.len() > REMEMBERED {
            self.0.clear();
        }
        let reads = keys.into_iter().map(async |key| {
            let entry = plan
                .persist(partition, || get(&plan.options.target, &key))
                .await?;
            Ok::<_, Error>((key, entry))
        });
        let reads = stream::iter(reads.collect::<Vec<_>>()).buffered(READS_AT_ONCE);
        let mut events = Vec::new();
        for (key, entry) in reads.try_collect::<Vec<_>>().await? {
            let version = entry.as_ref().map_or(0, |(_, version)| *version);
            if self.0.insert(key.clone(), version) != Some(version) {
                events.push(match entry {
                    Some((value, _)) => Event::Changed {
                        key,
                        value: Raw {
                            version,
                            ..State::Value(vec![value]).into()
                        },
                        context: None,
                        expires: None,
                    },
                    None => Event::Removed { key },
                });
            }
        }
        Ok(events)
    }
}

async fn get(bucket: &KeyTarget, key: &Key) -> Result<Option<(ByteBuf, u64)>, Error> {
    let request = Request::Strong(StrongRequest {
        bucket: bucket.bucket.clone(),
        key: key.clone(),
        action: StrongAction::Get,
        operation: bucket.client.next_operation(),
        age_ms: 0,
        timeout_ms: 0,
    });
    let reply = bucket
        .client
        .call(CallOptions::read(Route::Owners, None), request)
        .await?;
    let Response::Strong(StrongResponse::Entry { value, version, .. }) = reply.response else {
        return Err(Error::unexpected(reply.node, Outcome::NotApplied));
    };
    Ok(value.map(|value| (value, version)))
}

const REMEMBERED: usize = 64;
const READS_AT_ONCE: usize = 16;
