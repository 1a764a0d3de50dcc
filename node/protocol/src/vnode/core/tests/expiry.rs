//! Expired versions free their disk space, and overwritten versions never come back.

use bytes::Bytes;

use crate::base::messages::{KeyedRow, Pull};
use crate::base::storage::{Stage, Table};
use crate::vnode::core::tests::{
    NODES, Owner, changes, command, edit, key, key_of, path, pull_all, put,
};
use crate::vnode::core::{Action, Command};
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use crdt::{Context, Hlc, Row};
use ring::NodeId;

/// Operation 1 is stamped 1,001 ms, so a version with a time to live of 1 s expires at 2,001 ms.
const EXPIRY_MS: u64 = 2_001;
/// How long an expired version is kept.
const GRACE_MS: u64 = 60_000;

fn with_ttl(op: u64, ttl_ms: u64, action: Action) -> Command {
    Command {
        ttl_ms: Some(ttl_ms),
        ..command(op, vec![edit(&[], action)])
    }
}

fn over(context: &Context, mut command: Command) -> Command {
    command.targets[0].context = context.clone();
    command
}

fn sweep(owner: &mut Owner, now_ms: u64) -> usize {
    owner.commit(|vnode, stage, limits| vnode.sweep_expired(now_ms, limits, stage).unwrap())
}

fn value_row(owner: &Owner) -> Row {
    owner.row(&key().row(Leaf::Value, b""))
}

#[test]
fn an_expired_version_is_hidden_at_once_and_removed_after_a_grace_period() {
    let mut owner = Owner::new(NodeId(1));
    owner.run(&with_ttl(1, 1_000, put("a"))).unwrap();
    for (now_ms, is_hidden) in [(EXPIRY_MS - 1, false), (EXPIRY_MS, true)] {
        let mut row = value_row(&owner);
        row.hide_expired(now_ms);
        assert_eq!(row.versions().is_empty(), is_hidden);
    }
    assert_eq!(sweep(&mut owner, EXPIRY_MS + GRACE_MS - 1), 0);
    assert_eq!(owner.stored(Table::Data), 1);
    assert_eq!(sweep(&mut owner, EXPIRY_MS + GRACE_MS), 1);
    assert_eq!(owner.stored(Table::Data), 0);
    // The clock keeps the dot.
    assert!(!owner.vnode.clock().dots().is_empty());
}

#[test]
fn a_version_expires_at_the_same_time_on_every_owner() {
    let mut owners = NODES.map(Owner::new);
    let written = owners[0].run(&with_ttl(1, 1_000, put("a"))).unwrap();
    owners[1].receive(changes(&written));
    let (before, after) = owners.split_at_mut(2);
    after[0].pull(&before[1]);
    for owner in &mut owners {
        let row = value_row(owner);
        let ends: Vec<_> = row.versions().values().map(|v| v.expires_ms).collect();
        assert_eq!(ends, [Some(EXPIRY_MS)]);
        assert_eq!(sweep(owner, EXPIRY_MS + GRACE_MS), 1);
    }
}

#[test]
fn a_retry_at_another_coordinator_expires_when_the_first_try_does() {
    let mut owners = NODES.map(Owner::new);
    let first = owners[0].run(&with_ttl(1, 1_000, put("a"))).unwrap();
    // The retry comes 250 ms later by the clocks of client and coordinator.
    let again = Command {
        age_ms: 250,
        ..with_ttl(1, 1_000, put("a"))
    };
    let later = Hlc::at(1_001 + 250);
    let conditions = owners[1].conditions.clone();
    let retried = owners[1].commit(|vnode, stage, limits| {
        let written = vnode.write(later, &again, limits, &conditions, stage);
        written.unwrap().unwrap()
    });
    assert!(!retried.repeated);
    for written in [&first, &retried] {
        owners[2].receive(changes(written));
    }
    let row = value_row(&owners[2]);
    let ends: Vec<_> = row.versions().values().map(|v| v.expires_ms).collect();
    assert_eq!(ends, [Some(EXPIRY_MS); 2]);
}

/// Expiry | a value that expires over an older one | none of them after the expiry |
#[test]
fn a_version_that_an_expired_one_had_overwritten_does_not_come_back() {
    let mut a = Owner::new(NodeId(1));
    let mut b = Owner::new(NodeId(2));
    let old = a.write(2, &Context::default(), put("old")).unwrap();
    let new = over(&old.contexts[0], with_ttl(1, 1_000, put("new")));
    let new = a.run(&new).unwrap();
    // The newer version arrives, expires and is removed before the older version arrives.
    b.receive(changes(&new));
    assert_eq!(sweep(&mut b, EXPIRY_MS + GRACE_MS), 1);
    let kept = value_row(&b);
    assert!(kept.versions().is_empty());
    assert_eq!(kept.context().dots().len(), 2);
    b.receive(changes(&old));
    assert!(b.values().is_empty());
}

