//! A bucket is dropped, and its owners hear of that at different times.

use bytes::Bytes;

use crate::step_cluster::five;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::coordinator::{ClientOperation, OperationError, OperationResult, ReadOperation};
use protocol::keys::{KeyPrefix, RowKey};
use protocol::messages::{Again, Kept, PeerReply, PeerRequest, Refusal, Selection};
use protocol::mutants::{self, Mutant, assert_catches};
use protocol::repair::hints::HintConfig;
use protocol::storage::{Source, Table};
use protocol::time::Time;
use protocol::vnode::{Action, Command, Vnode};
use protocol::vnode_manager::{VnodeManagerConfig, WriteError};
use ring::{BucketId, NodeId};
use simulator::environment::number;
use simulator::step_cluster::{StepCluster, TOKEN, command, put};
use wire::Durability;

fn three() -> StepCluster {
    StepCluster::new(3, 3, VnodeManagerConfig::default())
}

fn with_mutant<T>(mutant: Mutant, run: impl FnOnce() -> T) -> T {
    mutants::activate(Some(mutant));
    let result = run();
    mutants::activate(None);
    result
}

fn logged_events(cluster: &StepCluster, node: NodeId) -> u64 {
    let vnodes = cluster.manager(node).vnodes();
    vnodes.map(Vnode::logged_events).sum()
}

/// Returns a put into the next generation of the bucket.
fn put_after_emptying(sequence: u64) -> Command {
    let mut put = put(sequence);
    put.targets[0].prefix = KeyPrefix::new(3, TOKEN, BucketId(2), b"k", b"");
    put
}

#[test]
fn nothing_remains_of_any_kind_whatever_an_owner_that_was_away_has_written() {
    let elements = (0..3_000_u32).map(|number| Bytes::copy_from_slice(&number.to_be_bytes()));
    let actions = [
        Action::Put(Bytes::from_static(b"v")),
        Action::Increment(1),
        Action::Bounded(9),
        Action::each(Leaf::Element, elements.collect(), &Update::Add),
    ];
    for action in actions {
        let mut cluster = three();
        let owners @ [first, second, away] = cluster.nodes();
        let marks = |cluster: &StepCluster, node| {
            let mut count = 0;
            let engine = cluster.engine(node);
            let scanned = engine.scan(Table::Meta, b"sampled", b"samplee", &mut |_, _| {
                count += 1;
                std::ops::ControlFlow::Continue(())
            });
            scanned.map(|()| count).unwrap()
        };
        cluster.advance(5);
        cluster.write(first, 1, action.clone());
        cluster.advance(5);
        cluster.cut(away);
        cluster.write(away, 2, action);
        cluster.drop_bucket(first);
        cluster.drop_bucket(second);
        assert_eq!(cluster.read(first, "k"), Err(Refusal::Dropped));
        cluster
            .coordinate(first, put_after_emptying(3), 2, 0, false)
            .unwrap();
        cluster.heal();
        cluster.advance(10);
        assert_eq!(cluster.rows(first).len(), 1);
        cluster.drop_bucket(away);
        cluster.advance(20);
        for node in owners {
            assert_eq!(cluster.rows(node), cluster.rows(first));
            assert_eq!(cluster.clock(node), cluster.clock(away));
            assert_eq!(
                (logged_events(&cluster, node), marks(&cluster, node)),
                (0, 0)
            );
        }
    }
}

#[test]
fn a_coordinator_that_has_not_heard_acknowledges_neither_a_write_nor_its_retry() {
    let write_twice = || {
        let mut cluster = three();
        let [first, second, third] = cluster.nodes();
        cluster.advance(5);
        cluster.drop_bucket(second);
        cluster.drop_bucket(third);
        let refused = cluster.write_at(second, put(9), false);
        assert_eq!(refused, Err(WriteError::Refused(Refusal::Dropped)));
        let errors = [(); 2].map(|()| cluster.coordinate(first, put(1), 2, 0, false).err());
        assert_eq!(
            cluster.clock(second),
            cluster.clock(first),
            "the dot is taken"
        );
        errors
    };
    let refused = Some(OperationError::Refused(Refusal::Dropped));
    assert_eq!(write_twice(), [refused; 2]);
    assert_eq!(
        with_mutant(Mutant::DroppedWriteAcknowledged, write_twice)[0],
        None
    );
}

#[test]
fn an_owner_confirms_no_retry_of_a_write_that_two_uninformed_coordinators_have_applied() {
    assert_catches(Mutant::DroppedDuplicateConfirmed, || {
        let mut cluster = three();
        let [first, second, informed] = cluster.nodes();
        cluster.advance(5);
        cluster.drop_bucket(informed);
        let vnode = cluster.vnode();
        let attempts = [first, second].map(|at| cluster.write(at, 1, Action::Put("v".into())));
        let changes = attempts.iter().flat_map(|attempt| attempt.changes.iter());
        let again = PeerRequest::Again(Again {
            vnode,
            durability: Durability::Wal,
            dots: changes.map(|change| change.event.dot).collect(),
            need: None,
        });
        for attempt in attempts {
            cluster.ask(first, informed, PeerRequest::Replicate(attempt));
        }
        cluster.ask(first, informed, again) == Some(PeerReply::Refused(Refusal::Dropped))
    });
}

#[test]
fn a_coordinator_that_has_not_heard_gets_no_majority_for_a_read_also_from_clocks_alone() {
    for is_costly in [false, true] {
        let mut cluster = three();
        let [first, second, third] = cluster.nodes();
        cluster.put(first, "k").unwrap();
        cluster.advance(5);
        cluster.drop_bucket(second);
        cluster.drop_bucket(third);
        let selection = Selection::Key(cluster.prefix("k"));
        let read = ReadOperation {
            is_costly,
            ..ReadOperation::new(cluster.vnode(), selection, 2, Time::NEVER)
        };
        let result = cluster.operate(first, ClientOperation::Read(read));
        assert!(
            matches!(result, OperationResult::Read(Err(_))),
            "{result:?}"
        );
    }
}

