//! Keys that expire as a whole, under cuts, restarts and retries. Each rule of lifetimes has a
//! history that ends badly without it.

mod counters;
mod defaults;
mod ends;
mod outages;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, counter};
use crdt::window::End;
use crdt::{Context, OpId, Row};
use protocol::coordinator::{ClientOperation, OperationResult, ReadOperation};
use protocol::keys::RowKey;
use protocol::messages::Selection;
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::{Action, Command, TargetExpiry};
use ring::NodeId;
use simulator::step_cluster::{StepCluster, dots_of};
use wire::Expiry::{self, After, AtLeast, IfNone};

/// Three owners, and a client that asks all of them that its coordinator reaches.
struct Owners {
    cluster: StepCluster,
    all: [NodeId; 3],
    cut_off: Option<NodeId>,
    sequence: u64,
}

impl Owners {
    fn new() -> Self {
        let mut cluster = StepCluster::new(3, 3, super::with_latest_values());
        cluster.advance(3);
        Self {
            all: cluster.nodes(),
            cluster,
            cut_off: None,
            sequence: 0,
        }
    }

    fn cut(&mut self, owner: usize) {
        self.cut_off = Some(self.all[owner]);
        self.cluster.cut(self.all[owner]);
    }

    fn heal(&mut self) {
        self.cut_off = None;
        self.cluster.heal();
    }

    fn quorum(&self, owner: usize) -> u8 {
        if self.cut_off == Some(self.all[owner]) {
            1
        } else {
            2
        }
    }

    fn command(&mut self, key: &str, action: Option<Action>, expiry: Expiry) -> Command {
        self.sequence += 1;
        let operation = OpId {
            client: 7,
            sequence: self.sequence,
        };
        let first = action.clone().unwrap_or(Action::Clear(None));
        let mut command = Command::single(
            self.cluster.prefix(key),
            first,
            Context::default(),
            operation,
        );
        let target = &mut command.targets[0];
        target.edits.retain(|_| action.is_some());
        target.expiry = Some(TargetExpiry {
            if_new: expiry,
            if_present: expiry,
            is_asked: true,
            is_reported: true,
        });
        command
    }

    fn send(&mut self, owner: usize, command: Command) -> Option<End> {
        let w = self.quorum(owner);
        let done = self
            .cluster
            .coordinate(self.all[owner], command, w, 0, false);
        done.expect("the write succeeds").end
    }

    fn write(&mut self, owner: usize, action: Action, expiry: Expiry) {
        let command = self.command("k", Some(action), expiry);
        self.send(owner, command);
    }

    fn add(&mut self, owner: usize, element: &str, expiry: Expiry) {
        self.write(owner, add(element), expiry);
    }

    fn delete(&mut self, owner: usize) {
        self.write(owner, Action::Clear(None), Expiry::Default);
    }

    fn expire(&mut self, owner: usize, expiry: Expiry) -> Option<End> {
        let command = self.command("k", None, expiry);
        self.send(owner, command)
    }

    /// Returns the rows that a read at the first owner shows.
    fn read(&mut self, selection: Selection) -> BTreeMap<RowKey, Row> {
        let now = self.cluster.now();
        let deadline = now.time.after(Duration::from_secs(1));
        let r = if self.cut_off.is_some() {
            self.quorum(0)
        } else {
            3
        };
        let read = ReadOperation {
            with_windows: true,
            ..ReadOperation::new(self.cluster.vnode(), selection, r, deadline)
        };
        self.sequence += 1;
        let result = self
            .cluster
            .operate(self.all[0], ClientOperation::Read(read));
        let OperationResult::Read(Ok(mut done)) = result else {
            panic!("{result:?}")
        };
        done.rows.retain(|_, row| {
            row.hide_expired(now.wall_ms);
            !row.versions().is_empty()
        });
        done.rows
    }

    fn elements(&mut self) -> Vec<String> {
        let rows = self.read(Selection::Key(self.cluster.prefix("k")));
        rows.keys()
            .map(|key| String::from_utf8_lossy(key.part()).into_owned())
            .collect()
    }

    fn count(&mut self) -> i128 {
        let rows = self.read(Selection::Key(self.cluster.prefix("k")));
        counter::value(rows.values()).expect("the shares are valid")
    }