#[test]
fn the_dot_of_an_expired_version_stays_in_the_context_until_the_clock_explains_it() {
    let mut a = Owner::new(NodeId(1));
    let mut b = Owner::new(NodeId(2));
    let add = |e: &'static str| Action::each(Leaf::Element, vec![Bytes::from(e)], &Update::Add);
    let beside = a.write(2, &Context::default(), add("e")).unwrap();
    let ending = a.run(&with_ttl(1, 1_000, put("a"))).unwrap();
    let dot = changes(&ending)[0].event.dot;
    // The dot is above a gap in the clock, so only the row's context can record the removal.
    b.receive(changes(&ending));
    assert_eq!(sweep(&mut b, EXPIRY_MS + GRACE_MS), 1);
    let row = value_row(&b);
    assert!(row.versions().is_empty() && row.context().contains(dot));
    // An owner that still has the version does not bring it back.
    let container = KeyedRow {
        key: key().row(Leaf::Value, b""),
        row: value_row(&a),
    };
    assert!(container.row.versions().contains_key(&dot));
    let pull = Pull {
        vnode: crate::vnode::core::tests::ID,
        incarnation: b.vnode.actor().nonce,
        want: a.vnode.clock().dots().clone(),
        have: b.vnode.clock().clone(),
        need: None,
    };
    let stage = Stage::new(&a.disk);
    let pulled = a.vnode.answer_pull(&pull, &a.limits, &stage).unwrap();
    assert!(pulled.bundle.rows.contains(&container));
    b.commit(|vnode, stage, _| vnode.absorb(Hlc::at(0), &pulled.bundle, stage).unwrap());
    assert!(b.values().is_empty());
    // The gap is closed now, and the next sweep removes the row.
    assert!(b.vnode.clock().covers(a.vnode.clock()));
    b.receive(changes(&beside));
    sweep(&mut b, EXPIRY_MS + GRACE_MS);
    assert!(value_row(&b).is_empty());
}

#[test]
fn an_owner_that_still_has_an_expired_version_does_not_bring_it_back() {
    let mut owners = NODES.map(Owner::new);
    owners[0].run(&with_ttl(1, 1_000, put("a"))).unwrap();
    pull_all(&mut owners);
    assert_eq!(sweep(&mut owners[1], EXPIRY_MS + GRACE_MS), 1);
    pull_all(&mut owners);
    assert!(owners[1].values().is_empty());
    assert!(!owners[2].values().is_empty());
    // The next write needs nothing special.
    let again = owners[1].write(2, &Context::default(), put("b")).unwrap();
    owners[2].receive(changes(&again));
    assert_eq!(sweep(&mut owners[2], EXPIRY_MS + GRACE_MS), 1);
    assert_eq!(owners[2].values(), ["b"]);
}

/// Expiry | an element that expires, then the same element without expiry | it stays |
#[test]
fn elements_expire_one_by_one() {
    let mut owner = Owner::new(NodeId(1));
    let add = |e: &'static [&'static str]| {
        let elements = e.iter().map(|e| Bytes::from(*e)).collect();
        Action::each(Leaf::Element, elements, &Update::Add)
    };
    owner.run(&with_ttl(1, 1_000, add(&["x", "y"]))).unwrap();
    let stays = owner.write(2, &Context::default(), add(&["y", "z"]));
    stays.unwrap();
    owner.run(&with_ttl(3, 9_000, add(&["w"]))).unwrap();
    assert_eq!(sweep(&mut owner, EXPIRY_MS + GRACE_MS), 1);
    let left = [b"w", b"x", b"y", b"z"].map(|e| {
        let row = owner.row(&key().row(Leaf::Element, e));
        !row.versions().is_empty()
    });
    assert_eq!(left, [true, false, true, true]);
}

#[test]
fn a_vnode_without_expiring_versions_is_not_swept_until_one_is_written() {
    let mut owner = Owner::new(NodeId(1));
    owner.write(1, &Context::default(), put("a")).unwrap();
    // After its start a vnode does not know whether anything expires.
    assert!(owner.vnode.may_expire());
    assert_eq!(sweep(&mut owner, EXPIRY_MS), 0);
    assert!(!owner.vnode.may_expire());
    owner.run(&with_ttl(2, 1_000, put("b"))).unwrap();
    assert!(owner.vnode.may_expire());
    owner.restart(8);
    assert_eq!(sweep(&mut owner, EXPIRY_MS), 0);
    assert!(owner.vnode.may_expire());
}

