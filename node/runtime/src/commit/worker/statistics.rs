//! What the committer counts, and the statistics that it publishes.

use std::time::Duration;

use super::Worker;
use protocol::disk_space::Room;
use protocol::keys::dots_of_event_keys;
use protocol::messages::PeerReply;
use protocol::server::Statistics;
use protocol::storage::Table;
use protocol::vnode_manager::{Commit, Input};

impl Worker {
    /// Counts pulled events that were already here. The count should stay near zero, or pulls are
    /// wasted.
    pub(super) fn count_known(&self, inputs: &[Input]) {
        for input in inputs {
            if let Input::Reply {
                reply: Some(PeerReply::Pulled(pulled)),
                ..
            } = input
                && let Some(vnode) = self.parts.manager.vnode(pulled.vnode)
            {
                let dots = pulled.bundle.events.iter().map(|event| event.dot);
                let known = dots.filter(|&dot| vnode.clock().contains(dot)).count();
                let known = u64::try_from(known).unwrap_or(u64::MAX);
                self.parts.metrics.pulled_but_equal_dots.inc_by(known);
            }
        }
    }

    /// Counts trimmed events. Nothing else deletes from the dotlog.
    pub(super) fn count_trimmed(&self, commit: &Commit) {
        let changes = commit.changes.changes_of(Table::Dotlog);
        let gone = changes.filter(|(_, value)| value.is_none());
        let ranges = commit.changes.removed_from(Table::Dotlog);
        let ranges = ranges.map(|keys| dots_of_event_keys(&keys.start, &keys.end).len());
        let trimmed = gone.map(|_| 1).chain(ranges).sum();
        self.parts.metrics.trimmed_events.inc_by(trimmed);
    }

    /// Publishes statistics about once a second, and more often while some vnode is catching up.
    pub(in crate::commit) fn publish_statistics(&mut self) {
        let now = self.parts.clock.time();
        let shard = self.parts.manager.shard().index();
        let shown = self.parts.statistics.of_shard(shard);
        let is_starting =
            shown.vnodes == 0 || (!shown.peers_ahead.is_empty() && now.since_start() < USUAL_START);
        let every = if shown.vnodes == 0 && self.parts.manager.vnodes().next().is_some() {
            // The node is not ready until its vnodes are published, and this thread may now sleep
            // for a long time.
            Duration::ZERO
        } else if shown.catching_up > 0 || shown.recovering_votes > 0 || is_starting {
            SOON
        } else {
            PUBLISH_EVERY
        };
        if self
            .published
            .is_some_and(|earlier| now.since(earlier) < every)
        {
            return;
        }
        self.published = Some(now);
        let engine = self.parts.store.borrow().statistics();
        let backlog = self.watch.backlog();
        let mut statistics = Statistics {
            rows: engine.rows_of(Table::Data),
            disk_bytes: engine.disk_bytes,
            stalls: engine.stalls,
            lookups: engine.lookups,
            cache_bytes: engine.cache_bytes,
            write_buffer_bytes: engine.write_buffer_bytes,
            connections_at_limit: self.parts.metrics.connections_at_limit(),
            unsorted_files: backlog.files,
            unsorted_bytes: backlog.bytes,
            pressure: backlog.pressure(),
            failure: self.failure.clone(),
            ..Statistics::of(now, &self.parts.manager)
        };
        if let Some(disk) = &self.disk {
            statistics.room = disk.shown_room();
            statistics.free_bytes = disk.free();
        }
        // Peers take a failed store for a full disk, but operators must see the real cause.
        if statistics.room_known_to_peers == Room::Spent
            && statistics.room != Room::Spent
            && let Some(failure) = self.failure.as_ref().or(shown.failure.as_ref())
        {
            statistics.failure = Some(failure.clone());
            statistics.room_known_to_peers = Room::Ample;
        }
        statistics.log_changes(&shown);
        self.parts.statistics.publish(shard, statistics);
        self.parts.metrics.show(&self.parts.statistics.latest());
    }
}

/// How stale metrics and status may be. Collecting the statistics takes time from commits.
const PUBLISH_EVERY: Duration = Duration::from_secs(1);
/// The interval while the node starts or catches up, when readiness waits for the statistics.
const SOON: Duration = Duration::from_millis(100);
/// How long after the start the statistics are published more often while peers are ahead, since
/// readiness waits for those peers. The limit is needed because a peer that is down stays ahead.
const USUAL_START: Duration = Duration::from_secs(10);
