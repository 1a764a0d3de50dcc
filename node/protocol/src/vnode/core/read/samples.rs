//! Reading a sample of a set or a list, from which its length is estimated.

use std::ops::ControlFlow;

use crate::base::marks::samples;
use crate::base::messages::{Range, Refusal};
use crate::base::storage::{Source, SourceError, Table, decode_keyed};
use crate::vnode::core::Limits;
use crate::vnode::core::clears::Clears;
use crate::vnode::core::read::{Selected, add_clears, read_range, without_bodies};
use crdt::kinds::rules::RowLayout;

/// Reads all rows of a set or a list up to the limit, or else a sample of the rows with the
/// smallest hashes. Sampled list items come without their bodies.
pub(super) fn read(
    source: &dyn Source,
    range: &Range,
    clears: &Clears,
    limits: &Limits,
) -> Result<Result<Selected, Refusal>, SourceError> {
    let (from, to) = samples::marks_range(&range.from);
    let mut keys = Vec::new();
    let mut bound = samples::MARKED_BELOW;
    source.scan(Table::Meta, &from, &to, &mut |entry, _| {
        let Some((hash, key)) = samples::row_of_mark(&range.from, entry) else {
            return ControlFlow::Continue(());
        };
        if keys.len() == samples::MARKS {
            bound = hash;
            return ControlFlow::Break(());
        }
        keys.push(key);
        ControlFlow::Continue(())
    })?;
    // The sample did not overflow, so the collection may be small enough to count exactly.
    if bound == samples::MARKED_BELOW {
        let all = read_range(source, range, None, clears, limits)?;
        if all.as_ref().is_ok_and(|all| all.until.is_none()) {
            return Ok(all);
        }
    }
    let mut rows = Vec::with_capacity(keys.len());
    for key in keys {
        if let Some(stored) = source.get(Table::Data, &key)? {
            let mut keyed = decode_keyed(&key, &stored)?;
            clears.hide(&keyed.key, &mut keyed.row);
            let is_item = matches!(keyed.key.leaf().rules().rows, RowLayout::Items(_));
            rows.push(if is_item {
                without_bodies(&keyed)
            } else {
                keyed
            });
        }
    }
    rows.sort_by(|a, b| a.key.cmp(&b.key));
    add_clears(source, &range.from, &range.to, clears, &mut rows)?;
    Ok(Ok(Selected {
        rows,
        sampled: Some(bound),
        ..Selected::default()
    }))
}
