//! Which end a key gets.

use super::{LATE, Owners, SOON, add};
use wire::Expiry::{self, After, AtLeast};

#[test]
fn a_write_without_an_end_wins_against_a_concurrent_expiry() {
    let mut owners = Owners::new();
    owners.add(0, "x", Expiry::Never);
    owners.cut(2);
    owners.expire(2, After(SOON));
    owners.add(0, "y", Expiry::Never);
    assert_eq!(owners.elements_after_healing(), ["x", "y"]);
}

#[test]
fn a_renewal_gives_an_old_key_the_new_default_unless_it_was_told_to_last() {
    for (before, was_deleted) in [
        (Expiry::Default, false),
        (Expiry::Default, true),
        (Expiry::Never, false),
    ] {
        let mut owners = Owners::new();
        if was_deleted {
            owners.add(0, "x", After(LATE));
            owners.delete(0);
        }
        owners.add(0, "x", before);
        let asked = owners.expire(0, AtLeast(SOON)).unwrap();
        assert_eq!(asked.time_ms(), None, "a client only extends");
        let mut renewal = owners.command("k", Some(add("y")), AtLeast(SOON));
        renewal.targets[0].expiry.as_mut().unwrap().is_asked = false;
        let end = owners.send(0, renewal).unwrap();
        assert_eq!(end.time_ms().is_some(), before == Expiry::Default);
    }
}
