//! The cost of answering a pull, and the events that travel with its rows.

use bytes::Bytes;

use crate::base::messages::{Need, Pull, codec};
use crate::base::storage::Stage;
use crate::vnode::core::Action;
use crate::vnode::core::tests::{ID, NODES, Owner, batch, changes, edit, key_of};
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use crdt::{Clock, Context, Hlc};

#[test]
fn answering_a_pull_of_a_wide_operation_reads_each_event_only_a_few_times() {
    const ELEMENTS: usize = 500;
    let mut owner = Owner::new(NODES[0]);
    let elements = (0..ELEMENTS).map(|i| Bytes::from(i.to_string())).collect();
    let add = Action::each(Leaf::Element, elements, &Update::Add);
    owner.write(1, &Context::default(), add).unwrap();
    let pull = Pull {
        vnode: ID,
        incarnation: 7,
        want: owner.vnode.clock().missing_from(&Clock::default()),
        have: Clock::default(),
        need: None,
    };
    owner.disk.1.set(0);
    let stage = Stage::new(&owner.disk);
    let pulled = owner.vnode.answer_pull(&pull, &owner.limits, &stage);
    assert_eq!(pulled.unwrap().bundle.events.len(), ELEMENTS);
    assert!(
        owner.disk.1.get() <= 4 * ELEMENTS,
        "{} reads",
        owner.disk.1.get()
    );
}

#[test]
fn a_pull_of_one_old_operation_does_not_bring_the_later_ones_that_the_asker_has() {
    let [mut owner, mut asker] = [0, 1].map(|at| Owner::new(NODES[at]));
    for op in 1..=200 {
        // The next operation changes the second of these elements once more.
        let elements = [op, op + 1].map(|element| Bytes::from(element.to_string()));
        let add = Action::each(Leaf::Element, elements.to_vec(), &Update::Add);
        let written = owner.write(op, &Context::default(), add).unwrap();
        if op > 1 {
            asker.receive(changes(&written));
        }
    }
    owner.disk.1.set(0);
    asker.pull(&owner);
    assert_eq!(asker.vnode.clock(), owner.vnode.clock());
    assert!(owner.disk.1.get() < 20, "{} reads", owner.disk.1.get());
}

#[test]
fn a_chain_of_overlapping_operations_is_pulled_within_the_message_limit() {
    let [mut donor, mut lagging, _] = NODES.map(Owner::new);
    let value = Bytes::from(vec![7; 100_000]);
    let put = |at: u8| (key_of(&[at]), vec![edit(&[], Action::Put(value.clone()))]);
    for at in 0..60 {
        donor
            .run(&batch(at.into(), vec![put(at), put(at + 1)]))
            .unwrap();
    }
    for _ in 0..4 {
        let pull = Pull {
            vnode: ID,
            incarnation: lagging.vnode.actor().nonce,
            want: donor.vnode.clock().missing_from(lagging.vnode.clock()),
            have: lagging.vnode.clock().clone(),
            need: None,
        };
        let stage = Stage::new(&donor.disk);
        let pulled = donor.vnode.answer_pull(&pull, &donor.limits, &stage);
        assert!(codec::encode(&pulled.unwrap()).is_ok());
        lagging.pull(&donor);
    }
    assert_eq!(lagging.vnode.clock(), donor.vnode.clock());
}

#[test]
fn a_row_that_comes_along_with_a_needed_key_brings_all_of_its_events() {
    let [mut donor, mut slow, mut full] = NODES.map(Owner::new);
    let put = |sort: &[u8], value| (key_of(sort), vec![edit(&[], super::put(value))]);
    let both = vec![put(b"needed", "1"), put(b"other", "1")];
    donor.run(&batch(1, both)).unwrap();
    for (op, value) in [(2, "overwritten"), (3, "latest")] {
        slow.pull(&donor);
        let mut overwrite = batch(op, vec![put(b"other", value)]);
        let row = donor.row(&key_of(b"other").row(Leaf::Value, b""));
        overwrite.targets[0].context = row.seen();
        donor.run(&overwrite).unwrap();
    }
    let pull = Pull {
        vnode: ID,
        incarnation: full.vnode.actor().nonce,
        want: donor.vnode.clock().dots().clone(),
        have: Clock::default(),
        need: Some(Need::of_removal(&key_of(b"needed"), &key_of(b"needed"))),
    };
    let stage = Stage::new(&donor.disk);
    let pulled = donor.vnode.answer_pull(&pull, &donor.limits, &stage);
    let bundle = pulled.unwrap().bundle;
    full.commit(|vnode, stage, _| vnode.absorb(Hlc::at(2_000), &bundle, stage).unwrap());
    full.pull(&slow);
    let row = full.row(&key_of(b"other").row(Leaf::Value, b""));
    assert_eq!(row.versions().len(), 1, "the overwritten value is back");
}