#[test]
fn a_key_with_an_expired_value_counts_as_absent_for_a_condition() {
    let mut owner = Owner::new(NodeId(1));
    owner.run(&with_ttl(1, 1, put("a"))).unwrap();
    let mut create = command(2_000, vec![edit(&[], put("b"))]);
    create.targets[0].only_if_current = true;
    assert!(owner.run(&create).is_ok());
}

#[test]
fn every_kind_with_a_time_to_live_expires() {
    let e = || vec![Bytes::from("e")];
    for (action, leaf, part) in [
        (put("a"), Leaf::Value, ""),
        (
            Action::one(Leaf::Register, Update::Assign("a".into())),
            Leaf::Register,
            "",
        ),
        (
            Action::each(Leaf::Element, e(), &Update::Add),
            Leaf::Element,
            "e",
        ),
        (
            Action::each(Leaf::GrowElement, e(), &Update::Add),
            Leaf::GrowElement,
            "e",
        ),
        (
            Action::each(Leaf::Item, e(), &Update::Insert("x".into())),
            Leaf::Item,
            "e",
        ),
    ] {
        // In the key itself, and in a field of a map.
        for names in [&[][..], &["a", "b"]] {
            let mut a = Owner::new(NodeId(1));
            let mut b = Owner::new(NodeId(2));
            let with_ttl = Command {
                ttl_ms: Some(1_000),
                ..command(1, vec![edit(names, action.clone())])
            };
            b.receive(changes(&a.run(&with_ttl).unwrap()));
            let key = key().row_at(&path(names), leaf, part.as_bytes());
            for owner in [&mut a, &mut b] {
                let mut row = owner.row(&key);
                row.hide_expired(EXPIRY_MS - 1);
                assert_eq!(row.versions().len(), 1, "{leaf:?}");
                row.hide_expired(EXPIRY_MS);
                assert!(row.versions().is_empty(), "{leaf:?}");
                assert_eq!(sweep(owner, EXPIRY_MS + GRACE_MS), 1, "{leaf:?}");
                assert_eq!(owner.stored(Table::Data), 0, "{leaf:?}");
            }
        }
    }
}

/// Expiry | a value that expires beside a sibling | the sibling stays |
#[test]
fn of_two_siblings_only_the_expired_one_is_removed() {
    let mut owners = NODES.map(Owner::new);
    owners[0].run(&with_ttl(1, 1_000, put("a"))).unwrap();
    owners[1].write(2, &Context::default(), put("b")).unwrap();
    pull_all(&mut owners);
    for owner in &mut owners {
        assert_eq!(owner.values(), ["a", "b"]);
        let mut row = value_row(owner);
        row.hide_expired(EXPIRY_MS);
        assert_eq!(row.versions().len(), 1);
        assert_eq!(sweep(owner, EXPIRY_MS + GRACE_MS), 1);
        assert_eq!(owner.values(), ["b"]);
    }
}

#[test]
fn an_element_that_was_also_added_without_a_time_to_live_stays() {
    let mut owners = NODES.map(Owner::new);
    let add = || Action::each(Leaf::Element, vec![Bytes::from("e")], &Update::Add);
    owners[0].run(&with_ttl(1, 1_000, add())).unwrap();
    owners[1].write(2, &Context::default(), add()).unwrap();
    pull_all(&mut owners);
    for owner in &mut owners {
        sweep(owner, EXPIRY_MS + GRACE_MS);
        let row = owner.row(&key().row(Leaf::Element, b"e"));
        assert_eq!(row.versions().len(), 1);
    }
}

#[test]
fn a_sweep_takes_more_steps_for_large_rows() {
    let mut owner = Owner::new(NodeId(1));
    owner.limits.rows_at_once = 100;
    for op in 1..=10 {
        let value = Action::Put(Bytes::from(vec![7; 60_000]));
        let mut command = with_ttl(op, 1_000, value);
        command.targets[0].prefix = key_of(&op.to_be_bytes());
        owner.run(&command).unwrap();
    }
    let removed = [(); 3].map(|()| sweep(&mut owner, 2 * GRACE_MS));
    assert_eq!(removed, [4, 4, 2]);
    assert_eq!(owner.stored(Table::Data), 0);
}

#[test]
fn a_sweep_strips_the_context_of_a_row_with_a_surviving_sibling() {
    let [mut a, mut b] = [NodeId(1), NodeId(2)].map(Owner::new);
    let add = Action::each(Leaf::Element, vec![Bytes::new()], &Update::Add);
    let in_gap = a.write(2, &Context::default(), add).unwrap();
    let ending = a.run(&with_ttl(1, 1_000, put("a"))).unwrap();
    b.write(3, &Context::default(), put("b")).unwrap();
    for written in [ending, in_gap] {
        b.receive(changes(&written));
        sweep(&mut b, EXPIRY_MS + GRACE_MS);
    }
    assert!(value_row(&b).context().is_empty() && b.values().len() == 1);
}
