//! Expiry reaches watchers within two seconds, however many other rows the sweep has to read.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::{Input, Output, Past, VnodeManager, VnodeManagerConfig};
use crate::base::keys::{Bounds, KeyPrefix, checkpoint_key, vnode_of};
use crate::base::messages::{KeyedRow, Poll, PollScope, Shape, Start};
use crate::base::storage::{KeyRange, Source, SourceError, Table, Visit, decode_keyed, encode_row};
use crate::vnode::core::{Action, Command, OVERFLOW_BYTES, TargetExpiry};
use common::time::{Moment, Time};
use crdt::dots::DotSet;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, extremum};
use crdt::{Actor, Clock, Context, Dot, Hlc, OpId, Row, Version};
use ring::{
    BucketId, ClusterId, Layout, NodeId, NodeRole, QBits, ReplicaCount, Ring, Token, VnodeId, Zone,
};
use wire::{Durability, Expiry};

#[test]
fn heartbeats_take_one_entry_for_each_user_and_delay_no_expiry() {
    let mut node = Node::start(Disk::default());
    node.watch(&lobby(), lobby().partition_range());
    node.advance(3_000);
    node.disk.add_other_rows();
    // Entries for the longer time to live must not replace those for the shorter one.
    node.add(&lobby(), 0..2_000, 600_000);
    node.add(&lobby(), 0..2_000, 4_000);
    let bytes = node.overflow_bytes();
    for _ in 0..3 {
        node.advance(1_000);
        node.add(&lobby(), 0..1_900, 4_000);
    }
    // At most, the entries of the full queue have moved to the overflow.
    assert!((bytes..bytes * 3 / 2).contains(&node.overflow_bytes()));
    node.advance(900);
    assert_eq!(node.online(), 2_000);
    node.advance(2_100);
    assert_eq!(node.online(), 1_900);
    node.advance(3_000);
    assert_eq!((node.online(), node.overflow_bytes()), (0, 0));
}

#[test]
fn renewed_keys_that_expire_as_a_whole_are_closed_on_time() {
    let mut node = Node::start(Disk::default());
    node.watch(&lobby(), everything());
    node.advance(3_000);
    node.disk.add_other_rows();
    node.renew(0..1_200, 2_000);
    node.advance(1_000);
    node.renew(0..600, 4_000);
    node.advance(900);
    assert_eq!(node.open_lifetimes(), 1_200);
    node.advance(2_100);
    assert_eq!(node.open_lifetimes(), 600);
    node.advance(3_000);
    assert_eq!(node.open_lifetimes(), 0);
}

#[test]
fn a_watched_key_is_searched_first_in_a_new_watch_and_after_a_restart() {
    for restarts in [false, true] {
        let mut disk = Disk::default();
        disk.add_other_rows();
        let mut node = Node::start(disk);
        if restarts {
            node.watch(&lobby(), lobby().partition_range());
        }
        node.add(&lobby(), 0..5_000, 60_000);
        node.add(&lobby(), 5_000..6_000, 100);
        if restarts {
            node = Node::start(node.disk);
        }
        node.watch(&lobby(), lobby().partition_range());
        node.advance(2_100);
        assert_eq!(node.online(), 5_000, "restarts: {restarts}");
    }
}

#[test]
fn a_new_watch_of_a_small_bucket_searches_it_by_the_index() {
    let mut disk = Disk::default();
    disk.add_other_rows();
    let mut node = Node::start(disk);
    node.advance(10_000);
    for user in 0..100 {
        node.add(&key(LOBBY_TOKEN + user), 0..1, 100);
    }
    node.watch(&lobby(), everything());
    node.advance(2_100);
    assert_eq!(node.online(), 0);
}

#[test]
fn the_overflows_of_a_shard_share_a_limit_and_dropped_rows_are_found_again() {
    let mut node = Node::start(Disk::default());
    node.name_bytes = 4_000;
    let [soon, late] = [lobby(), key(u64::MAX)];
    for key in [&soon, &late] {
        node.watch(key, key.partition_range());
    }
    node.advance(3_000);
    node.add(&soon, 0..5_000, 1_000);
    let bytes = node.overflow_bytes();
    node.add(&late, 0..5_000, 4_000);
    assert!(node.overflow_bytes() > OVERFLOW_BYTES);
    node.advance(600);
    assert!(node.overflow_bytes() <= OVERFLOW_BYTES);
    let kept = node.manager.vnodes.get(&vnode(&soon)).unwrap().overflow();
    assert_eq!(kept.bytes(), bytes);
    node.advance(5_400);
    assert_eq!(node.online(), 0);
}

