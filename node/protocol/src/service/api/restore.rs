//! What a restore needs besides reads and writes: surveys of keys, and the notes of buckets.

use std::ops::RangeInclusive;

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::accepted::{Accepted, Answer, RestoreAnswer};
use super::client_api::ClientApi;
use super::expiry::check_ttl;
use super::failure::{self, Work};
use super::kinds::visible_rows;
use super::location::{KeyLocation, deadline};
use super::selection::ROWS_PER_PAGE;
use super::write::{digest_of, op_id};
use crate::base::keys::{KeyPrefix, successor};
use crate::base::messages::{Range, Selection};
use crate::coordinator::{
    ClientOperation, OperationError, ReadDone, ReadOperation, WriteDone, WriteOperation,
};
use crate::service::cluster::BucketRecord;
use crate::service::restores::notes_prefix;
use crate::vnode::core::{Action, Command, FieldEdit, Target};
use common::time::{Moment, Time};
use crdt::Context;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use crdt::kinds::rules::Update;
use wire::{
    Durability, Failure, Key, KeySurvey, MAX_ELEMENTS, NotesChange, Response, RestoreAction,
    RestoreRequest, RestoreResponse, Scope, Siblings,
};

impl ClientApi {
    pub(super) fn accept_restore(
        &self,
        now: Moment,
        request: RestoreRequest,
    ) -> Result<Accepted, Failure> {
        let bucket = &request.bucket;
        let deadline = deadline(now, request.timeout_ms)?;
        let notes_key = Key::new(RestoreRequest::NOTES_KEY, "");
        match request.action {
            RestoreAction::Survey(key, survey) => {
                let location = self.locate(bucket, &key)?;
                let subject = location.subject(&key, &Path::root(), None);
                let opened = location.cluster.tokens.open(&survey.context, &[subject]);
                let (dots, _) = opened.map_err(|bad| failure::bad_context(&bad))?;
                let dots = self.expand(location.vnode, &dots);
                let answer = RestoreAnswer::Survey {
                    subject,
                    context: Context::of(dots.ok_or_else(failure::unknown_archive)?),
                    has_remains: survey.has_remains,
                };
                let mut range = range_of(&location.prefix, Some(ROWS_PER_PAGE));
                let from = survey.next.unwrap_or_default();
                range.from = from.clamp(range.from, range.to.clone());
                let r = location.quorum("r", None)?;
                let answer = Answer::Restore(now, answer.into());
                Ok(read(&location, range, r, deadline, answer))
            }
            RestoreAction::ReadNotes => {
                let location = self.locate(bucket, &notes_key)?;
                let answer = Answer::Restore(now, RestoreAnswer::Notes.into());
                // Notes are written to a majority, and a backup must work with half of the owners.
                let r = location.cluster.half(location.bucket.n);
                let range = range_of(&notes_of(&location), None);
                Ok(read(&location, range, r, deadline, answer))
            }
            RestoreAction::WriteNotes(change) => {
                write_notes(&self.locate(bucket, &notes_key)?, change, deadline)
            }
        }
    }

    /// Returns the prefix of a bucket's notes, if this node owns them.
    pub fn own_notes(&self, bucket: &BucketRecord) -> Option<KeyPrefix> {
        let ring = &self.cluster().ok()?.ring;
        let token = ring.token(bucket.id, RestoreRequest::NOTES_KEY);
        let is_owner = ring.preference(bucket.n, token).contains(self.node);
        is_owner.then(|| notes_prefix(bucket, token))
    }

    pub(super) fn restore_response(
        &self,
        now: Moment,
        answer: &RestoreAnswer,
        done: Result<ReadDone, OperationError>,
    ) -> Result<Response, Failure> {
        let done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
        let rows = visible_rows(now.wall_ms, done.rows.iter());
        let mut rows = rows.iter().map(|(key, _)| key);
        Ok(Response::Restore(match answer {
            RestoreAnswer::Notes => {
                RestoreResponse::Notes(rows.map(|row| ByteBuf::from(row.part())).collect())
            }
            RestoreAnswer::Survey {
                subject,
                context,
                has_remains,
            } => {
                let mut context = context.clone();
                context.join(&done.context);
                let token = self.cluster()?.tokens.seal(*subject, &context);
                let remains = [Leaf::RemoveWinsElement, Leaf::Rights];
                RestoreResponse::Surveyed(KeySurvey {
                    context: ByteBuf::from(token.ok_or_else(failure::context_too_large)?),
                    has_remains: *has_remains || rows.any(|row| remains.contains(&row.leaf())),
                    next: done
                        .until
                        .as_ref()
                        .map(|until| ByteBuf::from(successor(until))),
                })
            }
        }))
    }
}

