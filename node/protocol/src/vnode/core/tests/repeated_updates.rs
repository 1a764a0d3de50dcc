//! Updates that a client repeats under one operation id, with another value in each try.

use crate::vnode::core::tests::{NODES, Owner, key, pull_all, put};
use crdt::Context;
use crdt::kinds::{Leaf, value};

#[test]
fn a_retried_update_wins_over_its_first_try_and_loses_no_other_write() {
    let row = key().row(Leaf::Value, b"");
    let mut owners = NODES.map(Owner::new);
    let begun = owners[0].write(1, &Context::default(), put("0")).unwrap();
    pull_all(&mut owners);
    // The first try is applied by an owner that answers nothing any more.
    let seen = &begun.contexts[0];
    owners[0].write(2, seen, put("0 sold")).unwrap();
    // Another client writes, and the first client repeats its update over that.
    let other = owners[1].write(3, seen, put("1")).unwrap();
    let repeated = owners[1]
        .write(2, &other.contexts[0], put("1 sold"))
        .unwrap();
    assert!(!repeated.repeated);
    owners[1]
        .write(4, &repeated.contexts[0], put("1 sold"))
        .unwrap();
    (0..2).for_each(|_| pull_all(&mut owners));
    for owner in &owners {
        let shown = value::siblings(&owner.row(&row));
        let shown: Vec<_> = shown.iter().map(|sibling| &sibling.value[..]).collect();
        assert_eq!(shown, [b"1 sold"]);
    }
}
