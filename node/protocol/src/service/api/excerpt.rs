//! Excerpts of maps ([`crate::base::excerpts`]), and the requirements of writes.

use serde_bytes::ByteBuf;

use super::expiry::ttl_of;
use super::failure::{self, Work};
use super::kinds::{StateQuery, kind_entry, visible_rows};
use super::location::{KeyLocation, path};
use crate::base::excerpts::{Shown, keep_ends};
use crate::base::keys::{KeyPrefix, successor};
use crate::base::messages::Excerpt;
use crate::coordinator::{OperationError, ReadDone};
use crate::vnode::core::Requirement;
use common::time::Moment;
use crdt::kinds::Leaf;
use wire::{
    COUNT_FIELD, FINGERPRINTED, Failure, Field, Kind, Pick, ReadResponse, Response, State,
    WriteItem,
};

/// Returns the rows that the picks of a read select.
pub(super) fn excerpt_to_read(
    now: Moment,
    location: &KeyLocation<'_>,
    picks: &[Pick],
) -> Result<Box<Excerpt>, Failure> {
    select(location, &location.prefix, picks, now.wall_ms)
}

/// Returns the rows that the picks of a write select of a key.
pub(super) fn excerpt_of(
    location: &KeyLocation<'_>,
    key: &KeyPrefix,
    picks: &[Pick],
) -> Result<Box<Excerpt>, Failure> {
    if picks.iter().any(Pick::is_only_for_reads) {
        return Err(failure::bad_request(
            &"a write cannot pick the ends or the count of a field; nothing was written: require \
              the fingerprint of the whole key",
        ));
    }
    select(location, key, picks, 0)
}

fn select(
    location: &KeyLocation<'_>,
    key: &KeyPrefix,
    picks: &[Pick],
    now_ms: u64,
) -> Result<Box<Excerpt>, Failure> {
    location.check_kind(&[], Kind::Map)?;
    wire::check_picks(picks).map_err(|error| failure::of_limit(&error))?;
    let (mut named, mut sampled) = (Vec::new(), Vec::new());
    let (mut ends, mut counted, mut ranks) = (Vec::new(), Vec::new(), Vec::new());
    for pick in picks {
        let path = path(pick.path())?;
        match pick {
            Pick::Field(_) => named.push(key.field_range(&path)),
            Pick::AnyOther(_) => sampled.push(key.field_range(&path)),
            Pick::Ends { first, last, .. } => ends.push((key.field_range(&path), *first, *last)),
            Pick::Count(_) => counted.push(key.field_range(&path)),
            Pick::Ranked {
                lowest, highest, ..
            } => {
                counted.push(key.field_range(&path));
                ranks.push((*lowest, *highest));
            }
            Pick::Element(_, element) => {
                let row = key.row_at(&path, Leaf::Element, element);
                named.push((row.as_bytes().to_vec(), successor(row.as_bytes())));
            }
        }
    }
    let mut excerpt = Excerpt::new(key.clone(), named, sampled);
    for (range, first, last) in ends {
        excerpt = excerpt.and_then(|excerpt| excerpt.with_ends(range, first, last));
    }
    for (lowest, highest) in ranks {
        excerpt = excerpt.and_then(|excerpt| excerpt.with_ranks(lowest, highest));
    }
    let excerpt = excerpt.and_then(|excerpt| excerpt.with_count(counted, now_ms));
    excerpt.map(Box::new).ok_or_else(|| {
        failure::bad_request(
            &"two picks overlap, or both are of ends or ranks; nothing was done: remove one",
        )
    })
}

pub(super) fn requirements(
    location: &KeyLocation<'_>,
    item: &WriteItem,
) -> Result<Vec<Requirement>, Failure> {
    let defaults = location.bucket.life.defaults;
    let has_rule_for_expiry = defaults.ttl_ms.is_some() || defaults.key_expiry.is_some();
    let is_of_value = |it: &wire::Requirement| *it == wire::Requirement::NoOwnExpiry;
    let all = item.requirements.iter();
    let open = all.filter(|it| !(is_of_value(it) && has_rule_for_expiry));
    let checked = open.map(|requirement| {
        match is_of_value(requirement) {
            true => location.check_kind(&[], Kind::Value)?,
            false => location.check_kind(&[], Kind::Map)?,
        }
        Ok(match requirement {
            wire::Requirement::Missing(field) => Requirement::Missing(path(field)?),
            wire::Requirement::Present(field) => Requirement::Present(path(field)?),
            wire::Requirement::NotAlone(field) => Requirement::NotAlone(path(field)?),
            wire::Requirement::SmallNumber(field) => Requirement::SmallNumber(path(field)?),
            wire::Requirement::Exists => Requirement::Exists,
            wire::Requirement::Register(field, hash) => Requirement::Register(path(field)?, *hash),
            wire::Requirement::Counter(field, allowed) => {
                Requirement::Counter(path(field)?, allowed.clone())
            }
            wire::Requirement::NoOwnExpiry => Requirement::NoOwnExpiry,
            wire::Requirement::AsRead(wire::AsRead { parts, closed }) => Requirement::AsRead {
                parts: parts.iter().copied().collect(),
                closed: (closed.iter().map(|field| path(field))).collect::<Result<_, _>>()?,
            },
            wire::Requirement::SeenRegister => Requirement::SeenRegister,
            wire::Requirement::AtMost { rows, bytes } => Requirement::AtMost {
                rows: *rows as usize,
                bytes: *bytes as usize,
            },
        })
    });
    checked.collect()
}

pub(super) fn excerpt_response(
    query: StateQuery,
    excerpt: &Excerpt,
    done: Result<ReadDone, OperationError>,
) -> Result<Response, Failure> {
    let done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
    let mut visible = visible_rows(query.now_ms, done.rows.iter());
    let ttl_ms = ttl_of(&visible, query.now_ms);
    let mut shown = Shown::new(excerpt);
    visible.retain(|(key, row)| shown.add(key, row));
    let mut response = ReadResponse {
        state: State::Map(Vec::new()),
        context: ByteBuf::new(),
        answered: done.answered,
        next: None,
        ttl_ms: None,
    };
    if shown.is_certain(&done.unread) && keep_ends(excerpt, &done.unread, &mut visible) {
        response.state = (kind_entry(Kind::Map).show)(query, &visible)?;
        let mut fingerprint = shown.fingerprint();
        if let (Some(count), State::Map(fields)) = (&done.unread.count, &mut response.state) {
            let field = |kind, state| Field::new(ByteBuf::from(COUNT_FIELD), kind, state);
            if excerpt.ranks().is_some() {
                fields.insert(0, field(Kind::Set, State::Set(count.ranked.clone())));
            }
            fields.insert(
                0,
                field(Kind::Counter, State::Counter(count.entries.into())),
            );
            fingerprint = count.fingerprint;
        }
        // No write may take it for a context: that would cover rows which were not shown.
        response.context.push(FINGERPRINTED);
        response.context.extend(fingerprint.to_be_bytes());
        response.ttl_ms = ttl_ms;
    }
    Ok(Response::Read(response))
}
