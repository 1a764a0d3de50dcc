//! The state that the cluster has agreed on: written to the data directory, and handed to
//! everything that depends on it.

use std::sync::Arc;

use super::state::EventLoop;
use crate::net::{Caller, NodeRequest};
use crate::shard::Update;
use protocol::cluster::{Changed, Event};

impl EventLoop {
    /// Begins with the state from the data directory, if there is one.
    pub(super) fn begin(&mut self) {
        if self.exchange.state().is_some() {
            self.state.persistence.begin();
            self.use_members();
            self.tell_transfer_limit();
            self.follow_ring();
        } else {
            tracing::info!("this node belongs to no cluster yet; `starling init` creates one");
        }
        self.announce();
    }

    /// Tells all shards the agreed state and the members.
    pub(super) fn tell_cluster(&mut self) {
        if let Some(state) = self.exchange.state() {
            self.handler.api.set_cluster(state);
            self.others.tell(|| {
                let members = self.gossip.members().clone();
                Update::Cluster(Arc::new(state.clone()), members)
            });
        }
    }

    /// Carries out what the exchange wants.
    pub(super) fn drain_exchange(&mut self) {
        loop {
            let mut is_idle = true;
            while let Some(event) = self.exchange.poll_event() {
                is_idle = false;
                self.handle_exchange(event);
            }
            while let Some(transmit) = self.exchange.poll_transmit() {
                is_idle = false;
                let request = NodeRequest::Cluster(transmit.request);
                self.handler
                    .peers
                    .call(&request, [(transmit.to, Caller::Exchange)]);
            }
            if is_idle {
                return;
            }
        }
    }

    fn handle_exchange(&mut self, event: Event) {
        match event {
            Event::Changed(changed) => self.handle_changed(&changed),
            Event::Alarmed(alarm) => {
                tracing::error!(%alarm, "two processes run as one node");
                let here = self.exchange.alarm(self.clock.now()).is_some();
                self.health.set_duplicate(here);
            }
            Event::Refused { peer, refusal } => {
                tracing::warn!(%peer, %refusal, "a peer refused this node");
            }
            Event::Unusable { peer, error } => {
                tracing::warn!(%peer, %error, "the cluster state of a peer was refused");
            }
        }
    }

    fn handle_changed(&mut self, changed: &Changed) {
        for bucket in &changed.displaced {
            tracing::warn!(
                bucket = %bucket.name,
                "a bucket was displaced by one of the same name that another node created earlier"
            );
        }
        if !changed.members.is_empty() {
            // This node has just joined the cluster and learns its members.
            self.learn_members();
        }
        self.persist();
        self.tell_cluster();
        self.use_roles();
        self.tell_transfer_limit();
        self.follow_ring();
        self.hurry_ring();
        if changed.buckets {
            self.tell_topology();
        }
        self.announce();
    }
}
