//! Writes: from a client's request to a command for the vnode, with everything checked on the way.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io;

use serde::Serialize;
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::Xxh3Default;

use super::accepted::{Accepted, Answer, TtlReport};
use super::client_api::ClientApi;
use super::edits::edits;
use super::excerpt::{excerpt_of, requirements};
use super::expiry::{Ttls, reported_ttl};
use super::failure::{self, Work};
use super::kinds::{StateQuery, kind_entry, state};
use super::location::{KeyLocation, deadline, path};
use super::selection::Field;
use super::token::{SealedDots, Subject};
use crate::base::cost::Cost;
use crate::base::messages::{Excerpt, Selection};
use crate::coordinator::{ClientOperation, OperationError, WriteDone, WriteOperation};
use crate::vnode::core::{Command, Fingerprint, Target};
use common::time::Moment;
use crdt::kinds::map::Path;
use crdt::{Context, OpId};
use wire::{
    Edit, Failure, Key, Mutation, NO_TTL, OperationId, Part, Response, WriteItem, WriteRequest,
    WriteResponse,
};

impl ClientApi {
    /// Accepts a write. The values move from the request into the command.
    pub(super) fn accept_write(
        &self,
        now: Moment,
        write: WriteRequest,
    ) -> Result<Accepted, Failure> {
        write.check().map_err(|error| failure::of_limit(&error))?;
        let first = write.items.first().ok_or_else(failure::no_change)?;
        let key = Key {
            partition: write.partition.clone(),
            sort: first.sort.clone(),
        };
        let location = self.locate_anywhere(&write.bucket, &key)?;
        // A stand-in here would not make up for an owner in another region.
        let needs_others = !write.scope.is_local() && location.cluster.ring.has_regions();
        let sloppy = write.sloppy.unwrap_or(location.bucket.sloppy) && !needs_others;
        // A stand-in does not know when the key expires, so such writes need an owner.
        if !sloppy || location.bucket.has_key_expiry() {
            // A node that owns nothing may take a sloppy write if it reaches no owner. Only the
            // coordinator knows that.
            self.check_owner(&location)?;
        }
        let digest = digest(&write)?;
        let operation = op_id(write.operation);
        let tokens = &location.cluster.tokens;
        let recorded_as = tokens.operation_in(location.bucket.storage_id(), operation);
        let returns_value = write.return_value && write.items.len() == 1;
        let mut targets = Vec::with_capacity(write.items.len());
        let mut subjects = Vec::with_capacity(write.items.len());
        let mut ttls_ms = BTreeSet::new();
        let mut read_back = None;
        for mut item in write.items {
            let ttls = Ttls::take_or_keep(location.bucket, write.ttl_ms, &mut item, now.wall_ms)?;
            ttls_ms.insert(ttls.of_versions_ms);
            let (dots, subject) = open_context(&location, &write.partition, &item)?;
            let omitted = dots.omitted.clone();
            let context = self.context_of(&location, dots, &item)?;
            subjects.push(subject);
            let prefix = location.prefix_of(&write.partition, &item.sort);
            let picks = Some(&item.excerpt).filter(|picks| !picks.is_empty());
            let excerpt = picks.map(|picks| excerpt_of(&location, &prefix, picks));
            let excerpt = excerpt.transpose()?;
            if returns_value {
                read_back = Some(Box::new(match excerpt.clone() {
                    Some(excerpt) => Selection::Excerpt(excerpt),
                    None => whole_key(&location)?,
                }));
            }
            targets.push(Target {
                prefix,
                context,
                has_context: !item.context.is_empty(),
                omitted,
                follows_removal: false,
                keeps_ttl: ttls.are_kept,
                only_if_current: item.only_if_current,
                fingerprint: fingerprint(&location, &item, excerpt)?,
                requirements: requirements(&location, &item)?,
                expiry: ttls.of_key,
                siblings: location.bucket.siblings,
                edits: edits(&location, item, operation)?,
            });
        }
        // A full bucket still accepts removals, which are the way to make room.
        if targets.iter().any(Target::grows) {
            self.check_room(location.bucket)?;
        }
        if ttls_ms.len() > 1 {
            return Err(failure::mixed_ttls());
        }
        let reports_ttl = report_expiry(&mut targets, returns_value);
        let defaults = location.bucket.life.defaults;
        let operation = WriteOperation {
            vnode: location.vnode,
            w: location.quorum("w", write.w.or(defaults.w))?,
            pw: location.owner_quorum("pw", write.pw)?,
            scope: write.scope,
            sloppy,
            durability: write.durability.unwrap_or_else(|| defaults.durability()),
            session: None,
            insists: false,
            deadline: deadline(now, write.timeout_ms)?,
            command: Command {
                targets,
                operation: recorded_as,
                digest,
                age_ms: write.age_ms,
                ttl_ms: ttls_ms.pop_first().flatten(),
                read_back,
                keeps_results: returns_value,
                can_hear: false,
                has_majority: false,
                proposed: None,
                lacks_space: false,
                is_restore: false,
                heard: None,
                // A retry keeps its record, because another attempt may still be on its way.
                finished: write.finished.filter(|_| write.age_ms == 0),
                queued_ms: 0,
                target_ttls_ms: Vec::new(),
            },
        };
        check_cost(&operation.command)?;
        let query = StateQuery::new(location.bucket.kind, location.bucket.siblings, now);
        Ok(Accepted::operation(
            ClientOperation::Write(operation),
            Answer::Write {
                query,
                subjects,
                reports_ttl,
            },
        ))
    }

