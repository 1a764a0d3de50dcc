//! The expected contents of a page of changes: the keys as their owner would show them to a read,
//! at the moment when the owner sent the page.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::ledger::TestKey;
use super::requests::encode;
use super::simulation::Simulation;
use crate::client::operator;
use crdt::Context;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use protocol::api::Accepted;
use protocol::coordinator::Unread;
use protocol::coordinator::{ClientOperation, OperationResult, ReadDone};
use protocol::lifetimes::apply_lifetimes;
use protocol::messages::{PollAnswer, ReadRows, Selection};
use protocol::storage::Stage;
use protocol::vnode::{Limits, read_rows};
use ring::{BucketId, VnodeId};
use wire::{
    Content, ContentsRequest, Key, Kind, Part, ReadRequest, Request, Response, Scope, State,
};

/// The state of an owner when it has sent a page.
#[derive(Debug)]
pub(crate) struct Shown {
    /// The events that the page shows.
    pub(crate) clock: DotSet,
    /// For a watcher: the keys of its bucket, if the owner still had that clock.
    pub(crate) states: Option<BTreeMap<Key, State>>,
    /// For a backup: the contents of the keys that could be read at that clock.
    pub(crate) contents: Vec<(TestKey, Vec<Content>)>,
}

impl Simulation {
    /// Returns the owner's state behind the result of a poll, if the result is a page.
    pub(crate) fn shown_to_watcher(
        &self,
        node: usize,
        (generation, vnode): (BucketId, VnodeId),
        result: &OperationResult,
    ) -> Option<Shown> {
        let OperationResult::Polled(Ok(PollAnswer::Page(page))) = result else {
            return None;
        };
        let clock = page.position.shown.clone();
        let subjects = self.compared_keys(node, vnode);
        let subjects = subjects.filter(|subject| subject.generation == generation);
        let states = subjects.map(|subject| {
            let request = Request::Read(whole_read(&subject.bucket, &subject));
            match self.read_locally(node, &subject, &clock, &request)? {
                Response::Read(read) => Some((subject.key, read.state)),
                _ => None,
            }
        });
        let states = page.position.is_caught_up().then(|| states.collect());
        Some(Shown {
            states: states.flatten(),
            contents: Vec::new(),
            clock,
        })
    }

    /// Returns the owner's state behind the result of a backup's request, if that is the last page.
    pub(crate) fn shown_to_backup(
        &self,
        node: usize,
        vnode: VnodeId,
        result: &OperationResult,
    ) -> Option<Shown> {
        let OperationResult::Polled(Ok(PollAnswer::Page(page))) = result else {
            return None;
        };
        let clock = page
            .position
            .is_caught_up()
            .then(|| page.position.shown.clone())?;
        let contents = self.compared_keys(node, vnode).filter_map(|subject| {
            let request = contents_read(&subject.bucket, &subject, None);
            match self.read_locally(node, &subject, &clock, &request)? {
                Response::Contents(page) if page.next.is_none() => Some((subject, page.contents)),
                _ => None,
            }
        });
        Some(Shown {
            states: None,
            contents: contents.collect(),
            clock,
        })
    }

    /// Returns the keys of a vnode that watchers and backups must have as reads show them.
    fn compared_keys(&self, node: usize, vnode: VnodeId) -> impl Iterator<Item = TestKey> {
        let all = self.ledger.subjects.iter().cloned();
        let all = all.chain(self.expiring_turn_keys(node));
        all.filter(move |subject| subject.vnode == vnode)
    }

    /// Answers a read from the rows of one node, if its vnode is still at this clock.
    fn read_locally(
        &self,
        node: usize,
        subject: &TestKey,
        clock: &DotSet,
        request: &Request,
    ) -> Option<Response> {
        let here = &self.nodes[node];
        let api = self.stack(node)?.server.api();
        let vnode = here.process.as_ref()?.manager.vnode(subject.vnode);
        let is_known = self.generation_at(node, &subject.bucket) == Some(subject.generation);
        let vnode = vnode
            .filter(|vnode| vnode.clock().dots() == clock && is_known && !subject.is_dropped)?;
        let now = self.moment_at(node);
        let Accepted::Operation {
            operation: ClientOperation::Read(read),
            format,
        } = api.accept(now, &operator(), &encode(request))
        else {
            return None;
        };
        let limits = Limits::default();
        let select = |selection: &Selection| {
            if vnode.has_duplicate_rights() && subject.kind == Kind::BoundedCounter {
                let read = ReadRows {
                    vnode: subject.vnode,
                    selection: selection.clone(),
                    whole_clock: false,
                    durable: None,
                    bodies_up_to: None,
                    archive: None,
                    with_windows: false,
                    shown_at_ms: None,
                };
                let read = vnode.read(&read, &limits, &Stage::new(&here.engine));
                return Some(read.ok()?.ok()?.rows.into_iter());
            }
            let read = read_rows(&here.engine, selection, vnode.clears(), &limits);
            Some(read.ok()?.ok()?.rows.into_iter())
        };
        let whole = Selection::Key(subject.prefix.clone());
        let lifetimes = match read.with_windows {
            true => select(&whole)?,
            false => Vec::new().into_iter(),
        };
        let lifetimes = lifetimes.filter(|row| row.key.lifetime().is_some());
        let rows = select(&read.selection)?.chain(lifetimes);
        let rows = rows.filter(|row| row.key.leaf() != Leaf::Cleared);
        let mut rows = rows.map(|row| (row.key, row.row)).collect();
        apply_lifetimes(&mut rows);
        let done = ReadDone {
            rows,
            until: None,
            sampled: None,
            unread: Unread::default(),
            bases: Context::default(),
            context: Context::default(),
            answered: 1,
            seen: DotSet::default(),
        };
        Some(api.respond(&format, OperationResult::Read(Ok(done))))
    }
}

/// Returns the request that reads a whole key with the defaults of its bucket.
pub(crate) fn whole_read(bucket: &str, subject: &TestKey) -> ReadRequest {
    ReadRequest {
        bucket: bucket.to_owned(),
        key: subject.key.clone(),
        path: Vec::new(),
        kind: subject.kind,
        part: Part::Whole,
        r: None,
        local: false,
        timeout_ms: 1_000,
        pr: None,
        monotonic: false,
        scope: Scope::Local,
        precedes_removal: false,
        durability: None,
    }
}

/// Returns the request that reads a page of the contents of a key.
pub(crate) fn contents_read(bucket: &str, subject: &TestKey, cursor: Option<ByteBuf>) -> Request {
    Request::Contents(ContentsRequest {
        bucket: bucket.to_owned(),
        kind: subject.kind,
        key: subject.key.clone(),
        cursor,
        r: None,
        timeout_ms: 1_000,
        scope: Scope::Local,
    })
}