    /// Heals the cut, and returns the elements once the owners agree.
    fn elements_after_healing(&mut self) -> Vec<String> {
        self.heal();
        self.cluster.advance(10);
        self.elements()
    }

    fn stored_rows(&self) -> [usize; 3] {
        self.all.map(|owner| self.cluster.rows(owner).len())
    }
}

fn add(element: &str) -> Action {
    Action::each(
        Leaf::Element,
        vec![Bytes::from(element.to_owned())],
        &Update::Add,
    )
}

const SOON: u64 = 2_000;
const LATE: u64 = 600_000;

/// Returns owners whose key ends soon, except at the third one, which is cut off.
fn extended_across_a_cut() -> Owners {
    let mut owners = Owners::new();
    owners.add(0, "x", After(SOON));
    owners.cut(2);
    owners.expire(2, AtLeast(LATE));
    owners
}

#[test]
fn an_extension_does_not_undo_a_concurrent_delete() {
    assert_catches(Mutant::ExtensionRewrites, || {
        let mut owners = extended_across_a_cut();
        owners.delete(0);
        owners.elements_after_healing().is_empty()
    });
}

#[test]
fn a_new_lifetime_shows_nothing_of_the_old_one() {
    assert_catches(Mutant::VersionOutlivesWindow, || {
        let mut owners = Owners::new();
        owners.cut(2);
        owners.add(0, "x", After(SOON));
        owners.cluster.advance(3);
        owners.add(1, "y", IfNone(LATE));
        owners.elements() == ["y"]
    });
}

#[test]
fn lifetimes_with_the_same_first_end_are_not_mixed_up() {
    assert_catches(Mutant::WindowNamedByEnd, || {
        let mut owners = Owners::new();
        owners.cut(2);
        owners.add(0, "x", Expiry::Default);
        owners.expire(0, After(SOON));
        owners.cluster.advance(3);
        owners.add(0, "y", Expiry::Default);
        owners.elements() == ["y"]
    });
}

#[test]
fn opening_a_lifetime_keeps_a_key_that_was_extended_elsewhere() {
    assert_catches(Mutant::OpeningRemoves, || {
        let mut owners = extended_across_a_cut();
        owners.cluster.advance(3);
        owners.add(0, "y", After(LATE));
        owners.elements_after_healing() == ["x", "y"]
    });
}

#[test]
fn a_delete_of_an_expired_key_outlasts_a_late_extension() {
    assert_catches(Mutant::DeleteSparesHidden, || {
        let mut owners = extended_across_a_cut();
        owners.cluster.advance(3);
        owners.delete(0);
        owners.elements_after_healing().is_empty()
    });
}

#[test]
fn a_write_beside_a_delete_keeps_the_expiry_of_its_key() {
    for expiry in [AtLeast(LATE), Expiry::Never] {
        assert_catches(Mutant::DeleteRemovesWindows, || {
            let mut owners = Owners::new();
            owners.add(0, "x", After(5_000));
            owners.cut(2);
            owners.add(2, "y", Expiry::Default);
            owners.expire(0, expiry);
            owners.delete(0);
            owners.elements_after_healing() == ["y"]
        });
    }
}

#[test]
fn a_write_after_a_delete_starts_afresh() {
    for expiry in [IfNone(LATE), Expiry::Default] {
        assert_catches(Mutant::DeletedEndInherited, || {
            let mut owners = Owners::new();
            owners.add(0, "x", After(SOON));
            owners.cut(2);
            owners.delete(0);
            owners.add(0, "y", expiry);
            // The owner that is cut off closes the lifetime at its old end.
            owners.cluster.advance(30);
            owners.elements_after_healing() == ["y"]
        });
    }
}

#[test]
fn a_key_that_is_kept_alive_across_a_cut_is_not_swept() {
    assert_catches(Mutant::SweptUnheard, || {
        let mut owners = extended_across_a_cut();
        owners.cluster.advance(60);
        owners.elements().is_empty() && owners.elements_after_healing() == ["x"]
    });
}

