//! Reads of a late attempt that the other owners cannot pull, because their disks are spent.

use super::{Owners, delete, retry, shows_nothing};
use crdt::kinds::counter;
use protocol::coordinator::OperationError;
use protocol::disk_space::Room;
use protocol::messages::PeerRequest;
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::Action;
use simulator::step_cluster::{command, increment};

/// Returns owners of which the absent one has the first attempt of a put that has been deleted.
fn with_deleted_attempt() -> Owners {
    let (mut owners, login) = (Owners::new(0), command(1, Action::Put("login".into())));
    owners.try_first(&login);
    owners.cluster.advance(1);
    owners.retry_and_go_on(&login, &delete(2));
    owners
}

fn spend_disks(owners: &mut Owners) {
    for owner in [owners.absent, owners.other, owners.third] {
        owners.cluster.set_room(owner, Room::Spent);
    }
}

#[test]
fn a_read_fails_if_its_quorum_needs_the_owner_with_the_attempt() {
    assert_catches(Mutant::UnconfirmedShownInTheEnd, || {
        let mut owners = with_deleted_attempt();
        spend_disks(&mut owners);
        owners.cluster.cut(owners.third);
        let read = owners.try_read(owners.other);
        owners.cluster.heal();
        assert!(shows_nothing(&owners.read(owners.other)));
        matches!(read, Err(OperationError::TooFewAnswers { .. }))
    });
}

#[test]
fn a_read_gets_large_values_from_others_than_the_owner_with_the_attempt() {
    assert_catches(Mutant::LeftOutOwnerKeepsValues, || {
        let mut owners = with_deleted_attempt();
        let large = command(3, Action::Put(vec![7; 10_000].into()));
        owners.write(owners.other, &large);
        spend_disks(&mut owners);
        let rows = owners.try_read(owners.absent).unwrap_or_default();
        let versions = rows.values().flat_map(|row| row.versions().values());
        let is_large = Vec::from_iter(versions.map(|version| version.body.len() >= 10_000));
        is_large == [true]
    });
}

#[test]
fn a_duplicate_increment_is_not_counted_if_no_other_owner_can_store_its_cancellation() {
    assert_catches(Mutant::LeftOutOwnerConfirms, || {
        let mut owners = Owners::new(0);
        let (absent, other, third) = (owners.absent, owners.other, owners.third);
        owners.cluster.cut(absent);
        let first_try = owners.cluster.write(absent, 1, Action::Increment(1));
        owners.write(other, &retry(&increment(1)));
        owners.cluster.set_room(absent, Room::Spent);
        owners.cluster.set_room(third, Room::Spent);
        owners.cluster.heal();
        let late = PeerRequest::Replicate(first_try);
        owners.cluster.ask(absent, other, late);
        owners.cluster.advance(1);
        let read = owners.try_read(other).ok();
        read.is_none_or(|rows| counter::value(rows.values()) == Ok(1))
    });
}
