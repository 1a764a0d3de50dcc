//! `bounded-counter`: the results of concurrent additions, spending and grants.

use crate::common::{Delta, Replica};
use crate::semantics::{apply, observers};
use crdt::kinds::Edit;
use crdt::kinds::bounded::{Ledger, Rights, RightsError, ledger, node_of, part};

/// The delta that was written, unless the node's rights were too few.
type Written = Result<Delta, RightsError>;

fn view(replica: &Replica) -> Ledger {
    let rows = replica.rows.iter();
    let rows = rows.map(|(part, row)| (node_of(part).expect("every part is a node"), row));
    ledger(rows).expect("every row here holds rights")
}

/// Changes the rights of the replica's own node.
fn writes(
    replica: &mut Replica,
    change: impl FnOnce(&Ledger, u64) -> Result<Rights, RightsError>,
) -> Written {
    let node = replica.actor.node;
    let rights = change(&view(replica), node)?;
    let edit = Edit::put(&replica.row(&part(node)), rights.encode());
    Ok(apply(replica, &part(node), edit, 1))
}

fn adds(replica: &mut Replica, amount: u64) -> Written {
    writes(replica, |view, node| view.add(node, amount))
}

fn spends(replica: &mut Replica, amount: u64) -> Written {
    writes(replica, |view, node| view.spend(node, amount))
}

fn grants(replica: &mut Replica, to: u64, amount: u64) -> Written {
    writes(replica, |view, node| view.grant(node, to, amount))
}

#[track_caller]
fn all_show<const N: usize>(deltas: [Written; N], expected: i128) {
    let deltas: Result<Vec<Delta>, RightsError> = deltas.into_iter().collect();
    for observer in observers(&deltas.expect("all of them were allowed")) {
        assert_eq!(view(&observer).value(), expected);
    }
}

/// Returns two replicas that know of 10 added by node 1, of which 4 were granted to node 2.
fn two_with_rights() -> (Replica, Replica, [Written; 2]) {
    let (mut a, mut b) = (Replica::new(1), Replica::new(2));
    let deltas = [adds(&mut a, 10), grants(&mut a, 2, 4)];
    deltas.iter().flatten().for_each(|delta| b.receive(delta));
    (a, b, deltas)
}

/// `bounded-counter` | add a, add b | a + b |
#[test]
fn concurrent_additions_add_up() {
    let (mut a, mut b, [x, y]) = two_with_rights();
    all_show([x, y, adds(&mut a, 3), adds(&mut b, 5)], 18);
}

/// `bounded-counter` | spend a, spend b | both, if there is enough |
#[test]
fn concurrent_spending_uses_the_rights_of_each_node() {
    let (mut a, mut b, [x, y]) = two_with_rights();
    all_show([x, y, spends(&mut a, 6), spends(&mut b, 4)], 0);
}

/// `bounded-counter` | spend a, while too much is with owners that are out of reach | refused |
#[test]
fn rights_of_other_nodes_cannot_be_spent() {
    let (mut a, mut b, _) = two_with_rights();
    let refused = |available| Some(RightsError::Insufficient { available });
    assert_eq!(spends(&mut a, 7).err(), refused(6));
    assert_eq!(spends(&mut b, 5).err(), refused(4));
}

#[test]
fn a_concurrent_grant_does_not_change_the_value() {
    let (mut a, mut b, [x, y]) = two_with_rights();
    all_show([x, y, grants(&mut a, 2, 6), spends(&mut b, 4)], 6);
}

#[test]
fn granted_rights_can_be_granted_again() {
    let (_, mut b, [x, y]) = two_with_rights();
    let mut c = Replica::new(3);
    let handed = grants(&mut b, 3, 4);
    [&x, &y, &handed]
        .into_iter()
        .flatten()
        .for_each(|delta| c.receive(delta));
    all_show([x, y, handed, spends(&mut c, 4)], 6);
}
