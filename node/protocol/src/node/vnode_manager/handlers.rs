//! Builds the handlers of the vnode manager. Each handler borrows only the fields that it needs.

use crate::node::consents::ConsentHandler;
use crate::node::intents::IntentHandler;
use crate::node::repair::anti_entropy::AntiEntropy;
use crate::node::repair::hints::StandIn;
use crate::node::repair::scrub::Scrubber;
use crate::node::repair::surveys::Surveyor;
use crate::node::replication::Replication;
use crate::node::rights_queue::RightsHandler;
use crate::node::strong::StrongHandler;
use crate::node::vnode_manager::VnodeManager;
use crate::node::watches::WatchHandler;

impl VnodeManager {
    pub(super) fn replication(&mut self) -> Replication<'_> {
        Replication {
            config: &self.config,
            hlc: &mut self.hlc,
            vnodes: &mut self.vnodes,
            peers: &mut self.peers,
        }
    }

    pub(super) fn anti_entropy(&mut self) -> AntiEntropy<'_> {
        AntiEntropy {
            pulls: &mut self.pulls,
            pending: &mut self.pending,
            pace: &mut self.pace,
            ring_work: &mut self.ring_work,
            config: &self.config,
            hlc: &mut self.hlc,
            vnodes: &mut self.vnodes,
            peers: &mut self.peers,
        }
    }

    pub(super) fn stand_in(&mut self) -> StandIn<'_> {
        StandIn {
            hints: &mut self.hints,
            config: &self.config,
            hlc: &mut self.hlc,
            vnodes: &mut self.vnodes,
            peers: &mut self.peers,
        }
    }

    pub(super) fn scrubber(&mut self) -> Scrubber<'_> {
        Scrubber {
            scrub: &mut self.scrub,
            config: &self.config,
            pace: &self.pace,
            vnodes: &mut self.vnodes,
            peers: &mut self.peers,
        }
    }

    pub(super) fn surveyor(&mut self) -> Surveyor<'_> {
        Surveyor {
            surveys: &mut self.surveys,
            hints: &self.hints,
            replication: Replication {
                config: &self.config,
                hlc: &mut self.hlc,
                vnodes: &mut self.vnodes,
                peers: &mut self.peers,
            },
        }
    }

    pub(super) fn strong(&mut self) -> StrongHandler<'_> {
        StrongHandler {
            keys: &mut self.strong,
            pending: &mut self.pending,
            config: &self.config,
            hlc: &mut self.hlc,
            vnodes: &mut self.vnodes,
            peers: &mut self.peers,
        }
    }

    pub(super) fn watches(&mut self) -> WatchHandler<'_> {
        WatchHandler {
            watches: &mut self.watches,
            pending: &mut self.pending,
            replication: Replication {
                config: &self.config,
                hlc: &mut self.hlc,
                vnodes: &mut self.vnodes,
                peers: &mut self.peers,
            },
        }
    }

    pub(super) fn intents(&mut self) -> IntentHandler<'_> {
        IntentHandler {
            intents: &mut self.intents,
            pending: &mut self.pending,
            replication: Replication {
                config: &self.config,
                hlc: &mut self.hlc,
                vnodes: &mut self.vnodes,
                peers: &mut self.peers,
            },
        }
    }

    pub(super) fn consents(&mut self) -> ConsentHandler<'_> {
        ConsentHandler {
            consents: &mut self.consents,
            pending: &mut self.pending,
            replication: Replication {
                config: &self.config,
                hlc: &mut self.hlc,
                vnodes: &mut self.vnodes,
                peers: &mut self.peers,
            },
        }
    }

    pub(super) fn rights(&mut self) -> RightsHandler<'_> {
        RightsHandler {
            queue: &mut self.rights_queue,
            pending: &mut self.pending,
            config: &self.config,
            hlc: &mut self.hlc,
            vnodes: &mut self.vnodes,
            peers: &mut self.peers,
        }
    }
}
