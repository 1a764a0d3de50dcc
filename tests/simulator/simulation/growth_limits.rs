//! Checks what must not grow: the number of siblings under concurrent and stale writers, and the
//! data that deleted keys leave behind.
//!
//! `STARLING_DELETES` sets how many keys are created and deleted (default 20,000), `STARLING_PUTS`
//! how many puts use one stale context (default 100,000).

use bytes::Bytes;
use fastrand::Rng;

use crdt::kinds::map::Path;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, hll, value};
use crdt::{Context, Hlc, OpId};
use protocol::keys::KeyPrefix;
use protocol::messages::Change;
use protocol::storage::Table;
use protocol::vnode::{Action, Command, FieldEdit, Limits, Rejected, Sending, Written};
use ring::{BucketId, NodeId, Token};
use simulator::environment::number;
use simulator::exactly_once::VnodeOnDisk;

/// Each client writes with the context of everything that it has read and written, at any owner,
/// while deltas are delayed or lost.
#[test]
fn two_concurrent_clients_never_see_more_than_two_siblings() {
    let mut partition = TestPartition::new(3);
    let mut random = Rng::with_seed(7);
    let mut contexts = [Context::default(), Context::default()];
    let mut in_transit: Vec<(usize, Vec<Change>)> = Vec::new();
    let mut most = 0;
    for _ in 0..3_000 {
        let client = random.usize(..2);
        let at = random.usize(..3);
        if random.bool() {
            contexts[client].join(&partition.owners[at].seen(&key(0)));
        } else {
            let put = Action::Put("x".into());
            let written = partition.write(at, 0, put, &contexts[client]);
            let written = written.expect("the limit of siblings is not reached");
            contexts[client] = written.contexts[0].clone();
            for to in (0..3).filter(|&to| to != at && random.u32(..10) < 7) {
                in_transit.push((to, changes(&written).to_vec()));
            }
        }
        if !in_transit.is_empty() && random.u32(..3) > 0 {
            let (to, delayed) = in_transit.swap_remove(random.usize(..in_transit.len()));
            partition.owners[to].receive(partition.now, &delayed);
        }
        if random.u32(..50) == 0 {
            partition.exchange();
        }
        let shown = partition.owners.iter().map(|owner| siblings(owner, 0));
        most = shown.max().unwrap_or(0).max(most);
        assert!(most <= 2);
    }
    assert_eq!(most, 2, "the clients never wrote concurrently");
    partition.exchange();
    let context = partition.owners[0].seen(&key(0));
    let last = partition.write(0, 0, Action::Put("last".into()), &context);
    last.expect("the limit of siblings is not reached");
    assert_eq!(siblings(&partition.owners[0], 0), 1);
}

#[test]
fn puts_with_a_stale_context_never_exceed_the_limit_of_siblings() {
    let mut partition = TestPartition::new(3);
    let first = partition.write(0, 0, Action::Put("first".into()), &Context::default());
    let first = first.expect("the row is empty");
    partition.replicate(0, changes(&first));
    let stale = first.contexts[0].clone();
    let limit = Limits::default().siblings;
    let mut refused = 0;
    for turn in 0..count("STARLING_PUTS", 100_000) {
        let at = turn % 3;
        match partition.write(at, 0, Action::Put("again".into()), &stale) {
            Ok(written) => partition.replicate(at, changes(&written)),
            Err(Rejected::TooManySiblings { .. }) => refused += 1,
            Err(rejected) => panic!("{rejected:?}"),
        }
    }
    assert!(refused > 0);
    for owner in &partition.owners {
        assert_eq!(siblings(owner, 0), limit);
        assert_eq!(owner.vnode.records(), 1 + limit as u64);
        assert_eq!(owner.stored(Table::Dotlog), 1 + limit);
    }
    // One write with a current context replaces all siblings.
    let context = partition.owners[1].seen(&key(0));
    let merged = partition.write(1, 0, Action::Put("merged".into()), &context);
    partition.replicate(
        1,
        changes(&merged.expect("the context covers all siblings")),
    );
    assert!(partition.owners.iter().all(|owner| siblings(owner, 0) == 1));
}

