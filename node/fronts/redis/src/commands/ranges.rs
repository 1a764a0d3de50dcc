//! The commands on ranges of a sorted set: by rank, by score, or by the bytes of its members.

use std::ops::{Bound, RangeBounds};

use bytes::Bytes;

use super::{Outcome, Reads, indexes, upper_case};
use crate::entry::{Entry, SortedSet, integer, score};
use crate::resp::Reply;

/// What the two ends of a range are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Ascending,
    Descending,
}

enum Range<'a> {
    Ranks(i64, i64),
    Scores(Bound<f64>, Bound<f64>),
    /// `None` if the range begins at `+` or ends at `-`.
    Members(Option<Ends<'a>>),
}

type Ends<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Runs `ZRANGE`, or an older command such as `ZRANGEBYSCORE`, whose name implies the options in
/// `named`.
pub(super) fn range(entry: &Entry, words: &[Bytes], named: Option<(By, Order)>) -> Outcome {
    let (mut by, mut order) = named.unzip();
    let (mut has_scores, mut offset, mut count) = (false, 0, -1);
    let mut options = words[2..].iter();
    while let Some(option) = options.next() {
        let mut number = || integer(options.next().ok_or_else(Reply::syntax_error)?);
        match &*upper_case(option) {
            "WITHSCORES" => has_scores = true,
            "LIMIT" => (offset, count) = (number()?, number()?),
            "REV" if order.is_none() => order = Some(Order::Descending),
            "BYSCORE" if by.is_none() => by = Some(By::Score),
            "BYLEX" if by.is_none() => by = Some(By::Lex),
            _ => return Err(Reply::syntax_error()),
        }
    }
    let (by, order) = (by.unwrap_or(By::Rank), order.unwrap_or(Order::Ascending));
    if (by == By::Rank && count != -1) || (by == By::Lex && has_scores) {
        return Err(Reply::syntax_error());
    }
    let range = match order {
        Order::Descending if by != By::Rank => Range::parse(by, &words[1], &words[0])?,
        _ => Range::parse(by, &words[0], &words[1])?,
    };
    let all = |number: i64| usize::try_from(number).unwrap_or(usize::MAX);
    let skipped = if by == By::Rank { 0 } else { all(offset) };
    let found = range.select(entry.sorted_set()?, order).into_iter();
    let found = found.skip(skipped).take(all(count));
    Ok(if has_scores {
        let pairs = found.flat_map(|(member, score)| [Reply::Bulk(member), Reply::Double(score)]);
        Reply::Pairs(pairs.collect())
    } else {
        Reply::Array(found.map(|(member, _)| Reply::Bulk(member)).collect())
    })
}

/// Returns the part of its key that a `ZRANGE` or `ZREVRANGE` with these arguments reads.
pub(super) fn reads(words: &[Bytes], mut order: Order) -> Reads {
    for option in &words[2..] {
        match &*upper_case(option) {
            "WITHSCORES" => {}
            "REV" => order = Order::Descending,
            _ => return Reads::Everything,
        }
    }
    match (integer(&words[0]), integer(&words[1]), order) {
        (Ok(first), Ok(last), Order::Ascending) => Reads::Ranks(first, last),
        // Rank 0 from the top is rank -1 from the bottom.
        (Ok(first), Ok(last), Order::Descending) => Reads::Ranks(!last, !first),
        _ => Reads::Everything,
    }
}

pub(super) fn count(entry: &Entry, words: &[Bytes], by: By) -> Outcome {
    let range = Range::parse(by, &words[0], &words[1])?;
    Ok(Reply::count(
        range.select(entry.sorted_set()?, Order::Ascending).len(),
    ))
}

pub(super) fn remove(entry: &mut Entry, words: &[Bytes], by: By) -> Outcome {
    let range = Range::parse(by, &words[0], &words[1])?;
    entry.change_sorted_set(|members| {
        let found = range.select(members, Order::Ascending);
        Reply::count(found.iter().filter_map(|it| members.remove(&it.0)).count())
    })
}

/// Returns the members sorted by score, with ties broken by their bytes.
pub(super) fn in_order(members: &SortedSet) -> Vec<(Bytes, f64)> {
    let scored = members
        .iter()
        .map(|(member, it)| (member.clone(), it.score));
    let mut sorted = Vec::from_iter(scored);
    sorted.sort_by(|first, second| first.1.total_cmp(&second.1));
    sorted
}

impl<'a> Range<'a> {
    fn parse(by: By, min: &'a [u8], max: &'a [u8]) -> Result<Self, Reply> {
        let of_score = |word: &[u8]| {
            let end = match word {
                [b'(', number @ ..] => score(number).map(Bound::Excluded),
                number => score(number).map(Bound::Included),
            };
            end.ok_or_else(|| Reply::error("min or max is not a float"))
        };
        let of_member = |word: &'a [u8], open: &[u8]| match word {
            [b'(', member @ ..] => Ok(Some(Bound::Excluded(member))),
            [b'[', member @ ..] => Ok(Some(Bound::Included(member))),
            b"-" | b"+" => Ok((word == open).then_some(Bound::Unbounded)),
            _ => Err(Reply::error("min or max not valid string range item")),
        };
        Ok(match by {
            By::Rank => Self::Ranks(integer(min)?, integer(max)?),
            By::Score => Self::Scores(of_score(min)?, of_score(max)?),
            By::Lex => Self::Members(of_member(min, b"-")?.zip(of_member(max, b"+")?)),
        })
    }

    fn select(&self, members: &SortedSet, order: Order) -> Vec<(Bytes, f64)> {
        let mut all = in_order(members);
        if order == Order::Descending {
            all.reverse();
        }
        match *self {
            Self::Ranks(first, last) => {
                return all.drain(indexes(first, last, all.len())).collect();
            }
            Self::Scores(min, max) => all.retain(|(_, score)| (min, max).contains(score)),
            Self::Members(ends) => {
                all.retain(|(member, _)| {
                    ends.is_some_and(|ends| RangeBounds::<[u8]>::contains(&ends, &member[..]))
                });
            }
        }
        all
    }
}