/// The only node of a ring with two partitions.
struct Node {
    manager: VnodeManager,
    disk: Disk,
    /// The length of the users' names.
    name_bytes: usize,
}

type StoredKey = (Table, Vec<u8>);

/// Whatever outlasts a restart.
#[derive(Default)]
struct Disk {
    entries: BTreeMap<StoredKey, Vec<u8>>,
    now_ms: u64,
    operations: u64,
}

impl Node {
    fn start(disk: Disk) -> Self {
        let id = NodeId(1);
        let config = VnodeManagerConfig::default();
        let mut node = Self {
            manager: VnodeManager::new(id, config, false, disk.operations, Past::default()),
            disk,
            name_bytes: 8,
        };
        let role = NodeRole::first(id, 100, Zone::new("z").unwrap());
        let layout = Layout::first([(id, role)].into_iter().collect(), bits(), n()).unwrap();
        node.handle(Input::Topology {
            ring: Box::new(Ring::new(ClusterId(1), layout)),
            counts: vec![n()],
            new_counts: Vec::new(),
        });
        node
    }

    fn handle(&mut self, input: Input) {
        let now = Moment {
            time: Time::at(Duration::from_millis(self.disk.now_ms)),
            wall_ms: 1_700_000_000_000 + self.disk.now_ms,
        };
        let commit = self.manager.handle_batch(now, vec![input], &self.disk);
        let commit = commit.unwrap();
        for output in &commit.outputs {
            if let Output::Written { result, .. } = output {
                result.as_ref().unwrap();
            }
        }
        let entries = &mut self.disk.entries;
        for (table, keys) in commit.changes.removed() {
            entries.retain(|(of, key), _| *of != table || !keys.contains(key));
        }
        for (table, key, value) in commit.changes.iter() {
            match value {
                Some(value) => entries.insert((table, key.to_vec()), value.to_vec()),
                None => entries.remove(&(table, key.to_vec())),
            };
        }
        self.manager.handle_committed(now.time, commit.barrier);
        if commit.sync {
            self.manager.handle_sync(true);
        }
    }

    fn advance(&mut self, ms: u64) {
        for _ in 0..ms / TICK_MS {
            self.disk.now_ms += TICK_MS;
            self.handle(Input::Tick);
        }
    }

    /// Polls `rows` once, in the vnode of `key`.
    fn watch(&mut self, key: &KeyPrefix, rows: Bounds) {
        let poll = Box::new(Poll {
            vnode: vnode(key),
            scope: PollScope {
                bucket: ONLINE,
                rows,
            },
            shape: Shape::Collection,
            start: Start::Now,
            covers: DotSet::default(),
            r: 1,
            durability: Durability::Wal,
            needs_current_owner: false,
            keep_ms: 600_000,
            wait_until: None,
            patience: Duration::from_secs(1),
        });
        self.handle(Input::Poll { ticket: 0, poll });
    }

    /// Adds users to a set, each with a time to live.
    fn add(&mut self, key: &KeyPrefix, users: Range<u64>, ttl_ms: u64) {
        let width = self.name_bytes;
        let names = Vec::from_iter(users.map(|user| Bytes::from(format!("{user:0width$}"))));
        for names in names.chunks(250) {
            let action = Action::each(Leaf::Element, names.to_vec(), &Update::Add);
            self.write(key, action, |command| command.ttl_ms = Some(ttl_ms));
        }
    }

    /// Writes a key for each user, and sets the time to live of the whole key.
    fn renew(&mut self, users: Range<u64>, ttl_ms: u64) {
        let expiry = TargetExpiry {
            if_new: Expiry::After(ttl_ms),
            if_present: Expiry::After(ttl_ms),
            is_asked: true,
            is_reported: false,
        };
        for user in users {
            let action = Action::each(Leaf::Element, vec![Bytes::new()], &Update::Add);
            self.write(&key(LOBBY_TOKEN + user), action, |command| {
                command.targets[0].expiry = Some(expiry);
            });
        }
    }

