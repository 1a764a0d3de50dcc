//! The failures of finds.

use super::operations::{Work, of_refusal};
use super::{bad_request, with_code};
use crate::base::messages::Refusal;
use wire::{Failure, FailureCode, FindRequest, Index, IndexOrder};

pub(crate) fn unknown_index(FindRequest { bucket, field, .. }: &FindRequest) -> Failure {
    let message = format!(
        "field {field} of bucket {bucket} has no index; nothing was read: compare the spelling \
         with `starling index list`, or create the index with `starling index create` \
         (`create_index` in a program)"
    );
    with_code(FailureCode::UNKNOWN_INDEX, bad_request(&message))
}

pub(crate) fn wrong_order(Index { field, order }: &Index) -> Failure {
    let advice = match order {
        IndexOrder::Text => "for a range of numbers, drop the index and create one of numbers",
        IndexOrder::Numbers => "search for a number or a range of numbers",
    };
    bad_request(&format!(
        "field {field} has an index of {order}; nothing was read: {advice}"
    ))
}

pub(crate) fn find_refused(refusal: Refusal) -> Failure {
    of_refusal(refusal, Work::Read)
}
