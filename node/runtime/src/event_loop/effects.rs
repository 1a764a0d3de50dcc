//! Carries out the effects that concern the whole node.

use std::time::Duration;

use super::EventLoop;
use crate::shard::{LoopEvent, ServerEffect};
use protocol::control::{self, Control, Update};
use protocol::server::{Effect, FinishedJob, Job, Measurements, Notice};
use wire::{MemoryUsage, ProcessUsage, Vitals};

impl EventLoop {
    /// Carries out effects until there are none left.
    pub(super) fn carry_out_effects(&mut self) {
        while let Some(effect) = self.handler.carry_out_effects() {
            self.carry_out(effect);
        }
    }

    fn carry_out(&mut self, effect: ServerEffect) {
        match effect {
            Effect::Update(update) => self.apply(&update),
            Effect::Persist { number, bytes } => self.state_writer.submit(number, bytes),
            Effect::Gossip(message) => {
                let size = message.bytes.len();
                let peers = &self.handler.peers;
                if peers.send_gossip(message.to, message.bytes, message.delivery) {
                    self.metrics.count_gossip_sent(size);
                }
            }
            Effect::Run(job) => self.spawn(job),
            Effect::Measure(inquiry) => {
                let measured = self.measure();
                let server = &mut self.handler.server;
                server.handle_measurements(self.clock.now(), inquiry, &measured);
            }
            Effect::Notice(Notice::Health(health)) => *self.health.health() = health,
            Effect::Notice(Notice::Control(notice)) => self.show(notice),
            // The handler has carried these out, and only the other shards forward tasks.
            Effect::Call { .. }
            | Effect::Knock(_)
            | Effect::Reply { .. }
            | Effect::Respond { .. }
            | Effect::Submit(_)
            | Effect::Read(_)
            | Effect::ReadList(_)
            | Effect::Notice(Notice::Repair { .. })
            | Effect::Forward(_) => {}
        }
    }

    fn apply(&mut self, update: &Update) {
        self.handler.apply(update);
        self.others.tell(update);
        match update {
            Update::Cluster(state) => {
                self.endpoint.set_revoked(state.access.revoked_keys());
                self.introduction.send_modify(|own| own.is_empty = false);
                self.metrics.show_cluster(state);
                self.count_connections();
            }
            Update::Confirmed(..) => self.count_connections(),
            _ => {}
        }
    }

    fn count_connections(&self) {
        let reachable = self.handler.server.callable_peers().count();
        // Two new nodes may have found only each other.
        let has_cluster = self.control().and_then(Control::state).is_some();
        self.seeds.set_isolated(reachable == 0 || !has_cluster);
        let reachable = i64::try_from(reachable).unwrap_or(i64::MAX);
        self.metrics.peers_reachable.set(reachable);
    }

    fn spawn(&self, job: Job) {
        let store = self.handler.store.clone();
        let inbox = self.inbox.clone();
        tokio::task::spawn_blocking(move || {
            let finished = match job {
                Job::Layout(job) => FinishedJob::Layout(Box::new(job.run())),
                Job::Sizes(job) => job.run(&*store.borrow()),
                Job::Restores(job) => FinishedJob::Restores(job.run(&*store.borrow())),
            };
            // If the event loop has ended, nothing waits for the result.
            inbox.send(LoopEvent::JobFinished(finished)).ok();
        });
    }

    fn measure(&self) -> Measurements {
        let certificates = self.health.certificates();
        let requests = self.metrics.requests();
        let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let statistics = self.health.statistics();
        let memory = MemoryUsage {
            cache_bytes: statistics.cache_bytes,
            write_buffer_bytes: statistics.write_buffer_bytes,
            request_bytes: self
                .handler
                .metrics
                .memory_request_bytes
                .get()
                .unsigned_abs(),
            record_bytes: statistics.record_bytes,
        };
        Measurements {
            statistics,
            links: self.handler.peers.links(),
            key: self.endpoint.own_key(),
            certificates: certificates.problems(),
            vitals: Vitals {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                certificates: certificates.expiries(),
                failures: requests.failures(),
                latencies: requests.latencies(),
                settings: self.config.borrow().shared_settings(),
                process: process::Usage::read().map(|usage| {
                    Box::new(ProcessUsage {
                        cpu_ms: milliseconds(usage.cpu),
                        memory_bytes: usage.memory,
                        uptime_ms: milliseconds(usage.uptime),
                    })
                }),
                memory: Some(Box::new(memory)),
                with_old_authority: certificates.with_old_authority(),
                trusts_old_authority: certificates.trusts_old_authority,
                ..Vitals::default()
            },
        }
    }

    fn show(&self, notice: control::Notice) {
        let metrics = &self.metrics;
        match notice {
            control::Notice::Members {
                members,
                local_health,
            } => {
                for member in &members {
                    metrics.show_member(member);
                }
                metrics.show_region_members(&members);
                metrics.gossip_local_health.set(local_health.into());
                metrics.show_limited_buckets(&self.handler.server.api().limited_buckets());
                metrics.show_unfinished_restores(self.handler.server.restoring_buckets());
                if let Some(control) = self.control() {
                    metrics.show_partitions(control.coverage(self.clock.time()));
                }
            }
            control::Notice::MemberDown => _ = metrics.members_down.inc(),
            control::Notice::Refuted => _ = metrics.refutations.inc(),
            control::Notice::Paused => _ = metrics.pauses.inc(),
            control::Notice::OwnState(_) => {}
        }
    }
}
