//! What a write asks of times to live, and what clients are told of them.
//!
//! | the bucket | the time to live of a request is that of |
//! |---|---|
//! | its keys do not expire as a whole | the versions that it writes |
//! | they do | the key |
//! | they do, and the write has a change of the key's expiry | the versions that it writes |

use std::collections::BTreeMap;

use super::accepted::{Answer, ResponseFormat};
use super::failure;
use super::kinds::VisibleRow;
use crate::base::certainty::depends_on_time;
use crate::base::fingerprint::shows_something;
use crate::base::keys::RowKey;
use crate::base::lifetimes::last_end;
use crate::base::messages::{KeyUpdate, PollAnswer, Refusal};
use crate::coordinator::{OperationError, OperationResult};
use crate::service::cluster::BucketRecord;
use crate::vnode::core::TargetExpiry;
use crdt::Row;
use crdt::window::End;
use wire::{
    Content, Edit, Expiry, Failure, KeyExpiry, Kind, MAX_TTL_MS, Mutation, NO_TTL, WriteItem,
};

/// The times to live that a write gives one key.
pub(super) struct Ttls {
    pub(super) of_key: Option<TargetExpiry>,
    pub(super) of_versions_ms: Option<u64>,
    /// A value that replaces another gets that one's expiry instead.
    pub(super) are_kept: bool,
}

impl Ttls {
    /// Works like [`take`](Self::take), and also accepts [`Expiry::Keep`] beside the conditional
    /// put of a value. Only a condition ensures that the coordinator has the old value.
    pub(super) fn take_or_keep(
        bucket: &BucketRecord,
        ttl_ms: Option<u64>,
        item: &mut WriteItem,
        now_ms: u64,
    ) -> Result<Self, Failure> {
        let is_put =
            |edit: &Edit| edit.path.is_empty() && matches!(edit.mutation, Mutation::Put(_));
        let keeps = matches!(&item.edits[..], [put, keep]
            if is_put(put) && put.kind == Kind::Value && *keep == Edit::of_expiry(Expiry::Keep));
        if !(keeps && item.only_if_current) {
            return Self::take(bucket, ttl_ms, &mut item.edits, now_ms);
        }
        item.edits.pop();
        // Beside a change of the key's expiry, the request's time to live is that of the value.
        item.edits
            .extend(ttl_ms.map(|_| Edit::of_expiry(Expiry::Default)));
        let mut ttls = Self::take(bucket, ttl_ms, &mut item.edits, now_ms)?;
        ttls.are_kept = ttl_ms.is_none();
        if let Some(of_key) = &mut ttls.of_key {
            of_key.if_present = Expiry::Default;
        }
        Ok(ttls)
    }

    /// Takes the change of the key's expiry out of the edits. `ttl_ms` is that of the request.
    pub(super) fn take(
        bucket: &BucketRecord,
        ttl_ms: Option<u64>,
        edits: &mut Vec<Edit>,
        now_ms: u64,
    ) -> Result<Self, Failure> {
        let defaults = bucket.life.defaults;
        let asked = take_expiry(edits)?;
        let own_ms = ttl_ms.filter(|&ttl_ms| ttl_ms != NO_TTL);
        let Some(key_expiry) = defaults.key_expiry else {
            if asked.is_some() && bucket.is_strong() {
                return Err(failure::bad_request(
                    &"a strong key gets its time to live with its value; nothing was written: put \
                      the value again, with --ttl or without",
                ));
            } else if asked.is_some() {
                return Err(failure::bad_request(&format_args!(
                    "the keys of bucket {} do not expire as a whole; nothing was written: use a \
                     bucket that was created with --key-expiry (`key_expiry` in a program)",
                    bucket.name
                )));
            }
            check_ttl(own_ms, edits)?;
            return Ok(Self {
                of_key: None,
                of_versions_ms: ttl_ms
                    .or(defaults.ttl_ms)
                    .filter(|&ttl_ms| ttl_ms != NO_TTL),
                are_kept: false,
            });
        };
        let of_versions_ms = asked.and(own_ms);
        check_ttl(of_versions_ms, edits)?;
        let deletes_key = |edit: &Edit| edit.path.is_empty() && edit.mutation == Mutation::Delete;
        let is_delete = edits.iter().any(deletes_key);
        let asked = asked.unwrap_or(match ttl_ms {
            Some(NO_TTL) if !is_delete => Expiry::Never,
            Some(NO_TTL) | None => Expiry::Default,
            Some(ttl_ms) => Expiry::After(ttl_ms),
        });
        check_expiry(asked, now_ms)?;
        let default = defaults.ttl_ms.map_or(Expiry::Default, Expiry::AtLeast);
        let is_renewed = key_expiry == KeyExpiry::Renewed && !is_delete;
        let is_asked = asked != Expiry::Default;
        let of_key = TargetExpiry {
            if_new: if is_asked { asked } else { default },
            if_present: if is_renewed && !is_asked {
                default
            } else {
                asked
            },
            is_asked,
            is_reported: is_asked,
        };
        Ok(Self {
            of_key: Some(of_key),
            of_versions_ms,
            are_kept: false,
        })
    }
}

