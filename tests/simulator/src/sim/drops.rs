//! A bucket that operators create, fill, empty and drop while everything else goes on. Its events
//! share the clocks with those of clients, and must leave no gaps in them. In the end all owners
//! have the same rows of it, and none of a dropped generation.

use std::ops::ControlFlow;

use super::api::encode;
use super::bits;
use super::operators::Command;
use super::simulation::Simulation;
use protocol::access::Requester;
use protocol::api::Accepted;
use protocol::keys::data_range;
use protocol::storage::{Source, Table};
use ring::ReplicaCount;
use wire::{
    BucketChange, CreateBucket, Durability, Edit, Kind, Mutation, OperationId, Request, Siblings,
    WriteItem, WriteRequest,
};

impl Simulation {
    /// Sends one request about the bucket to a node.
    pub(crate) fn change_scratch_bucket(&mut self, node: usize) {
        let (name, ticket) = (SCRATCH.to_owned(), self.next_number());
        let id = OperationId {
            client: (1, 0),
            sequence: ticket,
        };
        let request = match self.random.u32(..20) {
            0 => Request::ChangeBucket {
                name,
                change: BucketChange::Drop(id),
            },
            1 => Request::ChangeBucket {
                name,
                change: BucketChange::Empty(id),
            },
            2..6 => Request::CreateBucket(CreateBucket {
                name,
                kind: Kind::Value,
                n: ReplicaCount::DEFAULT.into(),
                siblings: Siblings::Latest,
                sloppy: false,
                settings: Vec::new(),
            }),
            _ => return self.put_scratch(node, id),
        };
        let is_drop = matches!(request, Request::ChangeBucket { .. });
        self.command(node, &request, |_| Command::Scratch { is_drop });
    }

    /// Writes a key. No client waits for the answer, and the write promises nothing.
    fn put_scratch(&mut self, node: usize, operation: OperationId) {
        let item = WriteItem {
            sort: Vec::new().into(),
            edits: vec![Edit::of_key(Kind::Value, Mutation::Put(vec![1].into()))],
            context: Vec::new().into(),
            only_if_current: false,
        };
        let request = encode(&Request::Write(WriteRequest {
            bucket: SCRATCH.to_owned(),
            partition: vec![self.random.u8(..4)].into(),
            items: vec![item],
            operation,
            age_ms: 0,
            ttl_ms: None,
            w: None,
            durability: Some(Durability::Memory),
            return_value: false,
            timeout_ms: 1_000,
            sloppy: None,
            pw: None,
            scope: wire::Scope::Local,
        }));
        let (here, now) = (&mut self.nodes[node], self.queue.now());
        let (moment, is_paused) = (here.moment(now), here.paused_until > now);
        if let Some(process) = here.process.as_mut().filter(|_| !is_paused)
            && let Some(stack) = &process.stack
            && let Accepted::Operation {
                operation: write, ..
            } = stack.api.accept(moment, &Requester::anonymous(), &request)
        {
            process
                .coordinator
                .handle_operation(moment, operation.sequence, write);
            self.handle_effects(node);
        }
    }

    /// Returns an error while a node stores rows of a generation that it knows to be dropped.
    pub(crate) fn are_dropped_rows_gone(&self) -> Result<(), String> {
        for (node, here) in self
            .nodes
            .iter()
            .enumerate()
            .filter(|(node, _)| !self.is_removed(*node))
        {
            let state = self.stack(node).and_then(|stack| stack.control.state());
            let Some(dropped) = state.map(|state| state.buckets.dropped()) else {
                continue;
            };
            let mut rows = 0;
            for vnode in here
                .process
                .iter()
                .flat_map(|process| process.replica.vnodes())
            {
                let (from, to) = data_range(vnode.id(), bits());
                let scanned = here.engine.scan(Table::Data, &from, &to, &mut |key, _| {
                    rows += usize::from(dropped.has_key(key));
                    ControlFlow::Continue(())
                });
                scanned.map_err(|error| error.to_string())?;
            }
            if rows > 0 {
                return Err(format!("node {node} still stores {rows} dropped rows"));
            }
        }
        Ok(())
    }
}

const SCRATCH: &str = "scratch";
