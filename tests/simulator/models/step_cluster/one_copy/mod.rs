//! Attempts that nobody waits for, and what callers that take turns see afterwards.

mod old_contexts;
mod older_values;
mod overlapping_writes;
mod pulls;
mod spent_disks;

use std::collections::BTreeMap;

use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, counter, extremum, hll, value};
use crdt::{Context, Row};
use protocol::batch::WriteError;
use protocol::coordinator::{
    ClientOperation, OperationError, OperationResult, ReadOperation, WriteDone,
};
use protocol::disk_space::Room;
use protocol::keys::RowKey;
use protocol::messages::Selection;
use protocol::mutants::{Mutant, assert_catches};
use protocol::time::Time;
use protocol::vnode::{Action, Command, Limits, QuorumClocks, Rejected, TargetExpiry};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command, increment};
use wire::Expiry;

/// Three owners, of which `absent` misses what the other two do.
struct Owners {
    cluster: StepCluster,
    absent: NodeId,
    other: NodeId,
    third: NodeId,
}

type Rows = BTreeMap<RowKey, Row>;
type Read = fn(&mut Owners) -> Rows;

impl Owners {
    fn new(absent: usize) -> Self {
        Self::with(absent, Limits::default())
    }

    fn with(absent: usize, limits: Limits) -> Self {
        let config = VnodeManagerConfig {
            limits,
            ..VnodeManagerConfig::default()
        };
        let mut cluster = StepCluster::new(3, 3, config);
        cluster.advance(3);
        let all: [NodeId; 3] = cluster.nodes();
        let [absent, other, third] = [0, 1, 2].map(|next| all[(absent + next) % 3]);
        Self {
            cluster,
            absent,
            other,
            third,
        }
    }

    fn write(&mut self, at: NodeId, write: &Command) -> WriteDone {
        let done = self.cluster.coordinate(at, write.clone(), 2, 0, false);
        done.unwrap()
    }

    /// The absent owner applies a write and tells nobody.
    fn try_first(&mut self, write: &Command) {
        self.cluster.cut(self.absent);
        let written = self.cluster.write_at(self.absent, write.clone(), false);
        written.unwrap();
    }

    /// The other two apply the retry of a write, and then a later write.
    fn retry_and_go_on(&mut self, write: &Command, later: &Command) {
        self.cluster.cut(self.absent);
        self.write(self.other, &retry(write));
        self.write(self.other, later);
        self.cluster.heal();
    }

    fn read(&mut self, at: NodeId) -> Rows {
        self.try_read(at).unwrap()
    }

    fn try_read(&mut self, at: NodeId) -> Result<Rows, OperationError> {
        let key = Selection::Key(self.cluster.prefix("k"));
        let read = ReadOperation::new(self.cluster.vnode(), key, 2, Time::NEVER);
        match self.cluster.operate(at, ClientOperation::Read(read)) {
            OperationResult::Read(result) => result.map(|done| done.rows),
            other => panic!("{other:?}"),
        }
    }

    fn read_at_rest(&mut self) -> Rows {
        self.cluster.advance(10);
        self.read(self.absent)
    }
}

fn retry(write: &Command) -> Command {
    Command {
        age_ms: 1,
        ..write.clone()
    }
}

fn of_another_client(mut write: Command) -> Command {
    write.operation.client += 1;
    write
}

fn delete(sequence: u64) -> Command {
    command(sequence, Action::Clear(None))
}

fn with_context(mut write: Command, context: &Context) -> Command {
    write.targets[0].context = context.clone();
    write.targets[0].has_context = true;
    write
}

fn add_elements(sequence: u64, count: u8) -> Command {
    let elements = (0..count).map(|element| vec![element].into()).collect();
    command(
        sequence,
        Action::each(Leaf::Element, elements, &Update::Add),
    )
}

fn offer(sequence: u64, number: i64) -> Command {
    command(sequence, Action::one(Leaf::Max, Update::Offer(number)))
}

fn expiring(mut write: Command, expiry: Expiry) -> Command {
    write.targets[0].expiry = Some(TargetExpiry {
        if_new: expiry,
        if_present: expiry,
        is_asked: true,
        is_reported: false,
    });
    write
}

fn shows_nothing(rows: &Rows) -> bool {
    rows.iter().all(|(key, row)| match key.leaf() {
        Leaf::Share => counter::Share::of(row).unwrap().is_void(),
        _ => row.versions().is_empty(),
    })
}