pub(super) fn notes_written(done: Result<WriteDone, OperationError>) -> Result<Response, Failure> {
    done.map_err(|error| failure::of_operation(error, Work::Write))?;
    Ok(Response::Restore(RestoreResponse::Written))
}

fn notes_of(location: &KeyLocation<'_>) -> KeyPrefix {
    notes_prefix(location.bucket, location.token)
}

fn range_of(prefix: &KeyPrefix, limit: Option<u32>) -> Range {
    Range {
        from: ByteBuf::from(prefix.as_bytes()),
        to: ByteBuf::from(prefix.end()),
        reverse: false,
        limit,
    }
}

fn read(
    location: &KeyLocation<'_>,
    range: Range,
    r: u8,
    deadline: Time,
    answer: Answer,
) -> Accepted {
    let operation = ReadOperation {
        scope: Some(Scope::Local),
        with_windows: location.bucket.has_key_expiry(),
        ..ReadOperation::new(location.vnode, Selection::Range(range), r, deadline)
    };
    Accepted::operation(ClientOperation::Read(operation), answer)
}

fn write_notes(
    location: &KeyLocation<'_>,
    change: NotesChange,
    deadline: Time,
) -> Result<Accepted, Failure> {
    let mut notes = change.add.iter().chain(&change.remove);
    let has_count = (1..=MAX_ELEMENTS).contains(&notes.clone().count());
    if !has_count || !notes.all(|note| NOTE_BYTES.contains(&note.len())) {
        return Err(failure::bad_request(&format_args!(
            "a change has 1 to {MAX_ELEMENTS} notes of {NOTE_BYTES:?} bytes; nothing was written"
        )));
    }
    check_ttl(Some(change.ttl_ms), &[])?;
    let digest = digest_of(&(&change.add, &change.remove))?;
    let edit = |(notes, update): (Vec<ByteBuf>, Update)| {
        let notes = notes.into_iter().map(|note| Bytes::from(note.into_vec()));
        FieldEdit {
            path: Path::root(),
            action: Action::each(Leaf::Element, notes.collect(), &update),
        }
    };
    let edits = [(change.remove, Update::Remove), (change.add, Update::Add)];
    let edits = edits.into_iter().filter(|(notes, _)| !notes.is_empty());
    let target = Target {
        prefix: notes_of(location),
        context: Context::default(),
        has_context: false,
        omitted: DotSet::default(),
        follows_removal: false,
        keeps_ttl: false,
        only_if_current: false,
        siblings: Siblings::default(),
        edits: edits.map(edit).collect(),
        expiry: None,
        fingerprint: None,
        requirements: Vec::new(),
    };
    let tokens = &location.cluster.tokens;
    let generation = location.bucket.storage_id();
    let operation = WriteOperation {
        vnode: location.vnode,
        w: location.quorum("w", None)?,
        pw: 0,
        scope: change.scope,
        sloppy: false,
        durability: Durability::Synced,
        session: None,
        insists: false,
        deadline,
        command: Command {
            targets: vec![target],
            operation: tokens.operation_in(generation, op_id(change.operation)),
            digest,
            age_ms: 0,
            ttl_ms: Some(change.ttl_ms),
            read_back: None,
            keeps_results: false,
            can_hear: false,
            has_majority: false,
            proposed: None,
            lacks_space: false,
            is_restore: false,
            heard: None,
            finished: None,
            queued_ms: 0,
            target_ttls_ms: Vec::new(),
        },
    };
    let operation = ClientOperation::Write(operation);
    Ok(Accepted::operation(operation, Answer::NotesWritten))
}

/// Nodes take a reserved row with an empty part for an archive, and one with 8 bytes for a
/// subscription.
const NOTE_BYTES: RangeInclusive<usize> = 9..=64;
