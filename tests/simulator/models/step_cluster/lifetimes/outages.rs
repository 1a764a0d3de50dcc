//! What is swept while an owner is down, and what waits for it.

use super::{LATE, Owners, SOON, add};
use protocol::disk_space::Room;
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::Action;
use wire::Expiry::{After, AtLeast, IfNone};

impl Owners {
    /// Lets the key of a rate limit have so many lives of a second at the first owner.
    fn live(&mut self, lives: usize) {
        for _ in 0..lives {
            let increment = self.command("k", Some(Action::Increment(1)), IfNone(500));
            let written = self.cluster.coordinate(self.all[0], increment, 1, 0, false);
            written.unwrap();
            self.cluster.advance(1);
        }
    }
}

#[test]
fn a_cache_does_not_grow_while_an_owner_is_down() {
    for down in [0, 2] {
        let mut owners = Owners::new();
        owners.cut(down);
        let mut rows = Vec::new();
        for second in 0..300 {
            let put = owners.command(&second.to_string(), Some(add("x")), After(SOON));
            owners.send(1, put);
            let key = format!("login {second}");
            for action in [add("x"), Action::Clear(None)] {
                let command = owners.command(&key, Some(action), After(LATE));
                owners.send(1, command);
            }
            owners.cluster.advance(1);
            rows.push(owners.stored_rows()[1]);
        }
        assert!(rows[299] <= rows[100] + 10 && rows[100] < 150, "{rows:?}");
        owners.heal();
        owners.cluster.advance(60);
        assert_eq!(owners.stored_rows(), [0; 3]);
    }
}

#[test]
fn a_lifetime_waits_for_an_owner_that_went_later_however_many_lives_its_key_has() {
    assert_catches(Mutant::KnownWindowSwept, || {
        let mut owners = Owners::new();
        owners.cluster.cut(owners.all[2]);
        owners.live(20);
        owners.write(0, Action::Increment(7), After(SOON));
        owners.cut(1);
        owners.expire(1, AtLeast(LATE));
        owners.cluster.advance(3);
        owners.live(60);
        owners.heal();
        owners.cluster.advance(20);
        owners.count() == 7
    });
}

#[test]
fn a_lifetime_waits_for_an_owner_that_only_another_one_hears() {
    let mut owners = Owners::new();
    owners.cluster.cut_link(owners.all[0], owners.all[2]);
    owners.cluster.advance(30);
    owners.add(0, "x", After(10_000));
    owners.cluster.advance(5);
    owners.cut(2);
    owners.expire(2, AtLeast(LATE));
    owners.cluster.advance(60);
    assert_eq!(owners.elements_after_healing(), ["x"]);
}

#[test]
fn a_cache_does_not_grow_while_an_owner_has_a_full_disk() {
    for (full, room) in [(0, Room::Scarce), (2, Room::Spent)] {
        let mut owners = Owners::new();
        owners.cluster.set_room(owners.all[full], room);
        let mut rows = Vec::new();
        for second in 0..300 {
            let put = owners.command(&second.to_string(), Some(add("x")), After(SOON));
            owners.send(1, put);
            owners.cluster.advance(1);
            rows.push(owners.stored_rows()[1]);
        }
        assert!(rows[299] <= rows[100] + 20 && rows[100] < 150, "{rows:?}");
        owners.cluster.set_room(owners.all[full], Room::Ample);
        owners.cluster.advance(60);
        assert_eq!(owners.stored_rows(), [0; 3]);
    }
}

#[test]
fn a_full_owner_keeps_a_key_whose_extension_it_has_missed() {
    let mut owners = Owners::new();
    owners.add(0, "x", After(SOON));
    owners.cluster.set_room(owners.all[0], Room::Scarce);
    owners.expire(1, AtLeast(LATE));
    owners.cluster.advance(60);
    owners.cluster.set_room(owners.all[0], Room::Ample);
    assert_eq!(owners.elements_after_healing(), ["x"]);
}