/// Returns whether a key stays deleted, whichever owner has the first try of the write before.
fn stays_deleted(write: &Command, read: Read) -> bool {
    (0..3).all(|absent| {
        let mut owners = Owners::new(absent);
        owners.try_first(write);
        owners.cluster.advance(1);
        owners.retry_and_go_on(write, &delete(2));
        shows_nothing(&read(&mut owners))
    })
}

#[test]
fn a_delete_that_found_nothing_removes_nothing_when_it_comes_late() {
    assert_catches(Mutant::RetryLeavesNoRecord, || {
        let mut owners = Owners::new(0);
        owners.retry_and_go_on(&delete(1), &increment(2));
        owners.write(owners.absent, &delete(1));
        counter::value(owners.read_at_rest().values()) == Ok(1)
    });
}

#[test]
fn a_late_removal_at_a_full_disk_leaves_a_later_write() {
    for (leaf, later) in [
        (Leaf::Value, command(2, Action::Put("new".into()))),
        (Leaf::Max, offer(2, 7)),
    ] {
        let mut owners = Owners::new(0);
        let removal = command(1, Action::Clear(Some(leaf)));
        owners.cluster.set_room(owners.absent, Room::Scarce);
        owners.retry_and_go_on(&removal, &later);
        let late = owners
            .cluster
            .coordinate(owners.absent, removal, 2, 0, false);
        assert_eq!(
            late.err(),
            Some(OperationError::Rejected(Rejected::DiskFull))
        );
        owners.cluster.set_room(owners.absent, Room::Ample);
        assert!(!shows_nothing(&owners.read_at_rest()), "{leaf:?}");
    }
}

#[test]
fn a_key_can_be_deleted_when_all_disks_are_full_and_each_lacks_a_write() {
    let mut owners = Owners::new(0);
    let all: [NodeId; 3] = owners.cluster.nodes();
    for node in all {
        owners
            .cluster
            .write_at(node, command(node.0, Action::Put("old".into())), false)
            .unwrap();
        owners.cluster.set_room(node, Room::Scarce);
    }
    owners.cluster.advance(3);
    owners
        .cluster
        .coordinate(
            owners.absent,
            command(4, Action::Clear(Some(Leaf::Value))),
            3,
            0,
            false,
        )
        .unwrap();
    assert!(shows_nothing(&owners.read_at_rest()));
}

#[test]
fn a_new_disk_proves_nothing_about_the_first_try_of_a_deleted_write() {
    for absent in 0..3 {
        let mut owners = Owners::new(absent);
        let login = command(1, Action::Put("ada".into()));
        owners.try_first(&login);
        owners.retry_and_go_on(&login, &delete(2));
        owners.cluster.cut(owners.third);
        owners.cluster.replace_disk(owners.other);
        owners.cluster.advance(3);
        owners.cluster.heal();
        assert!(shows_nothing(&owners.read(owners.other)));
    }
}

#[test]
fn a_new_disk_alone_takes_plain_writes_but_no_blind_delete() {
    let Owners {
        mut cluster,
        absent,
        ..
    } = Owners::new(0);
    cluster.cut(absent);
    cluster.replace_disk(absent);
    // Shortly after its start, an owner waits for the consent of those that it cannot reach.
    cluster.advance(3);
    cluster
        .coordinate(absent, increment(1), 1, 0, false)
        .unwrap();
    let deleted = cluster.coordinate(absent, delete(2), 1, 0, false);
    assert_eq!(
        deleted.err(),
        Some(OperationError::Rejected(Rejected::OwnersDiffer))
    );
}

#[test]
fn a_late_assignment_leaves_the_later_one_of_another_client() {
    assert_catches(Mutant::LateAttemptOverwrites, || {
        let assign = |sequence, text: &'static str| {
            let action = Action::one(Leaf::Register, Update::Assign(text.into()));
            command(sequence, action)
        };
        let mut owners = Owners::new(0);
        owners.cluster.cut(owners.absent);
        owners.write(owners.other, &retry(&assign(1, "old")));
        owners.cluster.heal();
        owners.cluster.advance_in_steps(1, 5);
        owners.write(owners.absent, &of_another_client(assign(1, "new")));
        owners.write(owners.absent, &assign(1, "old"));
        let rows = owners.read_at_rest();
        let latest = rows.values().find_map(value::latest);
        latest.is_some_and(|latest| latest.value == "new")
    });
}

#[test]
fn a_deleted_counter_stays_deleted() {
    assert_catches(Mutant::ResetSparesDuplicate, || {
        stays_deleted(&increment(1), Owners::read_at_rest)
    });
}

