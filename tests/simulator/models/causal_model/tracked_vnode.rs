//! A vnode with its disk, and the record of the events that have reached it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::causal_model::oracle::EventNumber;
use crdt::kinds::Leaf;
use crdt::{Context, Dot, Hlc, OpId, Row};
use protocol::keys::KeyPrefix;
use protocol::messages::{Bundle, Change, Cursor, Page, ReadRows, Selection, Sync};
use protocol::storage::Stage;
use protocol::time::Time;
use protocol::vnode::{Action, Command, Limits, Sending, Vnode, VnodeSetup};
use ring::{BucketId, NodeId, PartitionId, QBits, ReplicaCount, Token, VnodeId};
use simulator::sim::disk::Image;
use store::{Engine, MemoryEngine};

/// A key of the model.
pub(crate) type Key = u8;

/// The events that have reached a vnode, by key.
pub(crate) type ReceivedEvents = BTreeMap<Key, BTreeSet<EventNumber>>;

/// A vnode with its disk.
#[derive(Debug)]
pub(crate) struct TrackedVnode {
    pub(crate) node: u64,
    pub(crate) vnode: Vnode,
    pub(crate) received: ReceivedEvents,
    engine: MemoryEngine,
}

/// A copy of a disk, and the events that had reached its vnode.
#[derive(Debug, Clone)]
pub(crate) struct Snapshot {
    image: Image,
    received: ReceivedEvents,
}

impl TrackedVnode {
    /// Starts a vnode on an empty disk or a copy of one. Each call needs a new nonce.
    pub(crate) fn begin(node: u64, nonce: u64, snapshot: Option<&Snapshot>) -> Self {
        let engine = snapshot.map_or_else(MemoryEngine::new, |snapshot| {
            snapshot
                .image
                .restore()
                .expect("a new engine has no faults")
        });
        let setup = VnodeSetup {
            node: NodeId(node),
            bits: bits(),
            nonce,
            may_lack_writes: true,
        };
        let vnode = Vnode::recover(id(), setup, &engine);
        let vnode = vnode.expect("the disk has no errors");
        let received = snapshot
            .map(|snapshot| snapshot.received.clone())
            .unwrap_or_default();
        let mut replica = Self {
            node,
            vnode,
            received,
            engine,
        };
        replica.commit(|vnode, stage| vnode.checkpoint(stage));
        replica
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        let image = Image::of(&self.engine).expect("no fault is injected");
        Snapshot {
            image,
            received: self.received.clone(),
        }
    }

    /// Applies a client's put, whose value is the number of the event, or a delete. Returns the
    /// changes for the other vnodes, and their dots.
    pub(crate) fn write(
        &mut self,
        key: Key,
        event: EventNumber,
        is_put: bool,
        context: Context,
    ) -> (Vec<Change>, Vec<Dot>) {
        let body = Bytes::from(event.to_string());
        let action = if is_put {
            Action::Put(body)
        } else {
            Action::Clear(Some(Leaf::Value))
        };
        let sequence = event as u64 + 1;
        let operation = OpId {
            client: 1,
            sequence,
        };
        let command = Command::single(prefix(key), action, context, operation);
        let written = self.commit(|vnode, stage| {
            let hlc = Hlc::at(sequence);
            vnode
                .write(
                    hlc,
                    &command,
                    &Limits::default(),
                    &protocol::vnode::Conditions::default(),
                    stage,
                )
                .expect("the disk has no errors")
        });
        self.received.entry(key).or_default().insert(event);
        match written.expect("the write is accepted").sending {
            Sending::Changes(changes) => {
                let dots = changes.iter().map(|change| change.event.dot).collect();
                (changes, dots)
            }
            other => panic!("a new operation was recognised as a retry: {other:?}"),
        }
    }

    pub(crate) fn receive(&mut self, changes: &[Change], key: Key, event: EventNumber) {
        let is_new = changes
            .iter()
            .any(|c| !self.vnode.clock().contains(c.event.dot));
        self.commit(|vnode, stage| {
            vnode
                .receive(Hlc::at(1), changes, stage)
                .expect("the disk has no errors")
        });
        if is_new {
            self.received.entry(key).or_default().insert(event);
        }
    }

    /// Applies the answer to a pull. If a row contains anything new, all events that had reached
    /// the sender's row have now reached this one.
    pub(crate) fn absorb(&mut self, bundle: &Bundle, received: &ReceivedEvents) {
        let clock = self.vnode.clock();
        let missing = bundle
            .events
            .iter()
            .filter(|event| !clock.contains(event.dot));
        let mut new_rows: BTreeSet<KeyPrefix> = missing.map(|event| event.row.prefix()).collect();
        for keyed in &bundle.rows {
            if keyed.row.versions().keys().any(|&dot| !clock.contains(dot)) {
                new_rows.insert(keyed.key.prefix());
            }
        }
        self.commit(|vnode, stage| {
            vnode
                .absorb(Hlc::at(1), bundle, stage)
                .expect("the disk has no errors")
        });
        self.record_received(received, |key| new_rows.contains(&prefix(key)));
    }

