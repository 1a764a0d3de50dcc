//! A partition with keys of many kinds, and the client that writes them.

use bytes::Bytes;
use fastrand::Rng;

use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use crdt::kinds::rules::Update;
use protocol::keys::KeyPrefix;
use protocol::vnode::{Action, Command, TargetExpiry};
use ring::{BucketId, NodeId, Token};
use simulator::step_cluster::{StepCluster, command};
use wire::{Expiry, FinishedTracker, Precondition, StrongAction};

/// A cluster, and a client that writes through its first two nodes.
pub(super) struct MixedData {
    pub(super) cluster: StepCluster,
    keys: usize,
    sequence: u64,
    random: Rng,
}

impl MixedData {
    /// Writes so many keys and one large set, and waits until the event logs are trimmed.
    pub(super) fn load(mut cluster: StepCluster, keys: usize) -> Self {
        cluster.advance(3);
        let mut data = Self {
            cluster,
            keys,
            sequence: 0,
            random: Rng::with_seed(1),
        };
        for key in 0..keys {
            assert!(data.write(key), "key {key} was refused");
        }
        for first in (0..keys / 4).step_by(50) {
            let elements = (first..first + 50).map(|element| element.to_string().into());
            let add = data.command(Action::each(
                Leaf::Element,
                elements.collect(),
                &Update::Add,
            ));
            assert!(data.send(add));
        }
        data.cluster.advance(15);
        data
    }

    /// Deletes the large set with one event, which stays pending until every owner has it.
    pub(super) fn delete_large_set(&mut self) {
        let delete = self.command(Action::Clear(None));
        assert!(self.send(delete));
    }

    /// Adds a hundred elements at once, as a client whose records are deferred.
    pub(super) fn write_batch(&mut self) {
        let elements = (0..100).map(|_| self.random.u64(..).to_string().into());
        let action = Action::each(Leaf::Element, elements.collect(), &Update::Add);
        let mut batch = self.command(action);
        batch.finished = Some(FinishedTracker::new(1).finished());
        assert!(self.send(batch));
    }

    /// Writes a random key, which is a new one about every second time.
    pub(super) fn write_any(&mut self) {
        let key = self.random.usize(..2 * self.keys);
        // Bounded counters and strong keys may have to wait for the owner that is refilled.
        assert!(self.write(key) || key % KINDS <= 1, "key {key} was refused");
    }

    /// Writes a key as its kind requires. Returns whether the write was acknowledged.
    fn write(&mut self, key: usize) -> bool {
        let name = key.to_string();
        let kind = key % KINDS;
        let mut command = self.command(match kind {
            1 => Action::Bounded(1),
            2..20 => Action::Increment(1),
            20..30 => Action::each(Leaf::Element, vec!["element".into()], &Update::Add),
            _ => Action::Put(Bytes::from_static(b"value")),
        });
        let target = &mut command.targets[0];
        let token = Token(Rng::with_seed(key as u64).u64(..));
        target.prefix = KeyPrefix::new(3, token, BucketId(1), name.as_bytes(), b"");
        match kind {
            0 => return self.write_strong(&name),
            2..6 | 20..24 => target.edits[0].path = Path::new(vec!["field".into()]).unwrap(),
            6..10 => {
                target.expiry = Some(TargetExpiry {
                    if_new: Expiry::After(DAY_MS),
                    if_present: Expiry::After(DAY_MS),
                    is_asked: true,
                    is_reported: false,
                });
            }
            30..34 => command.ttl_ms = Some(DAY_MS),
            _ => {}
        }
        self.send(command)
    }

    fn write_strong(&mut self, key: &str) -> bool {
        let write = StrongAction::Write {
            value: Some(b"value".to_vec().into()),
            condition: Precondition::None,
            ttl_ms: None,
            extended_ttl: None,
        };
        let ticket = self
            .cluster
            .send_strong(NodeId(1), key, self.sequence, write);
        self.cluster.await_strong(ticket).is_ok()
    }

    fn command(&mut self, action: Action) -> Command {
        self.sequence += 1;
        command(self.sequence, action)
    }

    fn send(&mut self, command: Command) -> bool {
        let coordinator = NodeId(self.random.u64(1..=2));
        self.cluster
            .coordinate(coordinator, command, 2, 0, false)
            .is_ok()
    }
}

/// The remainder of a key's number decides its kind.
const KINDS: usize = 50;
const DAY_MS: u64 = 86_400_000;