#[test]
fn a_lagging_owner_extends_a_key_that_it_did_not_have() {
    assert_catches(Mutant::WindowsUnheard, || {
        let mut owners = Owners::new();
        owners.cut(0);
        owners.add(1, "x", After(SOON));
        owners.heal();
        owners.expire(0, AtLeast(LATE));
        owners.elements_after_healing() == ["x"]
    });
}

#[test]
fn of_concurrent_expiries_the_latest_wins() {
    let mut owners = extended_across_a_cut();
    owners.expire(0, After(SOON / 2));
    assert_eq!(owners.elements_after_healing(), ["x"]);
    owners.expire(0, After(SOON));
    owners.cluster.advance(2);
    assert!(owners.elements().is_empty());
    assert_eq!(owners.expire(0, AtLeast(LATE)), None);
}

#[test]
fn an_extension_is_one_event_for_a_key_of_any_size() {
    let mut owners = Owners::new();
    let elements = (0..1_000).map(|number| Bytes::from(number.to_string()));
    owners.write(
        0,
        Action::each(Leaf::Element, elements.collect(), &Update::Add),
        After(SOON),
    );
    let extension = owners.command("k", None, AtLeast(LATE));
    let written = owners.cluster.write_at(owners.all[0], extension, false);
    assert_eq!(dots_of(&written.expect("it is accepted")).len(), 1);

    // The owners that lack the extension answer too, and only one row is read.
    owners.cluster.advance_only(owners.all[0], 3);
    let row = owners.cluster.prefix("k").row(Leaf::Element, b"7");
    assert_eq!(owners.read(Selection::Row(row)).len(), 1);

    owners.expire(0, After(SOON));
    owners.cluster.advance(30);
    assert_eq!(owners.stored_rows(), [0; 3]);
}

#[test]
fn a_thousand_keys_leave_no_row_also_across_restarts() {
    let mut owners = Owners::new();
    for number in 0..1_000 {
        let key = number.to_string();
        for owner in [0, 1] {
            let command = owners.command(&key, Some(Action::Increment(1)), IfNone(SOON));
            owners.send(owner, command);
        }
    }
    assert_eq!(owners.stored_rows(), [3_000; 3]);
    for seconds in [0, 4, 3] {
        owners.cluster.advance(seconds);
        owners
            .all
            .into_iter()
            .for_each(|owner| owners.cluster.restart(owner));
    }
    owners.cluster.advance(90);
    assert_eq!(owners.stored_rows(), [0; 3]);
}

#[test]
fn a_deleted_key_leaves_no_row_whenever_it_was_to_end() {
    for expiry in [Expiry::Never, After(LATE)] {
        for restarts in [false, true] {
            let mut owners = Owners::new();
            owners.add(0, "x", expiry);
            owners.cluster.advance(30);
            assert_eq!(owners.elements(), ["x"]);
            owners.delete(0);
            if restarts {
                owners.cluster.restart(owners.all[0]);
            }
            owners.cluster.advance(10);
            assert_eq!(owners.stored_rows(), [0; 3]);
        }
    }
}

#[test]
fn a_lifetime_that_is_used_again_while_it_waits_for_its_removal_keeps_its_end() {
    assert_catches(Mutant::RowRemovedBeforeVersions, || {
        let mut owners = Owners::new();
        // The lifetime of another key waits for the missing owner, and all later ones behind it.
        owners.add(0, "x", Expiry::Never);
        owners.cut(2);
        let other = owners.command("other", Some(add("x")), After(1_000));
        owners.send(0, other);
        owners.cluster.advance(30);
        // A write that is concurrent with the delete arrives when the lifetime counts as unused.
        let [first, second, third] = owners.all;
        owners.cluster.cut(second);
        let concurrent = owners.command("k", Some(add("y")), Expiry::Default);
        owners.cluster.write_at(second, concurrent, false).unwrap();
        let delete = owners.command("k", Some(Action::Clear(None)), Expiry::Default);
        owners.cluster.write_at(first, delete, false).unwrap();
        owners.cluster.advance(30);
        owners.cluster.heal();
        owners.cluster.cut(third);
        owners.cluster.advance(5);
        owners.expire(0, After(1_000));
        owners.cluster.advance(4);
        owners.heal();
        owners.cluster.advance(90);
        owners.stored_rows() == [0; 3]
    });
}