    fn write(&mut self, key: &KeyPrefix, action: Action, adjust: impl FnOnce(&mut Command)) {
        self.disk.operations += 1;
        let operation = OpId {
            client: 1,
            sequence: self.disk.operations,
        };
        let mut command = Command::single(key.clone(), action, Context::default(), operation);
        adjust(&mut command);
        self.handle(Input::Write {
            ticket: operation.sequence,
            vnode: vnode(key),
            command,
            durability: Durability::Wal,
            stands_in: false,
            until: Time::NEVER,
        });
    }

    /// Counts the stored elements. In a watched bucket, only an event removes one.
    fn online(&self) -> usize {
        let rows = self.watched_rows();
        rows.filter(|it| it.key.leaf() == Leaf::Element && !it.row.versions().is_empty())
            .count()
    }

    /// Counts the lifetimes that no event has closed.
    fn open_lifetimes(&self) -> usize {
        let lifetimes = self.watched_rows().filter(|it| it.key.lifetime().is_some());
        let ends = lifetimes.filter_map(|it| extremum::end(&it.row));
        ends.filter(|end| !end.is_closed()).count()
    }

    fn watched_rows(&self) -> impl Iterator<Item = KeyedRow> {
        let first = (Table::Data, lobby().as_bytes().to_vec());
        let rows = self.disk.entries.range(first..(Table::Data, vec![u8::MAX]));
        rows.map(|((_, key), stored)| decode_keyed(key, stored).unwrap())
    }

    fn overflow_bytes(&self) -> usize {
        let vnodes = self.manager.vnodes.values();
        vnodes.map(|vnode| vnode.overflow().bytes()).sum()
    }
}

impl Disk {
    /// Stores rows of another bucket before the lobby, for which the sweep needs several seconds.
    fn add_other_rows(&mut self) {
        let actor = Actor { node: 9, nonce: 9 };
        let mut clock = Clock::default();
        for number in 1..=OTHER_ROWS {
            let dot = Dot::new(actor, number);
            let version = Version::new(Hlc::at(number), None, Bytes::new());
            let row = Row::write(dot, version, Context::default());
            let key = KeyPrefix::new(1, Token(number), BucketId(2), b"other", b"");
            let key = key.row(Leaf::Value, b"").as_bytes().to_vec();
            let stored = encode_row(&key, &row);
            self.entries.insert((Table::Data, key), stored);
            clock.insert(dot);
        }
        let checkpoint = (Table::Meta, checkpoint_key(vnode(&lobby())));
        self.entries.insert(checkpoint, clock.encode());
    }
}

impl Source for Disk {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        Ok(self.entries.get(&(table, key.to_vec())).cloned())
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let to = range.to.max(range.from).to_vec();
        let mut within = (self.entries).range((table, range.from.to_vec())..(table, to));
        let mut next = || match range.reverse {
            false => within.next(),
            true => within.next_back(),
        };
        while let Some(((_, key), value)) = next()
            && visit(key, value).is_continue()
        {}
        Ok(())
    }
}

fn n() -> ReplicaCount {
    ReplicaCount::new(1).unwrap()
}

fn bits() -> QBits {
    QBits::new(1).unwrap()
}

fn key(token: u64) -> KeyPrefix {
    KeyPrefix::new(1, Token(token), ONLINE, b"lobby", b"")
}

fn lobby() -> KeyPrefix {
    key(LOBBY_TOKEN)
}

fn vnode(key: &KeyPrefix) -> VnodeId {
    vnode_of(key.as_bytes(), bits()).unwrap()
}

fn everything() -> Bounds {
    (Vec::new(), vec![u8::MAX])
}

const ONLINE: BucketId = BucketId(1);
const OTHER_ROWS: u64 = 70_000;
const LOBBY_TOKEN: u64 = OTHER_ROWS + 1;
const TICK_MS: u64 = 20;