    /// Returns the context of a write. An owner that lacks the context's archive refuses, so that
    /// the client tries another owner. A stand-in accepts a put without the archive, which at worst
    /// leaves a sibling.
    fn context_of(
        &self,
        location: &KeyLocation<'_>,
        dots: SealedDots,
        item: &WriteItem,
    ) -> Result<Context, Failure> {
        if let Some(all) = self.expand(location.vnode, &dots) {
            return Ok(Context::of(all));
        }
        let is_put = |edit: &Edit| matches!(edit.mutation, Mutation::Put(_));
        match self.check_owner(location) {
            Err(_) if item.edits.iter().all(is_put) => Ok(Context::of(dots.rest)),
            Err(not_owner) => Err(not_owner),
            Ok(()) => Err(failure::unknown_archive()),
        }
    }

    pub(super) fn write_response(
        &self,
        query: StateQuery,
        subjects: &[Subject],
        reports_ttl: TtlReport,
        done: Result<WriteDone, OperationError>,
    ) -> Result<Response, Failure> {
        let done = done.map_err(|error| failure::of_operation(error, Work::Write))?;
        // While the write was waiting, the key may have expired, or the node may have corrected its
        // clock. So the time of the request's arrival is of no use.
        let now_ms = done.at_ms;
        let query = StateQuery { now_ms, ..query };
        let tokens = &self.cluster()?.tokens;
        let sealed = subjects.iter().zip(&done.contexts);
        let sealed = sealed.map(|(subject, context)| {
            tokens.seal_written(*subject, context, &done.omitted, self.node)
        });
        let reports_ttl = match reports_ttl {
            TtlReport::Never => false,
            TtlReport::WithState => done.rows.is_some(),
            TtlReport::Always => true,
        };
        Ok(Response::Written(WriteResponse {
            contexts: sealed.map(ByteBuf::from).collect(),
            acks: done.acks,
            // The write succeeded, even if the state cannot be shown.
            state: done.rows.and_then(|rows| state(query, &rows).ok()),
            repeated: done.repeated,
            stand_ins: done.stand_ins,
            owners: done.owners,
            ttl_ms: reports_ttl.then(|| reported_ttl(done.end, now_ms)),
        }))
    }
}

/// Refuses a write that could not be replicated, before it takes any memory or time of the vnode.
pub(super) fn check_cost(command: &Command) -> Result<(), Failure> {
    match Cost::of_write(command).fits_in_message() {
        true => Ok(()),
        false => Err(failure::too_many_bytes()),
    }
}

/// Decides whether the answer reports the key's time to live: only for a single key, and only if
/// the write sets a time to live or returns the state.
fn report_expiry(targets: &mut [Target], returns_value: bool) -> TtlReport {
    let is_single = targets.len() == 1;
    let mut report = TtlReport::Never;
    for expiry in targets
        .iter_mut()
        .filter_map(|target| target.expiry.as_mut())
    {
        report = match (is_single, expiry.is_reported, returns_value) {
            (true, true, _) => TtlReport::Always,
            (true, false, true) => TtlReport::WithState,
            (true, false, false) | (false, ..) => TtlReport::Never,
        };
        expiry.is_reported = report != TtlReport::Never;
    }
    report
}

