//! Reads the rows of an excerpt ([`crate::base::excerpts`]).

use std::ops::ControlFlow;

use super::{Selected, add_clears, count, sort, split_surplus, surplus_budget, without_bodies};
use crate::base::excerpts::Sample;
use crate::base::messages::{Ends, Excerpt, Refusal};
use crate::base::storage::{Budget, KeyRange, Source, SourceError, Table, decode_keyed};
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
    let named = excerpt.named().map(|range| (range, false, None));
    let samples = excerpt.samples();
    let samples = samples.map(|range| (range, false, Some(Sample::default())));
    let ends = excerpt.ends().into_iter();
    let ends = ends.flat_map(|Ends { range, first, last }| {
        let both = [(range.clone(), false, first), (range, true, last)];
        let wanted = both.into_iter().filter(|&(.., rows)| rows > 0);
        wanted.map(|(range, reverse, rows)| (range, reverse, Some(Sample::beyond(rows))))
    });
    for ((from, to), reverse, mut sample) in named.chain(samples).chain(ends) {
        let (from, to) = (&from[..], &to[..]);
        let range = KeyRange { from, to, reverse };
        source.try_scan_range(Table::Data, range, &mut |key, stored| {
            let mut keyed = decode_keyed(key, stored)?;
            let is_gone = clears.hide(&keyed.key, &mut keyed.row) && keyed.row.is_empty();
            if is_gone || (sample.is_some() && excerpt.names(&keyed.key)) {
                return Ok(ControlFlow::Continue(()));
            }
            let is_witness = sample.is_some() && !excerpt.is_between_ends(&keyed.key);
            if is_witness && [Leaf::Register, Leaf::Value].contains(&keyed.key.leaf()) {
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
    if let Some(now_ms) = excerpt.counted_at_ms() {
        match count::read(source, excerpt, now_ms, clears, limits)? {
            Ok(count) => {
                budget.spend_bytes(count.ranked.iter().map(|value| value.len()).sum());
                selected.count = Some(Box::new(count));
            }
            Err(refusal) => return Ok(Err(refusal)),
        }
        if budget.is_spent() {
            return Ok(Err(Refusal::TooLarge));
        }
    }
    Ok(Ok(selected))
}
