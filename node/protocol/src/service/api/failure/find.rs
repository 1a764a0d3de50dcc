//! The failures of finds.

use super::operations::{Work, of_refusal};
use super::{bad_request, with_code};
use crate::base::messages::Refusal;
use wire::{Condition, Failure, FailureCode, FindRequest, IndexDefinition, ValueOrder};

pub(crate) fn unknown_index(
    FindRequest { bucket, field, .. }: &FindRequest,
    mut indexes: impl Iterator<Item = IndexDefinition>,
) -> Failure {
    let advice = match indexes.find(|index| index.field == *field) {
        Some(index) => format!("find by {}, the name of this field's index", index.name),
        None => "compare the spelling with `starling index list`, or create the index with \
                 `starling index create` (`create_index` in a program)"
            .to_owned(),
    };
    let message = format!("bucket {bucket} has no index named {field}; nothing was read: {advice}");
    with_code(FailureCode::UNKNOWN_INDEX, bad_request(&message))
}

pub(crate) fn partition_key_missing(index: &IndexDefinition) -> Failure {
    bad_request(&format!(
        "{index}, and the find names no partition key; nothing was read: name one with `within`, \
         or create an ordinary index under another name"
    ))
}

pub(crate) fn index_spans_partition_keys(index: &IndexDefinition) -> Failure {
    let wanted = match index.members() {
        [] => "one value",
        _ => "one value for each member",
    };
    bad_request(&format!(
        "{index}, which finds only equal values within a partition key; nothing was read: give \
         {wanted}, or create another index with `--within-partition-key` (`within_partition_key` \
         in a program)"
    ))
}

pub(crate) fn unsuitable_index(find: &FindRequest, index: &IndexDefinition) -> Failure {
    let leading = find.leading();
    let conditions = leading.len() + usize::from(find.condition != Condition::ANY);
    let misfit = leading.iter().zip(index.members()).find(|(value, member)| {
        value
            .as_ref()
            .is_some_and(|value| member.order.term(value).is_none())
    });
    let order = misfit.map_or_else(
        || index.order_of(leading.len()),
        |(_, member)| Some(member.order),
    );
    let advice = match order {
        _ if index.members().is_empty() && leading.contains(&None) => {
            "`None` is not stored, so search for a value, or create a compound index"
        }
        _ if conditions > index.members().len().max(1) => {
            "give one condition, or one for each member of a compound index, and filter the hits"
        }
        Some(ValueOrder::Text) => "for a range of numbers, create an index of numbers",
        Some(ValueOrder::Times) => "search for times such as 2027-01-04 or 2027-01-04T09:30:00Z",
        _ => "search for a number or a range of numbers, or create an index of text",
    };
    bad_request(&format!("{index}; nothing was read: {advice}"))
}

pub(crate) fn find_refused(refusal: Refusal) -> Failure {
    of_refusal(refusal, Work::Read)
}
