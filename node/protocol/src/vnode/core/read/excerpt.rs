//! Reads the rows of an excerpt ([`crate::base::excerpts`]).

use std::ops::ControlFlow;

use super::{Selected, add_clears, sort, split_surplus, surplus_budget, without_bodies};
use crate::base::excerpts::Sample;
use crate::base::messages::{Excerpt, Refusal};
use crate::base::storage::{Budget, Source, SourceError, Table, decode_keyed};
use crate::vnode::core::Limits;
use crate::vnode::core::clears::Clears;
use crdt::kinds::Leaf;

pub(super) fn read(
    source: &dyn Source,
    excerpt: &Excerpt,
    clears: &Clears,
    limits: &Limits,
) -> Result<Result<Selected, Refusal>, SourceError> {
    let mut selected = Selected::default();
    let rows = &mut selected.rows;
    let mut budget = Budget::whole(usize::MAX).within(limits.message_bytes);
    let mut surplus = surplus_budget(limits);
    let named = excerpt.named().map(|range| (range, None));
    let samples = excerpt.samples();
    let samples = samples.map(|range| (range, Some(Sample::default())));
    for ((from, to), mut sample) in named.chain(samples) {
        source.try_scan(Table::Data, &from, &to, &mut |key, stored| {
            let mut keyed = decode_keyed(key, stored)?;
            let is_gone = clears.hide(&keyed.key, &mut keyed.row) && keyed.row.is_empty();
            if is_gone || (sample.is_some() && excerpt.names(&keyed.key)) {
                return Ok(ControlFlow::Continue(()));
            }
            if sample.is_some() && [Leaf::Register, Leaf::Value].contains(&keyed.key.leaf()) {
                keyed = without_bodies(&keyed);
                budget.spend(key, &[]);
            } else {
                let (counted, further) = split_surplus(&keyed.row, stored.len());
                budget.spend_bytes(key.len() + counted);
                surplus.spend_bytes(further);
            }
            let is_last = sample.as_mut().is_some_and(|all| all.ends_with(&keyed));
            rows.push(keyed);
            Ok(match is_last || budget.is_spent() || surplus.is_spent() {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            })
        })?;
        if budget.is_spent() || surplus.is_spent() {
            return Ok(Err(Refusal::TooLarge));
        }
    }
    sort(rows);
    let key = &excerpt.key;
    add_clears(source, key.as_bytes(), &key.end(), clears, rows)?;
    Ok(Ok(selected))
}