    /// Applies a page of a full sync. All events that had reached the sender's rows in the range of
    /// the page have now reached those of this vnode.
    pub(crate) fn absorb_page(&mut self, page: &Page, received: &ReceivedEvents) {
        let expected = self
            .vnode
            .next_page()
            .map(|(_, sync)| (sync.incarnation, sync.from));
        let is_next = expected == Some((page.incarnation, page.from.clone()));
        self.commit(|vnode, stage| {
            vnode
                .absorb_page(Hlc::at(1), page, stage)
                .expect("the disk has no errors")
        });
        // The vnode ignores pages that it has not requested, and those for an earlier incarnation.
        let was_taken = is_next && (page.next.is_none() || self.vnode.next_page().is_some());
        let is_of_rows = matches!(page.from, Cursor::Rows | Cursor::RowsAfter(_));
        if was_taken && is_of_rows {
            self.record_received(received, |key| {
                let row = prefix(key).row(Leaf::Value, &[]);
                let is_after = match &page.from {
                    Cursor::RowsAfter(after) => row.as_bytes() > &after[..],
                    _ => true,
                };
                let is_before = match &page.next {
                    Some(Cursor::RowsAfter(upto)) => row.as_bytes() <= &upto[..],
                    _ => true,
                };
                is_after && is_before
            });
        }
    }

    pub(crate) fn answer_sync(&self, sync: &Sync, limits: &Limits) -> Page {
        let disk = &self.engine;
        self.vnode
            .answer_sync(sync, limits, &Stage::new(disk))
            .expect("the disk has no errors")
    }

    /// Pulls what this vnode lacks from `source`. Returns the answer, or `None` if nothing is
    /// missing.
    pub(crate) fn pull_from(
        &mut self,
        source: &Self,
        limits: &Limits,
    ) -> Option<protocol::messages::Pulled> {
        self.compare(source);
        let pull = self
            .vnode
            .due_pull(Time::default(), NodeId(source.node), Default::default())?;
        let disk = &source.engine;
        let pulled = source.vnode.answer_pull(&pull, limits, &Stage::new(disk));
        Some(pulled.expect("the disk has no errors"))
    }

    /// Compares clocks with another vnode.
    pub(crate) fn compare(&mut self, other: &Self) {
        let node = NodeId(other.node);
        let Some(fingerprint) = self.vnode.fingerprint(node) else {
            return;
        };
        match other.vnode.difference(&fingerprint) {
            Some(difference) => self
                .vnode
                .handle_difference(Time::default(), node, difference),
            None => self.vnode.handle_equal(node),
        }
    }

    /// Trims events that every owner holds, and removes contexts that a full sync has left in rows.
    pub(crate) fn trim(&mut self) -> usize {
        self.vnode.handle_synced();
        self.commit(|vnode, stage| {
            let trimmed = vnode.trim(Hlc::at(0), &Limits::default(), stage);
            let settled = vnode.settle_rows(&Limits::default(), stage);
            settled.expect("the disk has no errors");
            trimmed.expect("the disk has no errors").entries
        })
    }

    /// Returns the row of a key, filled with the clock that it was read with.
    pub(crate) fn filled(&self, key: Key) -> Row {
        let disk = &self.engine;
        let selection = Selection::Key(prefix(key));
        let read = ReadRows {
            vnode: id(),
            selection,
            whole_clock: false,
            durable: None,
            bodies_up_to: None,
            archive: None,
            with_windows: false,
        };
        let read = self
            .vnode
            .read(&read, &Limits::default(), &Stage::new(disk));
        let read = read
            .expect("the disk has no errors")
            .expect("the rows are within the limits");
        let mut row = read
            .rows
            .into_iter()
            .next()
            .map(|keyed| keyed.row)
            .unwrap_or_default();
        row.fill(&read.clock);
        row
    }

    /// Returns the stored row of a key.
    pub(crate) fn stored(&self, key: Key) -> Row {
        let disk = &self.engine;
        let row = prefix(key).row(Leaf::Value, &[]);
        Stage::new(disk).row(&row).expect("the disk has no errors")
    }

    /// Returns the puts that the vnode shows for a key.
    pub(crate) fn shown(&self, key: Key) -> BTreeSet<EventNumber> {
        let row = self.stored(key);
        let bodies = row.versions().values().map(|version| version.body.clone());
        let numbers = bodies.map(|body| String::from_utf8_lossy(&body).parse());
        numbers
            .collect::<Result<_, _>>()
            .expect("every value is the number of an event")
    }

    pub(crate) fn received_of(&self, key: Key) -> BTreeSet<EventNumber> {
        self.received.get(&key).cloned().unwrap_or_default()
    }

    fn record_received(&mut self, received: &ReceivedEvents, which: impl Fn(Key) -> bool) {
        for (&key, events) in received.iter().filter(|&(&key, _)| which(key)) {
            self.received.entry(key).or_default().extend(events);
        }
    }

    /// Runs `work` as one batch and writes its changes.
    fn commit<T>(&mut self, work: impl FnOnce(&mut Vnode, &mut Stage<'_>) -> T) -> T {
        let disk = &self.engine;
        let mut stage = Stage::new(disk);
        let done = work(&mut self.vnode, &mut stage);
        let batch = stage.into_changes();
        self.engine.write(&batch).expect("no fault is injected");
        done
    }
}

fn bits() -> QBits {
    QBits::new(0).expect("a ring may have one partition")
}

fn id() -> VnodeId {
    VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    }
}

fn prefix(key: Key) -> KeyPrefix {
    KeyPrefix::new(3, Token(u64::from(key)), BucketId(1), &[key], b"")
}