/// For each kind in turn, a key is created at one owner and deleted at another.
#[test]
fn deleted_keys_leave_no_data() {
    let mut partition = TestPartition::new(3);
    let made = partition.write(0, 0, Action::Put("kept".into()), &Context::default());
    partition.replicate(0, changes(&made.expect("the row is empty")));
    partition.settle();
    let before: Vec<usize> = partition.owners.iter().map(size_of_clock).collect();
    let keys = count("STARLING_DELETES", 20_000);
    for index in 1..=keys {
        let making = index % 3;
        let deleting = (index / 3) % 3;
        let name = u32::try_from(index).expect("there are fewer keys");
        let (make, delete) = create_and_delete(index);
        let made = partition.edit(making, name, make);
        partition.replicate(making, changes(&made.expect("the row is empty")));
        let deleted = partition.edit(deleting, name, vec![delete]);
        partition.replicate(
            deleting,
            changes(&deleted.expect("a delete is never refused")),
        );
        if index % 1_000 == 0 {
            partition.settle();
        }
    }
    partition.settle();
    let window = Limits::default().retry_window.record_life_ms();
    let later = std::time::Duration::from_millis(window + 1);
    for (owner, before) in partition.owners.iter_mut().zip(before) {
        assert_eq!(owner.stored(Table::Data), 1, "only the key that was kept");
        assert_eq!(owner.stored(Table::Dotlog), 0);
        assert_eq!(owner.stored(Table::Meta), 1, "only the checkpoint");
        let size = owner.vnode.clock().size();
        assert_eq!((size.actors, size.beyond_bases), (3, 0));
        // A clock holds one number per actor, whose encoding grows with its logarithm.
        assert!(size_of_clock(owner) <= before + 3 * 4 + 3 * 24);
        assert_eq!(owner.vnode.records(), 1 + 2 * keys as u64);
        while owner.sweep_records(later) > 0 {}
        assert_eq!(owner.stored(Table::Records), 0);
        assert_eq!(owner.vnode.records(), 0);
    }
}

/// Returns the edits that create a key of some kind, and the edit that deletes it.
fn create_and_delete(turn: usize) -> (Vec<FieldEdit>, FieldEdit) {
    let parts = || vec![Bytes::from("x"), Bytes::from("y")];
    let one = |leaf, update| (Action::one(leaf, update), leaf);
    let each = |leaf, update| (Action::each(leaf, parts(), &update), leaf);
    let (make, leaf) = match turn % 12 {
        0 => (Action::Put("x".into()), Leaf::Value),
        1 => (Action::Increment(5), Leaf::Share),
        2 => each(Leaf::Element, Update::Add),
        3 => each(Leaf::GrowElement, Update::Add),
        4 => each(Leaf::RemoveWinsElement, Update::Add),
        5 => one(Leaf::Register, Update::Assign("x".into())),
        6 => one(Leaf::Max, Update::Offer(7)),
        7 => one(Leaf::Min, Update::Offer(-7)),
        8 => one(Leaf::Flag, Update::Switch(true)),
        9 => one(Leaf::DisableFlag, Update::Switch(true)),
        10 => {
            let seen = hll::updates([1, 2 << 40, 3 << 60]);
            (Action::Update(Leaf::Sketch, seen), Leaf::Sketch)
        }
        _ => each(Leaf::Item, Update::Insert("item".into())),
    };
    if turn.is_multiple_of(5) {
        // As a field of a map, next to a nested counter.
        let fields = vec![at(&["a"], make), at(&["b", "c"], Action::Increment(3))];
        return (fields, at(&[], Action::Clear(None)));
    }
    (vec![at(&[], make)], at(&[], Action::Clear(Some(leaf))))
}

