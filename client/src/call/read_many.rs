//! Sends the reads of many keys as one request to each node that would coordinate some of them.
//!
//! Such a request is hedged like a read, but never retried: the keys without an answer are read
//! alone, each with its own owners, retries and error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::{CallOptions, ClientCore, Route};
use ring::{NodeId, PreferenceList};
use wire::{Key, MAX_READ_KEYS, ReadManyRequest, ReadRequest, ReadResponse, Request, Response};

impl ClientCore {
    /// Reads the keys as `read` says, within half of the timeout. Returns the answers that have
    /// come, each with the place of its key and with its node.
    pub(crate) async fn read_many(
        self: &Arc<Self>,
        read: &ReadRequest,
        keys: &[&Key],
        timeout: Duration,
    ) -> Vec<(usize, NodeId, ReadResponse)> {
        // A call that may retry gives its first attempt a third of the time.
        let may_retry = self.profile.max_retries > 0;
        let timeout = Some(if may_retry { timeout } else { timeout / 2 });
        let groups = self.group_by_coordinator(read, keys);
        let mut calls = Vec::new();
        for places in groups.values().flat_map(|all| all.chunks(MAX_READ_KEYS)) {
            // A lone key gains nothing.
            let Some((first, others)) = places.split_first().filter(|_| places.len() > 1) else {
                continue;
            };
            let request = ReadManyRequest {
                first: read_of(read, keys[*first]),
                others: others.iter().map(|&place| keys[place].clone()).collect(),
            };
            let options = CallOptions::read(Route::Owners, timeout);
            let call = self.call(options, Request::ReadMany(Box::new(request)));
            calls.push(async move { (places, call.await) });
        }
        let mut answers = Vec::with_capacity(keys.len());
        for (places, reply) in join_all(calls).await {
            if let Ok(reply) = reply
                && let Response::ReadMany(reads) = reply.response
                && reads.len() == places.len()
            {
                let reads = places.iter().zip(reads);
                answers.extend(reads.filter_map(|(&at, read)| Some((at, reply.node, read?))));
            }
        }
        answers
    }

    /// Returns the places of the keys, by the node that a single read would ask first.
    fn group_by_coordinator(
        &self,
        read: &ReadRequest,
        keys: &[&Key],
    ) -> BTreeMap<NodeId, Vec<usize>> {
        let (map, options) = (self.map(), CallOptions::read(Route::Owners, None));
        let mut chosen: Vec<(PreferenceList, Option<NodeId>)> = Vec::new();
        let mut groups: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (place, key) in keys.iter().enumerate() {
            let owners = map.owners(&read.bucket, key);
            let mut known = chosen.iter();
            let known = known.find(|(list, _)| list.as_slice() == owners.as_slice());
            let node = known.map(|&(_, node)| node).unwrap_or_else(|| {
                let nodes = self.nodes_for(&options, &Request::Read(read_of(read, key)));
                chosen.push((owners, nodes.first().copied()));
                nodes.first().copied()
            });
            if let Some(node) = node {
                groups.entry(node).or_default().push(place);
            }
        }
        groups
    }
}

fn read_of(read: &ReadRequest, key: &Key) -> ReadRequest {
    ReadRequest {
        key: key.clone(),
        ..read.clone()
    }
}
