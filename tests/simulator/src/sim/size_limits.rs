//! A bucket with a limit, and the *filler*: a client that puts more into it than it deletes.

use std::ops::ControlFlow;

use super::buckets::vnode_of;
use super::features::Feature;
use super::plan::Plan;
use super::probes::{KIND, write};
use super::queue::{MS, SECOND};
use super::requests::{Caller, milliseconds};
use super::simulation::Simulation;
use crate::invariants::Observation;
use protocol::cluster::BucketProperties;
use protocol::keys::{RowKey, data_range};
use protocol::server::{FinishedJob, SizeJob};
use protocol::storage::{Source, Table, decode_row};
use wire::{Key, Mutation, OperationId, Request};

const BUCKET: &str = "limited";

/// Returns the bucket, if the run has it.
pub(super) fn limited_bucket(plan: &Plan) -> Option<(String, BucketProperties)> {
    let mut properties = BucketProperties::new(KIND, plan.n);
    properties.defaults.max_size = Some(LIMIT);
    plan.has(Feature::SizeLimits)
        .then(|| (BUCKET.to_owned(), properties))
}

impl Simulation {
    /// Sends the next write, regardless of the outcome of the last one.
    pub(crate) fn wake_filler(&mut self) {
        if !self.is_exposed_to(Feature::SizeLimits) {
            return;
        }
        let key = Key::new(format!("k{}", self.random.u8(..KEYS)), "");
        let owners = self.readable_owners(vnode_of(self.plan.bits, BUCKET, self.plan.n, &key));
        let node = owners[self.random.usize(..owners.len())];
        let puts = self.chance(0.8);
        let mutation = match puts {
            true => Mutation::Put(vec![1; 200].into()),
            false => Mutation::Delete,
        };
        let operation = OperationId {
            client: (6, 0),
            sequence: self.next_number(),
        };
        let timeout_ms = milliseconds(SECOND);
        let write = write(BUCKET.to_owned(), &key, mutation, operation, timeout_ms);
        self.request(
            Caller::Filler { puts },
            node,
            &Request::Write(write),
            SECOND,
        );
        let pause = self.up_to(600 * MS);
        self.wake_after(Caller::Filler { puts }, pause);
    }

    /// Lets a node measure its buckets, and computes the size that the node should have found.
    pub(crate) fn measure_sizes(&mut self, node: usize, job: SizeJob) {
        let finished = job.run(&self.nodes[node].engine);
        let size = matches!(finished, FinishedJob::Sizes(_, Some(_))).then(|| self.size_at(node));
        self.drive(node, |stack, now| {
            stack.bucket_size = size.unwrap_or(stack.bucket_size);
            stack.server.handle_job(now, finished);
        });
    }

    /// Returns the size of the bucket, scaled up from the complete vnodes of a node. `None` if they
    /// cannot be read.
    fn size_at(&self, node: usize) -> Option<u64> {
        let here = &self.nodes[node];
        let generation = self.generation_at(node, BUCKET);
        let vnodes = here.process.as_ref()?.manager.vnodes();
        let (mut bytes, mut count) = (0, 0);
        for vnode in vnodes.filter(|vnode| vnode.id().n == self.plan.n && !vnode.is_catching_up()) {
            count += 1;
            let (from, to) = data_range(vnode.id(), self.plan.bits);
            let scanned = here.engine.scan(Table::Data, &from, &to, &mut |key, row| {
                let is_empty = || decode_row(key, row).is_ok_and(|row| row.versions().is_empty());
                if RowKey::decode(key).is_ok_and(|key| key.bucket() == generation) && !is_empty() {
                    bytes += (key.len() + row.len()) as u64;
                }
                ControlFlow::Continue(())
            });
            scanned.ok()?;
        }
        let partitions = u64::from(self.plan.bits.partition_count());
        Some((bytes * partitions).checked_div(count).unwrap_or(0))
    }

    /// Checks that a node has taken a write of the filler, or has refused it for the limit.
    pub(crate) fn observe_size(&mut self, node: usize, puts: bool, is_refused: bool) {
        self.coverage.add("a bucket was full", is_refused.into());
        let record = self
            .state_of(node)
            .and_then(|state| state.buckets.of_name(BUCKET));
        let limit = record.and_then(|record| record.properties().defaults.max_size);
        if let Some(size) = self.stack(node).and_then(|stack| stack.bucket_size) {
            self.ledger.check(&Observation::SizeChecked {
                node,
                size,
                limit,
                puts,
                is_refused,
            });
        }
    }
}

/// With their rows, about half of the keys reach the limit.
const KEYS: u8 = 10;
const LIMIT: u64 = 1_300;