#[test]
fn a_rate_limit_counts_from_zero_and_stays_small_while_an_owner_is_down() {
    for down in [0, 2] {
        let mut owners = Owners::new();
        owners.cut(down);
        for _ in 0..200 {
            owners.write(1, Action::Increment(1), IfNone(1_000));
            owners.write(1, Action::Increment(1), IfNone(1_000));
            owners.cluster.advance(1);
        }
        assert!(owners.stored_rows()[1] <= 100, "{:?}", owners.stored_rows());
        owners.heal();
        owners.write(1, Action::Increment(1), IfNone(1_000));
        assert_eq!(owners.count(), 1);
        owners.cluster.advance(60);
        assert_eq!(owners.stored_rows(), [0; 3]);
    }
}

#[test]
fn a_retried_increment_counts_once_in_whichever_lifetimes_it_lands() {
    for has_own_lifetime in [false, true] {
        let mut owners = Owners::new();
        owners.cut(2);
        if has_own_lifetime {
            owners.write(2, Action::Increment(10), IfNone(LATE));
        }
        let increment = owners.command("k", Some(Action::Increment(1)), IfNone(LATE));
        owners.send(2, increment.clone());
        owners.send(
            0,
            Command {
                age_ms: 1,
                ..increment
            },
        );
        owners.heal();
        owners.cluster.advance(20);
        assert_eq!(owners.count(), if has_own_lifetime { 11 } else { 1 });
    }
}

#[test]
fn a_retry_in_a_new_lifetime_outlives_its_first_try() {
    for action in [add("y"), Action::Increment(1)] {
        for (first, second) in [(0, 2), (2, 0)] {
            let mut owners = Owners::new();
            owners.add(0, "x", After(SOON));
            owners.cut(first);
            let write = owners.command("k", Some(action.clone()), IfNone(LATE));
            owners.send(first, write.clone());
            owners.cluster.advance(3);
            owners.send(
                second,
                Command {
                    age_ms: 3_000,
                    ..write
                },
            );
            owners.heal();
            owners.cluster.advance(60);
            match action {
                Action::Increment(_) => assert_eq!(owners.count(), 1),
                _ => assert_eq!(owners.elements(), ["y"]),
            }
        }
    }
}

#[test]
fn a_version_whose_lifetime_row_is_lost_keeps_its_end() {
    let mut owners = Owners::new();
    let [first, second, _] = owners.all;
    owners.cut(0);
    owners.add(0, "x", After(40_000));
    let later = owners.command("k", Some(add("y")), Expiry::Default);
    let written = owners
        .cluster
        .write_at(first, later, false)
        .expect("it is accepted");
    let protocol::vnode::Sending::Changes(changes) = written.sending else {
        panic!("it is no retry")
    };
    let replicate = protocol::messages::Replicate {
        vnode: owners.cluster.vnode(),
        durability: wire::Durability::Synced,
        changes,
        archives: Vec::new(),
        finished: None,
        is_compact: false,
    };
    owners.heal();
    owners.cluster.ask(
        first,
        second,
        protocol::messages::PeerRequest::Replicate(replicate),
    );
    owners.cluster.replace_disk(first);
    owners.cluster.advance(20);
    assert_eq!(owners.elements(), ["y"]);
    owners.cluster.advance(60);
    // As after any delete, a tombstone stays while the lost events are a gap in the clock.
    for (key, stored) in owners
        .all
        .iter()
        .flat_map(|&owner| owners.cluster.rows(owner))
    {
        let row = protocol::storage::decode_row(&key, &stored).expect("an intact row");
        assert!(row.versions().is_empty(), "{row:?}");
    }
}

#[test]
fn a_clock_that_is_hours_ahead_closes_no_lifetime() {
    let mut owners = Owners::new();
    owners.add(0, "x", After(LATE));
    owners.cluster.set_clock(owners.all[0], 5 * 3_600_000);
    owners.cluster.advance(60);
    owners.cluster.set_clock(owners.all[0], 0);
    owners.cluster.advance(10);
    assert_eq!(owners.elements(), ["x"]);
}
