//! The settings and limits of the nodes in a run. Most are far lower than the shipped ones, which
//! a run would never reach.

use std::time::Duration;

use super::features::{Feature, random_for};
use super::queue::MS;
use super::simulation::Simulation;
use protocol::coordinator::CoordinatorConfig;
use protocol::retries::RetryWindow;
use protocol::server::CommitQueue;
use protocol::vnode::{Conditions, Limits};
use protocol::vnode_manager::VnodeManagerConfig;

impl Simulation {
    /// Returns the configuration of the coordinators of this run.
    pub(crate) fn coordinator_config(&self) -> CoordinatorConfig {
        let mut config = CoordinatorConfig::default();
        if self.plan.has(Feature::SmallMessages) {
            config.bodies_up_to = 0;
        }
        if let Some(tiny) = self.tiny("backlog", 1) {
            config.backlog_events = tiny as u64;
        }
        config
    }

    /// Returns the configuration of the replicas of this run.
    pub(crate) fn config(&self) -> VnodeManagerConfig {
        let mut config = VnodeManagerConfig {
            call_timeout: 2 * Duration::from_micros(self.plan.call_timeout),
            compare_every: Duration::from_micros(self.plan.tuning.round),
            sync_every: Duration::from_micros(self.plan.tuning.round),
            scrub_pause: Duration::ZERO,
            far_behind: 4,
            initial_conditions: Conditions::default(),
            ..VnodeManagerConfig::default()
        };
        let limits = &mut config.limits;
        let has = |feature| self.plan.has(feature);
        if has(Feature::SmallMessages) {
            limits.events_per_range = 1;
            limits.message_bytes = 600;
        }
        if has(Feature::Clears) {
            limits.rows_cleared_singly = 1;
        }
        if has(Feature::Clears) && has(Feature::Watchers) {
            limits.rows_per_page = 1;
        }
        if has(Feature::ShortLogs) {
            limits.event_log_bytes = 2_000;
            limits.events_per_summary = 4;
            limits.deferred_records = 16;
        }
        if has(Feature::Archives) {
            limits.actors_per_archive = 2;
        }
        self.lower_limits(limits);
        limits.retry_window = self.retry_window();
        limits.rows_of_large_bucket = 8;
        if !has(Feature::Scrubs) {
            config.scrub_rows = 0;
        }
        // The pass reads a small store many times a second, and small worlds damage no bytes.
        if self.plan.is_small() && !has(Feature::StoreFaults) {
            config.verify_rows = 0;
        }
        if has(Feature::NoHints) {
            config.hints.events = 0;
        }
        if has(Feature::LongPatience) {
            config.patience = Duration::from_secs(1_000_000);
        }
        config
    }

    pub(crate) fn retry_window(&self) -> RetryWindow {
        match self.plan.has(Feature::ShortRetryWindow) {
            true => RetryWindow::of_milliseconds(self.plan.short_retry_window / MS),
            false => RetryWindow::default(),
        }
    }

    pub(crate) fn commit_queue(&self) -> CommitQueue {
        self.tiny("cheap work", 0)
            .map_or_else(CommitQueue::default, CommitQueue::new)
    }

    fn lower_limits(&self, limits: &mut Limits) {
        for (limit, name, least) in [
            (&mut limits.rows_cleared_singly, "single rows", 0),
            (&mut limits.deferred_records, "deferred records", 0),
            (&mut limits.rows_per_page, "page", 1),
            (&mut limits.actors_per_archive, "archive", 2),
            // A large world has so many rows and events that the two "small" limits would delay
            // convergence.
            (&mut limits.events_per_pull, "small pull", 1),
            (&mut limits.rows_at_once, "small step", 1),
        ] {
            if self.plan.is_small() || !name.starts_with("small") {
                *limit = self.tiny(name, least).unwrap_or(*limit);
            }
        }
        for (limit, name, least) in [
            (&mut limits.events_per_summary, "summary", 1),
            (&mut limits.events_per_range, "range", 1),
        ] {
            *limit = self.tiny(name, least).map_or(*limit, |tiny| tiny as u64);
        }
        let events_per_pull = self.plan.tuning.events_per_pull;
        limits.events_per_pull = events_per_pull.unwrap_or(limits.events_per_pull);
        if let Some(siblings) = self.tiny("sibling bytes", 0) {
            // The values of a run are so short that a sibling takes about this much.
            limits.sibling_bytes = siblings * 100;
        }
        if self.plan.has(Feature::ShortLogs) && self.plan.is_small() {
            // No node of a small world is away long enough to need more spare records.
            limits.least_spare_records = random_for(self.plan.seed, "spare").u64(..=4);
            limits.event_log_bytes = random_for(self.plan.seed, "log").u64(..=4) * 250;
        }
    }

    /// Returns a value from `least` to 4, for a third of the limits in runs with tiny ones.
    fn tiny(&self, name: &str, least: usize) -> Option<usize> {
        let mut random = random_for(self.plan.seed, name);
        let is_tiny = self.plan.has(Feature::TinyLimits) && random.u32(..3) == 0;
        is_tiny.then(|| random.usize(least..=4))
    }
}
