//! Reads of a key, of a field of a map, or of a part of either.

use std::fmt;

use serde_bytes::ByteBuf;

use super::accepted::{Accepted, Answer};
use super::client_api::ClientApi;
use super::excerpt::excerpt_to_read;
use super::expiry::ttl_of;
use super::failure::{self, Work};
use super::fields::FieldPage;
use super::kinds::{Detail, StateQuery, fingerprint_of, state, visible_rows};
use super::location::{KeyLocation, deadline, path};
use super::selection::Field;
use super::token::Subject;
use crate::base::keys::RowKey;
use crate::base::marks::samples;
use crate::base::messages::Selection;
use crate::coordinator::{ClientOperation, OperationError, ReadDone, ReadOperation};
use crate::mutants::mutant;
use common::time::Moment;
use wire::{Durability, Failure, Filter, Kind, Part, ReadRequest, ReadResponse, Response, State};

impl ClientApi {
    /// Whether owners may leave out rows by this node's clock. Nothing in the answer would show
    /// afterwards that it has depended on the time.
    fn knows_what_has_expired(&self, r: u8) -> bool {
        mutant!(AbridgedByUnconfirmedClock => return true);
        self.certainty.suffices(r > 1)
    }

    pub(super) fn accept_read(&self, now: Moment, read: &ReadRequest) -> Result<Accepted, Failure> {
        let location = self.locate(&read.bucket, &read.key)?;
        location.check_kind(&read.path, read.kind)?;
        let path = path(&read.path)?;
        let field = Field {
            path: &path,
            kind: read.kind,
        };
        let selection = match &read.part {
            Part::Excerpt(picks) if read.path.is_empty() => {
                Selection::Excerpt(excerpt_to_read(now, &location, picks)?)
            }
            part => field.selection(&location, part)?,
        };
        let query = StateQuery {
            depth: path.names().len(),
            detail: match read.part {
                Part::Whole
                | Part::Passing(_)
                | Part::Element(_)
                | Part::Page(_)
                | Part::Excerpt(_)
                | Part::Slice { .. } => Detail::Values,
                Part::Count(_) => Detail::Count,
                Part::Estimate => Detail::Estimate,
            },
            reverse: matches!(&read.part, Part::Page(page) if page.reverse),
            ..StateQuery::new(read.kind, location.bucket.siblings, now)
        };
        let filters = match &read.part {
            Part::Passing(filters) => Some(checked_filters(filters)?),
            _ => None,
        };
        let is_all = read.part == Part::Whole || filters.is_some();
        let mut session = None;
        let answer = match (&read.part, &selection) {
            (Part::Slice { context, .. }, _) => {
                let earlier = self.earlier_slices(&location, &read.key, context)?;
                session = earlier.seen();
                Answer::Slice(query, Box::new(earlier))
            }
            (
                Part::Page(page) | Part::Count(page),
                Selection::Range(range) | Selection::Page(range, _),
            ) if read.kind == Kind::Map => {
                let key = location.prefix.clone();
                let range = range.clone();
                let page = FieldPage::new(key, path, range, page.limit, query);
                Answer::Fields(Box::new(page))
            }
            (_, Selection::Excerpt(excerpt)) => Answer::Excerpt(query, excerpt.clone()),
            (part, _) => {
                let subject = match part {
                    Part::Element(element) => {
                        Some(location.subject(&read.key, &path, Some(element)))
                    }
                    Part::Whole | Part::Passing(_) => {
                        Some(location.subject(&read.key, &path, None))
                    }
                    Part::Page(_)
                    | Part::Count(_)
                    | Part::Estimate
                    | Part::Excerpt(_)
                    | Part::Slice { .. } => None,
                };
                Answer::Read {
                    query,
                    subject,
                    is_whole: is_all && read.path.is_empty(),
                    filters: filters.unwrap_or_default(),
                }
            }
        };
        let vnode = location.vnode;
        let r = quorum(&location, read)?;
        let usual = location.bucket.life.defaults.durability();
        let durability = read.durability.unwrap_or(usual);
        let operation = ReadOperation {
            local: read.local,
            session,
            may_abridge: is_all && self.knows_what_has_expired(r),
            with_windows: location.bucket.has_key_expiry(),
            scope: Some(read.scope),
            is_costly: matches!(read.part, Part::Count(_)),
            // The samples of two replicas have different rows, which says nothing of the replicas.
            repair: (read.part != Part::Estimate).then_some(location.prefix),
            monotonic: read.monotonic.then_some(durability.max(Durability::Wal)),
            precedes_removal: read.precedes_removal,
            ..ReadOperation::new(vnode, selection, r, deadline(now, read.timeout_ms)?)
        };
        Ok(Accepted::operation(
            ClientOperation::Read(operation),
            answer,
        ))
    }

