//! Records in the ledger which events the nodes trim.

use super::record::vnode_of;
use super::simulation::Simulation;
use super::triggers::Trigger;
use crdt::Dot;
use protocol::keys::dots_of_event_keys;
use protocol::storage::{Table, WriteBatch};
use ring::VnodeId;

impl Simulation {
    /// Records that a node has trimmed an event. Entries that are deleted because a damaged vnode
    /// is emptied do not count: that vnode's clock does not contain them any more.
    pub(super) fn record_trimmed(&mut self, node: usize, dot: Dot) {
        let entry = self.ledger.entry(dot);
        let vnode = entry.and_then(|entry| vnode_of(self.plan.bits, &entry.event.row));
        let process = self.nodes[node].process.as_ref();
        let clock_of = |id| Some(process?.manager.vnode(id)?.clock());
        let has_seen = |&id: &VnodeId| clock_of(id).is_some_and(|clock| clock.contains(dot));
        if let Some(vnode) = vnode.filter(has_seen) {
            let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
            let owners = processes.filter_map(|process| process.manager.vnode(vnode));
            let holders = owners.filter(|owner| owner.clock().contains(dot));
            if self.ledger.has_cuts && holders.count() == 1 {
                let key = entry.map(|entry| entry.event.row.prefix());
                self.turns.truncated.extend(key);
                self.trigger(Trigger::Truncation, node);
            }
            self.coverage.count("a dotlog entry was trimmed");
            let now = self.queue.now();
            self.trace.say(now, format_args!("n{node} trims {dot}"));
            self.ledger.trim(vnode, dot);
        }
    }

    /// Records whether a node has cut a log. From then on, any owner may need a full sync.
    pub(super) fn record_cuts(&mut self, node: usize) {
        let process = self.nodes[node].process.as_ref();
        if !self.ledger.has_cuts && process.is_some_and(|process| process.manager.has_cut_a_log()) {
            self.coverage.count("an event log was cut");
            self.trace
                .say(self.queue.now(), format_args!("n{node} cuts a log"));
            self.ledger.has_cuts = true;
        }
    }

    /// Notes whether a node has freed a record early.
    pub(super) fn record_freed(&mut self, node: usize) {
        let process = self.nodes[node].process.as_ref();
        let has_freed = process.is_some_and(|process| process.manager.freed_records() > 0);
        if has_freed && !std::mem::replace(&mut self.ledger.has_freed_records, true) {
            self.coverage.count("a record was freed early");
        }
    }

    /// Records the events that a batch trims by ranges.
    pub(super) fn record_trimmed_ranges(&mut self, node: usize, changes: &WriteBatch) {
        for keys in changes.removed_from(Table::Dotlog) {
            for dot in dots_of_event_keys(&keys.start, &keys.end).iter() {
                self.coverage.count("a dotlog entry was trimmed unread");
                self.record_trimmed(node, dot);
            }
        }
    }
}