/// Returns the fingerprint that a write demands.
fn fingerprint(
    location: &KeyLocation<'_>,
    item: &WriteItem,
    excerpt: Option<Box<Excerpt>>,
) -> Result<Option<Fingerprint>, Failure> {
    if item.fingerprint.is_some() && !item.only_if_current {
        return Err(failure::bad_request(
            &"the write has a fingerprint and no condition; nothing was written: add one",
        ));
    }
    let leaf = || kind_entry(location.bucket.kind).leaf;
    Ok(item.fingerprint.map(|hash| Fingerprint {
        hash,
        leaf: leaf(),
        excerpt,
    }))
}

/// Selects all rows of a key.
fn whole_key(location: &KeyLocation<'_>) -> Result<Selection, Failure> {
    let path = &Path::root();
    let kind = location.bucket.kind;
    Field { path, kind }.selection(location, &Part::Whole)
}

/// Opens the context token of a write. The context from a read of one element or field is valid
/// only for a write of that element or field, because the read has seen nothing else of the key.
fn open_context(
    location: &KeyLocation<'_>,
    partition: &ByteBuf,
    item: &WriteItem,
) -> Result<(SealedDots, Subject), Failure> {
    let key = Key {
        partition: partition.clone(),
        sort: item.sort.clone(),
    };
    let mut subjects = vec![location.subject(&key, &Path::root(), None)];
    if let [edit] = &item.edits[..] {
        let path = path(&edit.path)?;
        if !path.names().is_empty() {
            subjects.push(location.subject(&key, &path, None));
        }
        if let Mutation::Remove(elements) | Mutation::Add(elements) = &edit.mutation
            && let [element] = &elements[..]
        {
            subjects.push(location.subject(&key, &path, Some(element)));
        }
    }
    let opened = location.cluster.tokens.open(&item.context, &subjects);
    opened.map_err(|bad| failure::bad_context(&bad))
}

/// Returns a time to live, unless it stands for none.
fn asked_ttl(ttl_ms: Option<u64>) -> Option<u64> {
    ttl_ms.filter(|&ttl| ttl != NO_TTL)
}

/// Hashes the request, so that a vnode can detect one operation id used for two changes. The hash
/// omits data that a retry may have read again: the contexts, and the neighbours of new list items.
fn digest(write: &WriteRequest) -> Result<u32, Failure> {
    let asked = write.items.iter().map(|item| {
        let edits: Vec<_> = item.edits.iter().map(as_digested).collect();
        (&item.sort, item.only_if_current, edits)
    });
    let asked: Vec<_> = asked.collect();
    // The bucket's default is left out too, because it may change between two tries.
    let asked = (
        &write.bucket,
        &write.partition,
        asked,
        asked_ttl(write.ttl_ms),
    );
    digest_of(&asked)
}

pub(super) fn digest_of(asked: &impl Serialize) -> Result<u32, Failure> {
    let mut hasher = Hasher(Xxh3Default::new());
    let written = rmp_serde::encode::write(&mut hasher, asked);
    written.map_err(|error| failure::bad_request(&error))?;
    // The upper half of the hash.
    Ok((hasher.0.digest() >> 32) as u32)
}

/// Computes the hash of all bytes that are written.
struct Hasher(Xxh3Default);

impl io::Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn as_digested(edit: &Edit) -> Cow<'_, Edit> {
    let mutation = if let Mutation::Insert { items, .. } = &edit.mutation {
        Mutation::insert(items.clone())
    } else if let Mutation::PutDefault(value) = &edit.mutation {
        // A form may be sent again through a release of the program that has other defaults.
        Mutation::Put(value.clone())
    } else {
        return Cow::Borrowed(edit);
    };
    Cow::Owned(Edit {
        path: edit.path.clone(),
        kind: edit.kind,
        mutation,
    })
}

pub(super) fn op_id(
    OperationId {
        client: (high, low),
        sequence,
    }: OperationId,
) -> OpId {
    OpId {
        client: (u128::from(high) << 64) | u128::from(low),
        sequence,
    }
}