fn take_expiry(edits: &mut Vec<Edit>) -> Result<Option<Expiry>, Failure> {
    let taken = Vec::from_iter(edits.extract_if(.., |edit| edit.expiry().is_some()));
    match &taken[..] {
        [] => Ok(None),
        [edit] if edit.expiry() == Some(Expiry::Keep) => Err(failure::bad_request(
            &"only the conditional put of a value can keep its time to live; nothing was written: \
              use `update`",
        )),
        [edit] if edit.path.is_empty() => Ok(edit.expiry()),
        _ => Err(failure::bad_request(
            &"a key has one time to live, and its fields have none; nothing was written: change \
              it once, and for the whole key",
        )),
    }
}

fn check_expiry(expiry: Expiry, now_ms: u64) -> Result<(), Failure> {
    match expiry {
        // A time that has passed lets the key expire at once.
        Expiry::At(time_ms) => check_ttl(Some(time_ms.saturating_sub(now_ms).max(1)), &[]),
        _ => check_ttl(expiry.ttl_ms(), &[]),
    }
}

/// Checks the time to live of the versions that these edits write.
pub(super) fn check_ttl(ttl_ms: Option<u64>, edits: &[Edit]) -> Result<(), Failure> {
    let Some(ttl) = ttl_ms else {
        return Ok(());
    };
    if !(1..=MAX_TTL_MS).contains(&ttl) {
        return Err(failure::bad_request(&format_args!(
            "a time to live of {ttl} ms is out of range; nothing was written: allow 1 ms to \
             10 years"
        )));
    }
    match edits
        .iter()
        .map(|edit| edit.kind)
        .find(|kind| !kind.takes_ttl())
    {
        Some(kind @ Kind::BoundedCounter) => Err(failure::bad_request(&format_args!(
            "a {kind} has no time to live; nothing was written: write it without one"
        ))),
        Some(kind) => Err(failure::bad_request(&format_args!(
            "a {kind} has no time to live of its own, and expires only with its whole key; \
             nothing was written: give it to the key, not to its elements, in a bucket that was \
             created with --key-expiry (`key_expiry` in a program)"
        ))),
        None => Ok(()),
    }
}

/// Refuses to judge times to live by a clock that is not confirmed. A write has been applied by
/// now, and only does without its state.
pub(super) fn check_time(
    format: &ResponseFormat,
    result: &mut OperationResult,
) -> Result<(), Failure> {
    let lacks_time = |involves_others: bool, rows: &BTreeMap<RowKey, Row>| {
        !format.certainty.suffices(involves_others) && rows.values().any(depends_on_time)
    };
    let is_refused = match (&format.answer, result) {
        (_, OperationResult::Read(Ok(done))) => lacks_time(done.answered > 1, &done.rows),
        // A node that knows the time may find that the key fits without its expired rows.
        (_, OperationResult::Read(Err(OperationError::Refused(Refusal::TooLarge)))) => {
            !format.certainty.suffices(false)
        }
        (_, OperationResult::Written(Ok(done))) => {
            let involves_others = done.acks > 1;
            done.rows.take_if(|rows| lacks_time(involves_others, rows));
            false
        }
        (_, OperationResult::Polled(Ok(PollAnswer::Page(page)))) => {
            page.updates.iter().any(|update| match update {
                KeyUpdate::Whole(_, rows) | KeyUpdate::Part(_, rows) => lacks_time(false, rows),
                KeyUpdate::Cleared(_) | KeyUpdate::TooLarge(_) => false,
            })
        }
        (Answer::StrongContents(_), OperationResult::Strong(Ok(entry))) => {
            entry.ttl_ms().is_some() && !format.certainty.suffices(true)
        }
        _ => false,
    };
    match is_refused {
        true => Err(failure::time_unknown()),
        false => Ok(()),
    }
}

/// Returns the end of the key with these rows; `None` if they show nothing in a lifetime.
fn end_of(rows: &[VisibleRow<'_>]) -> Option<End> {
    let in_lifetimes = rows.iter().flat_map(|(key, row)| {
        let lifetimes = row.versions().windows();
        lifetimes.filter(|_| shows_something(key, row))
    });
    last_end(in_lifetimes.map(|(_, lifetime)| lifetime.end))
}

/// Returns the milliseconds that the key with these rows has left, if it expires as a whole.
pub(super) fn ttl_of(rows: &[VisibleRow<'_>], now_ms: u64) -> Option<u64> {
    Some(end_of(rows)?.time_ms()?.saturating_sub(now_ms))
}

/// Returns the time to live in the answer to a write.
pub(super) fn reported_ttl(end: Option<End>, now_ms: u64) -> u64 {
    let left = |time_ms: u64| time_ms.saturating_sub(now_ms).max(1);
    end.map_or(0, |end| end.time_ms().map_or(NO_TTL, left))
}

/// Returns the change that gives another key the expiry of the one with these rows.
pub(super) fn expiry_content(rows: &[VisibleRow<'_>]) -> Option<Content> {
    let expiry = end_of(rows)?.time_ms().map_or(Expiry::Never, Expiry::At);
    Some(Content {
        edit: Edit::of_expiry(expiry),
        expires_ms: None,
    })
}
