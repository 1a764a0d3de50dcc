//! Counters do not grow with restarts, and no fold changes a value.

use crdt::kinds::map::Path;
use crdt::kinds::{Leaf, counter};
use protocol::coordinator::OperationError;
use protocol::keys::RowKey;
use protocol::mutants::{Mutant, assert_catches};
use protocol::storage::decode_row;
use protocol::vnode::{Action, Command, TargetExpiry};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};
use wire::Expiry;

struct Owners {
    cluster: StepCluster,
    all: [NodeId; 3],
    sequence: u64,
    expiry: Option<TargetExpiry>,
}

impl Owners {
    fn among(nodes: u64) -> Self {
        let mut cluster = StepCluster::new(nodes, 3, VnodeManagerConfig::default());
        cluster.advance(3);
        let owners = cluster
            .ring()
            .all_owners(cluster.vnode().n, cluster.vnode().partition);
        Self {
            all: owners.try_into().unwrap(),
            cluster,
            sequence: 0,
            expiry: None,
        }
    }

    /// Returns owners whose counter is 7, in the shares of two ended actors.
    fn with_two_ended(nodes: u64) -> Self {
        let mut owners = Self::among(nodes);
        for (owner, amount) in [(1, 5), (0, 2)] {
            owners.write(owner, Action::Increment(amount), 2);
            owners.restart(owner);
        }
        owners
    }

    fn command(&mut self, action: Action) -> Command {
        self.sequence += 1;
        let mut command = command(self.sequence, action);
        command.targets[0].expiry = self.expiry;
        command
    }

    fn write(&mut self, owner: usize, action: Action, w: u8) {
        let command = self.command(action);
        let written = self
            .cluster
            .coordinate(self.all[owner], command, w, 0, false);
        written.unwrap();
    }

    fn restart(&mut self, owner: usize) {
        self.cluster.restart(self.all[owner]);
        self.cluster.advance(1);
    }

    /// Returns the value at each owner, and the number of its shares.
    fn counters(&self) -> [(i128, usize); 3] {
        self.all.map(|owner| {
            let rows = self.cluster.rows(owner).into_iter();
            let shares = rows.filter(|(key, _)| RowKey::decode(key).unwrap().leaf() == Leaf::Share);
            let shares = Vec::from_iter(shares.map(|(key, row)| decode_row(&key, &row).unwrap()));
            (counter::value(&shares).unwrap(), shares.len())
        })
    }

    /// Lets time pass. Returns whether all owners have had this value throughout.
    fn stays_at(&mut self, value: i128, seconds: u64) -> bool {
        (0..seconds).all(|_| {
            self.cluster.advance(1);
            self.counters().iter().all(|&(found, _)| found == value)
        })
    }
}

const DELETE: Action = Action::Clear(Some(Leaf::Share));

#[test]
fn after_300_restarts_a_counter_has_one_share_and_a_deleted_one_none() {
    let lasting = TargetExpiry {
        if_new: Expiry::After(1 << 30),
        if_present: Expiry::Default,
        is_asked: false,
        is_reported: false,
    };
    for expiry in [None, Some(lasting)] {
        let mut owners = Owners {
            expiry,
            ..Owners::among(3)
        };
        for restart in 0..300 {
            owners.write(restart % 3, Action::Increment(1), 2);
            owners.restart(restart % 3);
        }
        assert!(owners.stays_at(300, 90));
        assert_eq!(owners.counters(), [(300, 1); 3]);
        owners.write(1, Action::Increment(1), 2);
        owners.write(2, DELETE, 2);
        owners.restart(1);
        assert!(owners.stays_at(0, 60));
        assert!(
            owners
                .all
                .iter()
                .all(|&owner| owners.cluster.user_rows(owner).is_empty())
        );
    }
}

#[test]
fn a_counter_that_has_come_back_to_zero_still_exists() {
    let mut owners = Owners::with_two_ended(3);
    owners.write(0, Action::Increment(-7), 2);
    owners.restart(0);
    assert!(owners.stays_at(0, 90));
    assert_eq!(owners.counters(), [(0, 1); 3]);
}

/// Returns whether a delete at an owner that is cut off removes everything, at whichever moment of
/// a fold that owner is cut off.
fn a_delete_removes_everything() -> bool {
    (0..80).all(|half_seconds| {
        let mut owners = Owners::with_two_ended(3);
        owners.cluster.advance_in_steps(half_seconds, 500);
        owners.cluster.cut(owners.all[2]);
        owners.write(2, DELETE, 1);
        owners.cluster.advance(15);
        owners.cluster.heal();
        owners.cluster.advance(5);
        owners.stays_at(0, 10)
    })
}