    pub(super) fn read_response(
        &self,
        query: StateQuery,
        (subject, is_whole): (Option<Subject>, bool),
        filters: &[Filter],
        done: Result<ReadDone, OperationError>,
    ) -> Result<Response, Failure> {
        let done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
        let cluster = self.cluster()?;
        let mut state = state(query, &done.rows)?;
        if !passes(filters, &state) {
            return Ok(Response::Read(ReadResponse {
                state: State::Map(Vec::new()),
                context: ByteBuf::new(),
                answered: done.answered,
                next: None,
                ttl_ms: None,
            }));
        }
        let visible = visible_rows(query.now_ms, done.rows.iter());
        let fingerprint = is_whole.then(|| fingerprint_of(query.kind, &visible));
        let tokens = &cluster.tokens;
        let seal = |subject| tokens.seal_read(subject, &done.context, &done.rows, fingerprint);
        let token = subject.map(|subject| seal(subject).ok_or_else(failure::context_too_large));
        let next = done.until.and_then(|until| part_of(&until));
        if let (State::Estimate(count), Some(bound)) = (&mut state, done.sampled) {
            *count = samples::estimate(*count, bound);
        }
        Ok(Response::Read(ReadResponse {
            state,
            context: ByteBuf::from(token.transpose()?.unwrap_or_default()),
            answered: done.answered,
            next,
            ttl_ms: ttl_of(&visible, query.now_ms),
        }))
    }
}

pub(super) fn checked_filters(filters: &[Filter]) -> Result<Vec<Filter>, Failure> {
    wire::check_filters(filters).map_err(|error| failure::of_limit(&error))?;
    Ok(filters.to_vec())
}

pub(super) fn passes(filters: &[Filter], state: &State) -> bool {
    filters.iter().all(|filter| filter.passes(state))
}

/// Returns how many owners must answer a read.
fn quorum(location: &KeyLocation<'_>, read: &ReadRequest) -> Result<u8, Failure> {
    let bad = |what: &dyn fmt::Display| Err(failure::bad_request(what));
    match (read.local, read.monotonic, &read.part, read.r) {
        (true, ..) if !read.scope.is_local() => bad(
            &"`local` and the scope `each` cannot be combined; nothing was read: a local read has \
              one replica",
        ),
        (true, true, _, _) => bad(
            &"`local` and `monotonic` cannot be combined; nothing was read: one replica cannot \
                tell what the others hold",
        ),
        (_, true, Part::Page(_) | Part::Count(_) | Part::Estimate, _) => bad(
            &"pages, lengths and estimates cannot be monotonic; nothing was read: read the whole \
              key, or single elements",
        ),
        (true, false, _, None | Some(1)) => Ok(1),
        (true, false, _, Some(r)) => bad(&format_args!(
            "r = {r} and `local` cannot be combined; nothing was read: a local read has one replica"
        )),
        (false, is_monotonic, _, r) => {
            let r = location.read_quorum(r)?;
            let pr = location.owner_quorum("pr", read.pr)?;
            let least = if is_monotonic {
                location.quorum("r", None)?
            } else {
                1
            };
            Ok(r.max(pr).max(least))
        }
    }
}

/// Returns the part of the row at which a page was cut. The next page continues there.
fn part_of(until: &[u8]) -> Option<ByteBuf> {
    RowKey::decode(until)
        .ok()
        .map(|key| ByteBuf::from(key.part()))
}