#[test]
fn a_deleted_maximum_or_sketch_stays_deleted() {
    let observe = command(1, Action::Update(Leaf::Sketch, hll::updates([7])));
    for write in [offer(1, 9), observe] {
        assert_catches(Mutant::OffersHaveNoAliases, || {
            stays_deleted(&write, Owners::read_at_rest)
        });
    }
}

#[test]
fn a_deleted_key_is_not_even_shown_before_the_owners_have_compared_clocks() {
    let reads: [Read; 2] = [
        |owners| owners.read(owners.absent),
        |owners| {
            owners.cluster.cut(owners.third);
            owners.read(owners.other)
        },
    ];
    for write in [command(1, Action::Put("login".into())), increment(1)] {
        for read in reads {
            assert_catches(Mutant::DoubtfulVersionShown, || stays_deleted(&write, read));
        }
    }
}

#[test]
fn a_duplicate_increment_counts_once_while_an_owner_is_down() {
    let mut owners = Owners::new(0);
    owners.try_first(&increment(1));
    owners.retry_and_go_on(&increment(1), &increment(2));
    owners.cluster.cut(owners.third);
    owners.cluster.advance(1);
    assert_eq!(counter::value(owners.read(owners.other).values()), Ok(2));
}

#[test]
fn an_expired_element_uncovers_none_that_an_abandoned_write_has_overwritten_at_one_owner() {
    assert_catches(Mutant::OverwrittenEndReturns, || {
        let mut owners = Owners::new(0);
        let (absent, third) = (owners.absent, owners.third);
        owners.write(absent, &add_elements(1, 1));
        owners.cluster.cut(third);
        let abandoned = owners.cluster.write_at(absent, add_elements(2, 1), false);
        abandoned.unwrap();
        let mut brief = add_elements(3, 1);
        brief.ttl_ms = Some(1_000);
        owners.write(absent, &brief);
        owners.cluster.cut(absent);
        owners.cluster.reconnect(third);
        let rows = owners.read(owners.other);
        let mut versions = rows.values().flat_map(|row| row.versions().values());
        versions.all(|version| version.expires_ms.is_some())
    });
}

#[test]
fn the_only_owner_of_a_key_leaves_no_older_value_beside_a_retry() {
    let mut cluster = StepCluster::new(1, 1, VnodeManagerConfig::default());
    cluster.advance(3);
    let [only] = cluster.nodes();
    let assign = |sequence, text: &'static str| {
        let mut write = command(
            sequence,
            Action::one(Leaf::Register, Update::Assign(text.into())),
        );
        write.targets[0].prefix = cluster.prefix("k");
        write
    };
    let (old, mut brief) = (assign(1, "old"), retry(&assign(2, "brief")));
    brief.ttl_ms = Some(100);
    let key = Selection::Key(cluster.prefix("k"));
    cluster.coordinate(only, old, 1, 0, false).unwrap();
    cluster.advance_in_steps(1, 50);
    brief.read_back = Some(Box::new(key));
    let rows = cluster.coordinate(only, brief, 1, 0, false).unwrap().rows;
    assert!(
        rows.unwrap()
            .values()
            .map(|row| row.versions().len())
            .eq([1])
    );
}

#[test]
fn the_time_to_live_of_a_first_try_does_not_outlast_a_later_one() {
    assert_catches(Mutant::OffersHaveNoAliases, || {
        let put = |sequence| command(sequence, Action::Put("login".into()));
        let login = expiring(put(1), Expiry::Never);
        let mut expire = expiring(put(2), Expiry::After(2_000));
        expire.targets[0].edits.clear();
        let mut owners = Owners::new(0);
        owners.try_first(&login);
        owners.retry_and_go_on(&login, &expire);
        let rows = owners.read_at_rest();
        let now_ms = owners.cluster.now().wall_ms;
        rows.values()
            .flat_map(Row::expiries_ms)
            .all(|at_ms| at_ms <= now_ms)
    });
}

#[test]
fn a_pause_after_the_clock_query_does_not_prolong_a_time_to_live() {
    let mut owners = Owners::new(0);
    let heard = QuorumClocks {
        begun: owners.cluster.now().time,
        ..QuorumClocks::default()
    };
    let mut write = expiring(increment(1), Expiry::After(5_000));
    write.targets[0].expiry.as_mut().unwrap().is_reported = true;
    write.heard = Some(Box::new(heard));
    let expected_ms = owners.cluster.now().wall_ms + 5_000;
    owners.cluster.advance(3);
    let written = owners
        .cluster
        .write_at(owners.absent, write, false)
        .unwrap();
    assert_eq!(written.end.unwrap().time_ms(), Some(expected_ms));
}

