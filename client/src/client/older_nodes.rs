//! Requests about indexes that a node of 0.6.0 cannot decode, because it has no index within
//! partition keys.

use crate::error::{Error, ErrorKind};
use wire::Request;

/// Returns the request to send after a node has answered that it does not know `request`. While
/// such a node runs, the gate is closed, so its list of indexes is complete.
pub(super) fn substitute(request: Request, refusal: Error) -> Result<Request, Error> {
    match request {
        Request::IndexDefinitions { name, .. } => Ok(Request::IndexDefinitions {
            name,
            includes_within: false,
        }),
        Request::ChangeBucket { change, .. } if change.declares_index_within() => {
            Err(refusal.reworded_as(Error::local(ErrorKind::BadRequest, UPGRADE_FIRST)))
        }
        _ => Err(refusal),
    }
}

const UPGRADE_FIRST: &str = "a node runs 0.6.0, which has no index within partition keys; no index \
    was created: upgrade all nodes, and run `starling upgrade finish`";
