//! Offers to a maximum, a minimum or a sketch that do not change its value.
//!
//! Such an offer is written all the same. A concurrent removal may take away the versions that
//! outdo the offer, and must leave the offer itself.
//!
//! ```text
//!   offer 9, 3, 5    {9} -> {9, 3} -> {9, 5}       a removal that has seen only 9 leaves 5
//! ```

use bytes::Bytes;

use crdt::kinds::rules::{Update, UpdateError};
use crdt::kinds::{Edit, Leaf, extremum, hll};
use crdt::{Context, Dot, Row};

/// Returns the edit for an offer that does not improve on `row`. The offer replaces only versions
/// that are no better. A sketch rewrites its block.
pub(super) fn outdone_offer(leaf: Leaf, row: &Row, update: &Update) -> Result<Edit, UpdateError> {
    let &Update::Offer(offer) = update else {
        return Ok(Edit::put(row, hll::Block::of(row)?.encode()));
    };
    // With this sign, the greater rank wins in both kinds.
    let rank = |number: i64| i128::from(number) * if leaf == Leaf::Max { 1 } else { -1 };
    let mut context = Context::default();
    let mut better: Vec<(i128, Dot, &Bytes)> = Vec::new();
    for (&dot, version) in row.versions() {
        match extremum::max(&row.only(dot))?
            .map(rank)
            .filter(|&held| held > rank(offer))
        {
            Some(held) => better.push((held, dot, &version.body)),
            None => context.insert(dot),
        }
    }
    let mut body = extremum::raise(&Row::default(), offer)?.and_then(|edit| edit.body);
    if let Some(&(_, dot, closest)) = better.iter().min().filter(|_| is_full(row)) {
        // The row is full, so rewrite the next better value under the new dot instead. A concurrent
        // removal then leaves at least the offer.
        context.insert(dot);
        body = Some(closest.clone());
    }
    Ok(Edit { body, context })
}

/// Returns true if the row has no room for another losing offer.
pub(super) fn is_full(row: &Row) -> bool {
    row.versions().len() >= MOST_OFFERS
}

/// Rarely reached: of n random offers, only about ln n beat all later offers and so stay in the
/// row.
const MOST_OFFERS: usize = 16;