#[test]
fn a_delete_beside_a_fold_removes_what_is_moved() {
    assert_catches(Mutant::MovedUnannounced, a_delete_removes_everything);
}

#[test]
fn nothing_is_moved_before_every_owner_has_the_announcement() {
    assert_catches(Mutant::FoldedWithoutBarrier, || {
        let mut owners = Owners::with_two_ended(3);
        // This owner answers surveys, and takes no write.
        owners
            .cluster
            .set_room(owners.all[2], protocol::disk_space::Room::Spent);
        owners.cluster.advance(25);
        owners.cluster.cut(owners.all[2]);
        owners
            .cluster
            .set_room(owners.all[2], protocol::disk_space::Room::Ample);
        owners.write(2, DELETE, 1);
        owners.cluster.heal();
        owners.cluster.advance(5);
        owners.stays_at(0, 10)
    });
}

#[test]
fn a_late_hint_brings_back_nothing_that_was_moved() {
    assert_catches(Mutant::FoldedDespiteHints, || {
        let mut owners = Owners::among(5);
        let [first, second, third, stand_in, other] = owners.cluster.nodes();
        owners.write(0, Action::Increment(2), 2);
        owners.write(1, Action::Increment(5), 2);
        owners.cluster.advance(3);
        for node in [first, third, other] {
            owners.cluster.cut(node);
        }
        let sloppy = owners.command(Action::Increment(10));
        owners
            .cluster
            .coordinate(second, sloppy, 2, 0, true)
            .unwrap();
        // The stand-in has the only copy, and delivers nothing while its time stands still.
        owners.cluster.replace_disk(second);
        owners.cluster.restart(first);
        owners.cluster.heal();
        for _ in 0..40 {
            for node in [first, second, third] {
                owners.cluster.advance_only(node, 1);
            }
        }
        assert!(!owners.cluster.manager(stand_in).hints().is_empty());
        owners.cluster.advance(10);
        owners.stays_at(17, 90)
    });
}

#[test]
fn a_retry_counts_once_whenever_its_first_attempt_turns_up() {
    for (early, late) in [(1, 2), (2, 1)] {
        for seconds in [0, 12, 24, 60] {
            let mut owners = Owners::with_two_ended(3);
            let increment = owners.command(Action::Increment(10));
            owners.cluster.cut(owners.all[late]);
            for owner in [late, early] {
                let written =
                    owners
                        .cluster
                        .coordinate(owners.all[owner], increment.clone(), 1, 0, false);
                written.unwrap();
            }
            owners.restart(early);
            owners.cluster.advance(seconds);
            owners.cluster.heal();
            owners.cluster.advance(5);
            for owner in [late, 0] {
                owners.restart(owner);
                assert!(owners.stays_at(17, 60));
            }
        }
    }
}

#[test]
fn a_map_with_more_counters_than_one_batch_takes_is_deleted_in_steps() {
    let mut config = VnodeManagerConfig::default();
    config.limits.rows_per_operation = 100;
    let mut owners = Owners::among(3);
    owners.cluster = StepCluster::new(3, 3, config);
    owners.cluster.advance(3);
    for field in 0..350 {
        let mut increment = owners.command(Action::Increment(1));
        let name = field.to_string();
        increment.targets[0].edits[0].path = Path::new(vec![name.into()]).unwrap();
        let written = owners
            .cluster
            .coordinate(owners.all[0], increment, 2, 0, false);
        written.unwrap();
    }
    let delete = owners.command(Action::Clear(None));
    let results = (0..5_u8).map(|attempt| {
        let again = Command {
            age_ms: attempt.into(),
            ..delete.clone()
        };
        let owner = owners.all[usize::from(attempt % 3)];
        let written = owners.cluster.coordinate(owner, again, 2, 0, false);
        written.map(|done| done.repeated)
    });
    let unfinished = Err(OperationError::Unfinished);
    assert_eq!(
        Vec::from_iter(results),
        [unfinished, unfinished, unfinished, Ok(false), Ok(true)]
    );
    assert!(owners.stays_at(0, 30));
    assert_eq!(owners.counters(), [(0, 0); 3]);
}
