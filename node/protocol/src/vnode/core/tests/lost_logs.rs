//! A store that has lost batches, because a write-ahead log is missing.

use crate::vnode::core::tests::{
    NODES, Owner, changes, exchange_clocks, pull_all, put, tell_clocks,
};
use crdt::{Context, Dot};

/// Writes a value at the first owner and sends it to the others.
fn write(owners: &mut [Owner; 3], op: u64, value: &'static str) -> Dot {
    let written = owners[0].write(op, &Context::default(), put(value));
    let written = written.unwrap();
    for other in &mut owners[1..] {
        other.receive(changes(&written));
    }
    changes(&written)[0].event.dot
}

#[test]
fn events_of_a_lost_write_ahead_log_are_pulled_from_other_owners() {
    let mut owners = NODES.map(Owner::new);
    write(&mut owners, 1, "earlier");
    exchange_clocks(&mut owners);
    assert_eq!(owners[0].trim(), 1);

    let before = owners[0].disk.0.clone();
    let lost = write(&mut owners, 2, "lost");
    let after = owners[0].disk.0.clone();
    for other in &mut owners[1..] {
        other.vnode.handle_synced();
    }
    tell_clocks(&mut owners);
    assert_eq!(owners[0].trim(), 0, "no sync covers the event here");
    write(&mut owners, 3, "later");

    let disk = &mut owners[0].disk.0;
    for (place, value) in after {
        if before.get(&place) != Some(&value) && disk.get(&place) == Some(&value) {
            match before.get(&place) {
                Some(value) => disk.insert(place, value.clone()),
                None => disk.remove(&place),
            };
        }
    }
    owners[0].restart(8);
    assert!(!owners[0].vnode.clock().contains(lost));
    pull_all(&mut owners);
    for owner in &owners {
        assert_eq!(owner.values(), ["earlier", "lost", "later"]);
    }
}