#[test]
fn a_stand_in_keeps_no_write_to_a_dropped_bucket() {
    let mut cluster = five(HintConfig::default());
    let [first, _, _, stand_in, _] = cluster.nodes();
    cluster.drop_bucket(stand_in);
    let changes = cluster.write(first, 1, Action::Put(Bytes::from_static(b"v")));
    let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
    assert_eq!(reply, Some(PeerReply::Refused(Refusal::Dropped)));
}

#[test]
fn an_owner_with_a_new_disk_copies_the_vnode_without_the_dropped_rows() {
    let mut cluster = three();
    let [first, second, _] = cluster.nodes();
    cluster.put(first, "old").unwrap();
    cluster
        .write_at(first, put_after_emptying(1), false)
        .unwrap();
    cluster.advance(20);
    cluster.replace_disk(second);
    cluster.drop_bucket(second);
    cluster.advance(20);
    assert_eq!(cluster.clock(second), cluster.clock(first));
    assert_eq!([first, second].map(|node| cluster.rows(node).len()), [2, 1]);
}

#[test]
fn a_duplicate_in_a_dropped_bounded_counter_does_not_stay_in_the_log() {
    let events_left = || {
        let mut cluster = three();
        let owners @ [first, second, _] = cluster.nodes();
        cluster.advance(5);
        cluster.cut(second);
        for node in [first, second] {
            let retry = command(1, Action::Bounded(9));
            cluster.write_at(node, retry, false).unwrap();
        }
        for node in owners {
            cluster.drop_bucket(node);
        }
        cluster.advance(5);
        cluster.heal();
        cluster.advance(20);
        owners.map(|node| logged_events(&cluster, node))
    };
    assert_eq!(events_left(), [0; 3]);
    assert_ne!(
        with_mutant(Mutant::DroppedDuplicateWaits, events_left),
        [0; 3]
    );
}

#[test]
fn a_scrub_finds_no_damage_between_owners_of_which_one_has_heard() {
    let findings = || {
        let mut cluster = three();
        let [first, _, _] = cluster.nodes();
        cluster.put(first, "old").unwrap();
        cluster.advance(10);
        cluster.drop_bucket(first);
        cluster.scrub(first);
        cluster.advance(30);
        cluster.manager(first).scrub_counts().restored
    };
    assert_eq!(findings(), 0);
    assert_ne!(with_mutant(Mutant::ScrubIgnoresDrops, findings), 0);
}

/// Returns a random write to bucket 1 or 2. Its id is sometimes that of the previous one.
fn random_write(random: &mut fastrand::Rng, sequence: u64) -> Command {
    let sequence = sequence - u64::from(random.u8(..4) == 0);
    let mut of_id = fastrand::Rng::with_seed(sequence);
    let elements =
        (0..of_id.u32(1..200)).map(|number| Bytes::copy_from_slice(&number.to_be_bytes()));
    let (key, action) = match of_id.u8(..7) {
        0 => ("value", Action::Put(Bytes::from_static(b"v"))),
        1 => ("counter", Action::Increment(1)),
        2 => ("counter", Action::Clear(Some(Leaf::Share))),
        3 | 4 => ("stock", Action::Bounded(9)),
        5 => ("set", Action::Clear(Some(Leaf::Element))),
        _ => (
            "set",
            Action::each(Leaf::Element, elements.collect(), &Update::Add),
        ),
    };
    let mut write = command(sequence, action);
    let bucket = BucketId(of_id.u64(1..=2));
    write.targets[0].prefix = KeyPrefix::new(3, TOKEN, bucket, key.as_bytes(), b"");
    write
}

#[test]
fn owners_converge_whenever_they_hear_of_a_drop_among_cuts_restarts_and_retries() {
    for seed in 0..number("STARLING_SEEDS").unwrap_or(20) {
        let mut cluster = three();
        let mut random = fastrand::Rng::with_seed(seed);
        let owners = cluster.nodes::<3>();
        let mut informed = Vec::new();
        cluster.advance(5);
        for step in 1..80 {
            let node = owners[random.usize(..3)];
            match random.u8(..20) {
                0 => cluster.cut(node),
                1 | 2 => cluster.heal(),
                3 => cluster.restart(node),
                4 if step > 20 => informed.push(node),
                5 if node == owners[0] => {
                    // An event that is lost for good leaves a gap, behind which a clear is never
                    // forgotten, in any bucket.
                    cluster.heal();
                    cluster.advance(4);
                    cluster.replace_disk(node);
                }
                6..9 => cluster.advance(1),
                _ => drop(cluster.write_at(
                    node,
                    random_write(&mut random, 100 * seed + step),
                    false,
                )),
            }
            for &node in &informed {
                cluster.drop_bucket(node);
            }
        }
        cluster.heal();
        for node in owners {
            cluster.drop_bucket(node);
        }
        cluster.advance(90);
        for node in owners {
            let rows = cluster.user_rows(node);
            let mut keys = rows.iter().map(|(key, _)| RowKey::decode(key).unwrap());
            assert!(
                keys.all(|key| key.bucket() == Some(BucketId(2))),
                "seed {seed}"
            );
            assert_eq!(cluster.rows(node), cluster.rows(owners[0]), "seed {seed}");
            assert_eq!(cluster.clock(node), cluster.clock(owners[0]), "seed {seed}");
            assert_eq!(logged_events(&cluster, node), 0, "seed {seed}");
        }
        assert_eq!(cluster.failures(), 0, "seed {seed}");
    }
}