fn at(names: &[&'static str], action: Action) -> FieldEdit {
    let names = names.iter().map(|name| Bytes::from(*name));
    let path = Path::new(names.collect()).expect("the names are short");
    FieldEdit { path, action }
}

/// The owners of one partition.
struct TestPartition {
    owners: Vec<VnodeOnDisk>,
    now: Hlc,
    operations: u64,
}

impl TestPartition {
    fn new(count: u64) -> Self {
        let mut owners: Vec<VnodeOnDisk> = (1..=count)
            .map(|node| VnodeOnDisk::begin(node, node))
            .collect();
        for owner in &mut owners {
            let here = owner.node;
            let others = (1..=count).filter(|&node| node != here);
            owner.vnode.set_owners(others.map(NodeId));
        }
        Self {
            owners,
            now: Hlc::at(1_700_000_000_000),
            operations: 0,
        }
    }

    /// Applies a new operation at one owner. The others do not receive it.
    fn write(
        &mut self,
        at: usize,
        name: u32,
        action: Action,
        context: &Context,
    ) -> Result<Written, Rejected> {
        let operation = self.next_operation();
        let command = Command::single(key(name), action, context.clone(), operation);
        self.owners[at].write(self.now, &command)
    }

    /// Applies edits to one key at one owner, without a context.
    fn edit(&mut self, at: usize, name: u32, edits: Vec<FieldEdit>) -> Result<Written, Rejected> {
        let operation = self.next_operation();
        let put = Action::Put(Bytes::new());
        let mut command = Command::single(key(name), put, Context::default(), operation);
        command.targets[0].edits = edits;
        self.owners[at].write(self.now, &command)
    }

    fn next_operation(&mut self) -> OpId {
        self.operations += 1;
        self.now = Hlc::at(self.now.milliseconds() + 1);
        OpId {
            client: 1,
            sequence: self.operations,
        }
    }

    fn replicate(&mut self, from: usize, changes: &[Change]) {
        let others = self.owners.iter_mut().enumerate();
        for (_, owner) in others.filter(|(at, _)| *at != from) {
            owner.receive(self.now, changes);
        }
    }

    /// Lets every owner pull from every other.
    fn exchange(&mut self) {
        for to in 0..self.owners.len() {
            for from in 0..self.owners.len() {
                let Ok([to, from]) = self.owners.get_disjoint_mut([to, from]) else {
                    continue;
                };
                if let Some(pulled) = to.pull_from(from) {
                    to.apply_pulled(self.now, from.node, &pulled);
                }
            }
        }
    }

    /// Lets all owners sync, compare clocks and trim, until that creates no new events. Such events
    /// remove the shares of deleted counters.
    fn settle(&mut self) {
        let mut is_settled = false;
        while !is_settled {
            is_settled = true;
            self.owners
                .iter_mut()
                .for_each(|owner| owner.vnode.handle_synced());
            self.compare();
            for at in 0..self.owners.len() {
                let answers = self.owners[at].housekeep(self.now);
                is_settled &= answers.is_empty();
                self.replicate(at, &answers);
            }
        }
    }

    fn compare(&mut self) {
        for to in 0..self.owners.len() {
            for from in 0..self.owners.len() {
                if let Ok([to, from]) = self.owners.get_disjoint_mut([to, from]) {
                    to.compare(from);
                }
            }
        }
    }
}

fn changes(written: &Written) -> &[Change] {
    match &written.sending {
        Sending::Changes(changes) => changes,
        other => panic!("a new operation was recognised as a retry: {other:?}"),
    }
}

fn siblings(owner: &VnodeOnDisk, name: u32) -> usize {
    value::siblings(&owner.row(&key(name).row(Leaf::Value, &[]))).len()
}

fn size_of_clock(owner: &VnodeOnDisk) -> usize {
    owner.vnode.clock().encode().len()
}

fn key(name: u32) -> KeyPrefix {
    let name = Bytes::copy_from_slice(&name.to_be_bytes());
    KeyPrefix::new(3, Token(7), BucketId(1), &name, b"")
}

/// Returns the number in an environment variable, or a default.
fn count(variable: &str, default: u64) -> usize {
    let asked = number(variable).unwrap_or(default);
    usize::try_from(asked).expect("the number fits into memory")
}
