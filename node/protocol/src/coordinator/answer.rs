//! Builds the answer to a read from the replies of several owners.

use std::collections::BTreeMap;

use crate::base::excerpts::Unread;
use crate::base::keys::RowKey;
use crate::base::marks::samples;
use crate::base::messages::{RowsRead, Selection};
use crate::coordinator::join::{Joined, JoinedRows, join_listings};
use crate::coordinator::map_fields::share_names;
use crate::coordinator::read_repair::{dots, dots_of};
use crate::coordinator::{ReadDone, ReadOperation};
use crate::mutants::mutant;
use crdt::dots::DotSet;
use crdt::{Context, Dot};
use ring::NodeId;

/// Joins the replies into an answer. `answered` is the number of owners that count towards the
/// quorum. Moves the session's events out of `operation`.
pub(crate) fn answer(
    operation: &mut ReadOperation,
    mut replies: BTreeMap<NodeId, RowsRead>,
    answered: u8,
) -> ReadDone {
    let (reverse, is_listing, map_depth) = match &operation.selection {
        Selection::Range(range) | Selection::Page(range, _) => (range.reverse, false, None),
        Selection::Entries(_) => (false, false, None),
        Selection::Keys { .. } => (false, true, None),
        Selection::Key(_) | Selection::Row(_) | Selection::Sample(_) | Selection::Excerpt(_) => {
            (false, false, None)
        }
        Selection::Names { depth, .. } => (false, false, Some(usize::from(*depth))),
    };
    let session = operation.session.take();
    let is_in_session = session.is_some();
    let seen = session.map_or_else(DotSet::default, |seen| seen_after(seen, &replies));
    // Owners may end a page at different keys. The answer ends with the shortest page.
    let until = replies.values().filter_map(|reply| reply.until.clone());
    let until = if reverse { until.max() } else { until.min() };
    let sampled = replies.values().filter_map(|reply| reply.sampled).min();
    share_names(&mut replies, map_depth);
    let excerpt = operation.selection.excerpt();
    let mut unread = excerpt.map_or_else(Unread::default, |it| Unread::of(it, &replies));
    // A session must remember the versions that it has seen, and a count does not name them.
    // Nor does an equal clock stand for a peer's count: copied rows can be ahead of their clock.
    let has_quorum = replies.len() >= operation.r.into();
    unread.count.take_if(|_| is_in_session || !has_quorum);
    let replies = replies.into_values();
    let JoinedRows {
        mut rows,
        bases,
        context,
    } = if is_listing {
        JoinedRows {
            rows: join_listings(replies),
            bases: Context::default(),
            context: Context::default(),
        }
    } else {
        // A join keeps the first of two versions under one dot. So the replies with all values come
        // first.
        let mut joined = Joined::default();
        let mut others = Vec::new();
        for reply in replies {
            if reply.left_out.is_empty() {
                joined.add(reply);
            } else {
                others.push(reply);
            }
        }
        others.into_iter().for_each(|reply| joined.add(reply));
        if excerpt.is_some() {
            unread.add_lifetimes(joined.rows());
        }
        joined.finish()
    };
    if let Some(until) = &until {
        // An owner's page ended here, so the join would mistake later rows for removed.
        rows.retain(|key, _| match reverse {
            false => key.as_bytes() <= &until[..],
            true => key.as_bytes() >= &until[..],
        });
    }
    if let Some(bound) = sampled {
        rows.retain(|key, _| samples::hash_in(key, map_depth) < bound);
    }
    if let Some(excerpt) = excerpt {
        rows.retain(|key, _| !unread.contains(excerpt, key));
    }
    ReadDone {
        rows,
        until,
        sampled,
        unread,
        bases,
        context,
        answered,
        seen,
    }
}

/// Returns the events that a session has seen after reading the join of `replies`.
///
/// If a single reply shows exactly the versions of the join, only the smallest such clock is added.
/// The session has observed none of the other owners' extra events, and need not wait for them
/// later.
fn seen_after(mut seen: DotSet, replies: &BTreeMap<NodeId, RowsRead>) -> DotSet {
    let mut joined = Joined::default();
    for reply in replies.values() {
        joined.add(reply.clone());
    }
    let shown: Vec<(&RowKey, Dot)> = joined.rows().flat_map(dots_of).collect();
    let shows_all = |reply: &RowsRead| dots(reply).eq(shown.iter().copied());
    // An owner that has missed both a version and its removal shows the same rows as the join. If
    // the session has seen that version, the session needs the clock with the removal.
    let complete = replies
        .values()
        .filter(|reply| reply.clock.dots().covers(&seen));
    let complete = complete.filter(|reply| reply.until.is_none() && shows_all(reply));
    match complete.min_by_key(|reply| reply.clock.dots().len()) {
        Some(least) => seen.join(least.clock.dots()),
        None => replies.values().for_each(|r| seen.join(r.clock.dots())),
    }
    let shown = shown.into_iter().map(|(_, dot)| dot);
    add_unclocked(&mut seen, shown, replies.values());
    seen
}

/// Adds the events that an answer may reflect although no clock in the `replies` has them, because
/// an owner stores copied rows before their events. The `shown` versions always count. Removals
/// leave no version, and are among the missing causes.
#[expect(
    single_use_lifetimes,
    reason = "an anonymous lifetime is not allowed here"
)]
pub(super) fn add_unclocked<'a>(
    seen: &mut DotSet,
    shown: impl Iterator<Item = Dot>,
    replies: impl Iterator<Item = &'a RowsRead>,
) {
    mutant!(ShownButUnseen => return);
    shown.for_each(|dot| seen.insert(dot));
    replies.for_each(|reply| seen.join(&reply.missing_causes));
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::{BTreeMap, Context, Dot, DotSet, NodeId, RowsRead, seen_after};
    use crate::base::keys::KeyPrefix;
    use crate::base::messages::KeyedRow;
    use crate::mutants::{Mutant, assert_catches};
    use crdt::kinds::Leaf;
    use crdt::{Actor, Clock, Hlc, Row, Version};
    use ring::{BucketId, Token};

    const ACTOR: Actor = Actor { node: 1, nonce: 1 };

    fn events(last: u64) -> DotSet {
        (1..=last).map(|counter| Dot::new(ACTOR, counter)).collect()
    }

    fn reply(last: u64, rows: Vec<KeyedRow>) -> (NodeId, RowsRead) {
        let reply = RowsRead {
            rows,
            clock: Clock::of(events(last)),
            catching_up: false,
            until: None,
            sampled: None,
            left_out: DotSet::default(),
            archive: None,
            missing_causes: DotSet::default(),
            count: None,
        };
        (NodeId(last), reply)
    }

    #[test]
    fn a_session_learns_the_removal_of_a_version_that_it_has_seen() {
        // Event 1 writes the key, event 2 deletes it, and event 3 is of another key.
        let replies = BTreeMap::from([0, 2, 3].map(|last| reply(last, Vec::new())));
        assert_eq!(seen_after(events(1), &replies), events(2));
        assert_eq!(seen_after(events(0), &replies), events(0));
    }

    #[test]
    fn a_session_learns_a_version_that_is_ahead_of_the_clock_of_its_owner() {
        assert_catches(Mutant::ShownButUnseen, || {
            let key = KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"").row(Leaf::Value, b"");
            let version = Version::new(Hlc::at(1), None, Bytes::new());
            let row = Row::write(Dot::new(ACTOR, 2), version, Context::default());
            let replies = BTreeMap::from([reply(1, vec![KeyedRow { key, row }])]);
            seen_after(events(0), &replies) == events(2)
        });
    }
}