#[test]
fn an_attempt_that_was_paused_after_its_clock_query_does_not_revive_an_expired_key() {
    let mut owners = Owners::new(0);
    owners.write(owners.absent, &expiring(increment(1), Expiry::After(1_000)));
    let mut paused = expiring(increment(2), Expiry::Default);
    paused.can_hear = true;
    paused.heard = Some(Box::new(QuorumClocks {
        begun: owners.cluster.now().time,
        ..QuorumClocks::default()
    }));
    owners.cluster.cut(owners.absent);
    owners.write(
        owners.other,
        &retry(&expiring(increment(2), Expiry::Default)),
    );
    owners.cluster.advance(2);
    paused.heard.as_mut().unwrap().is_second = true;
    let refused = owners.cluster.write_at(owners.absent, paused, false);
    assert_eq!(
        refused.err(),
        Some(WriteError::Rejected(Rejected::OwnersDiffer))
    );
}

#[test]
fn a_first_try_that_alone_overwrote_a_deleted_version_is_not_shown() {
    let mut owners = Owners::new(0);
    owners.write(owners.absent, &offer(1, 5));
    owners.try_first(&offer(3, 9));
    owners.write(owners.other, &delete(2));
    owners.write(owners.other, &retry(&offer(3, 9)));
    owners.write(owners.other, &delete(4));
    owners.cluster.advance(1);
    owners.cluster.heal();
    // This delete hears the others, so its coordinator pulls all that they have.
    let mut elsewhere = delete(5);
    elsewhere.targets[0].prefix = owners.cluster.prefix("other");
    owners.write(owners.absent, &elsewhere);
    assert!(shows_nothing(&owners.read(owners.absent)));
}

#[test]
fn a_retry_is_refused_if_its_first_try_may_have_extended_a_key_that_has_expired() {
    let mut owners = Owners::new(0);
    owners.write(owners.other, &expiring(increment(1), Expiry::After(1_000)));
    let mut extend = expiring(increment(2), Expiry::AtLeast(60_000));
    owners.try_first(&extend);
    owners.cluster.advance(2);
    extend.age_ms = 2_000;
    let refused = owners.cluster.coordinate(owners.other, extend, 2, 0, false);
    let expected = OperationError::Rejected(Rejected::ExpiredSinceFirstTry);
    assert_eq!(refused, Err(expected));
}

#[test]
fn an_offer_after_a_delete_counts_at_an_owner_that_has_missed_the_delete() {
    let mut owners = Owners::new(0);
    owners.write(owners.absent, &offer(1, 9));
    owners.cluster.advance(5);
    owners.cluster.cut(owners.absent);
    owners.write(owners.other, &delete(2));
    owners.cluster.heal();
    owners.write(owners.absent, &offer(3, 3));
    let rows = owners.read_at_rest();
    assert!(rows.values().map(extremum::max).eq([Ok(Some(3))]));
}

#[test]
fn a_delete_is_refused_if_only_an_owner_that_is_down_may_have_the_key() {
    let mut owners = Owners::new(0);
    owners.cluster.cut(owners.other);
    owners.write(owners.absent, &increment(1));
    owners.cluster.cut(owners.absent);
    owners.cluster.replace_disk(owners.third);
    owners.cluster.reconnect(owners.other);
    owners.cluster.cut(owners.absent);
    let mut send = |write| owners.cluster.coordinate(owners.other, write, 2, 0, false);
    let refused = send(delete(2));
    assert!(
        matches!(refused, Err(OperationError::TooFewAnswers { .. })),
        "{refused:?}"
    );
    assert_eq!(send(retry(&increment(3))).map(|done| done.acks), Ok(2));
}

#[test]
fn a_repeated_increment_returns_its_own_number_at_every_owner() {
    let mut owners = Owners::new(0);
    let key = Selection::Key(owners.cluster.prefix("k"));
    let returning = |sequence| Command {
        read_back: Some(Box::new(key.clone())),
        keeps_results: true,
        ..increment(sequence)
    };
    let number = |done: WriteDone| counter::value(done.rows.unwrap().values()).unwrap();
    for sequence in 1..=3 {
        let done = owners.write(owners.absent, &returning(sequence));
        assert_eq!(number(done), sequence.into());
    }
    for seconds in [0, 60] {
        owners.cluster.advance(seconds);
        for (sequence, at) in (1..).zip([owners.other, owners.third, owners.absent]) {
            let done = owners.write(at, &retry(&returning(sequence)));
            assert_eq!(number(done), sequence.into());
        }
    }
}
