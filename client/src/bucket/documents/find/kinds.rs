//! Refuses a find without a type if its field is a counter, or of another kind that no index holds.
//!
//! Only the documents show the kind of a field. The nodes' counts of skipped values merely say when
//! to look, and an index with any entry is never refused, so that a stray write stops no find.

use std::time::Duration;

use super::refusal;
use super::steps::ask;
use crate::answers::ReadAnswer;
use crate::bucket::Bucket;
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::operations::Query;
use wire::{Condition, FindExtension, FindRequest, IndexDefinition, Kind, Misfit, Part, Pick};

/// Call this after a find without candidates in an index that has skipped values.
pub(super) async fn check_kind(
    target: &KeyTarget,
    request: &FindRequest,
    index: &IndexDefinition,
    timeout: Duration,
) -> Result<(), Error> {
    let look = Box::pin(look(target, request, index, timeout));
    // The find has its answer, which a failure of these requests does not change.
    match tokio::time::timeout(timeout / 2, look).await {
        Ok(Ok(Some(problem))) => Err(refusal(problem)),
        _ => Ok(()),
    }
}

async fn look(
    target: &KeyTarget,
    request: &FindRequest,
    index: &IndexDefinition,
    timeout: Duration,
) -> Result<Option<String>, Error> {
    let within = request
        .partition_key()
        .filter(|_| index.is_within_partition_key);
    let any = FindRequest {
        condition: Condition::ANY,
        cursor: None,
        limit: 1,
        lacking: None,
        extension: Some(FindExtension {
            within: within.map(|key| key.to_vec().into()),
            ..FindExtension::default()
        }),
        ..request.clone()
    };
    if !ask(target, &any, timeout).await?.page.candidates.is_empty() {
        return Ok(None);
    }
    let bucket = Bucket::new(target.client.clone(), target.bucket.clone());
    let mut keys = bucket.keys();
    for _ in 0..SAMPLE_SIZE {
        let Some(key) = keys.try_next().await? else {
            break;
        };
        let field = Part::Excerpt(vec![Pick::Field(index.field.names().to_vec())]);
        let read = Query::new(bucket.target(&key), Kind::Map, field, ReadAnswer::any).await?;
        if let Err(misfit @ Misfit::Kind(_)) = index.is_stored_in(read.value()) {
            return Ok(Some(format!(
                "the index is empty, and field `{}` of document {key} {misfit}; copy the value \
                 into a register, and index that",
                index.field
            )));
        }
    }
    Ok(None)
}

const SAMPLE_SIZE: usize = 100;
