//! Compares sets of dots with plain sets.

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::{Strategy, prop_assert, prop_assert_eq, proptest};

use super::{Archive, DotSet};
use crate::actor::Actor;
use crate::codec::{Decoder, Encoder};
use crate::dot::Dot;

fn dots() -> impl Strategy<Value = BTreeSet<Dot>> {
    vec((0_u64..3, 1_u64..24), 0..40).prop_map(|pairs| {
        pairs
            .into_iter()
            .map(|(node, n)| Dot::new(Actor { node, nonce: 9 }, n))
            .collect()
    })
}

fn set(dots: &BTreeSet<Dot>) -> DotSet {
    let mut set = DotSet::default();
    dots.iter().for_each(|&dot| set.insert(dot));
    set
}

fn plain(set: &DotSet) -> BTreeSet<Dot> {
    set.ranges()
        .flat_map(|(actor, first, last)| (first..=last).map(move |n| Dot::new(actor, n)))
        .collect()
}

/// Returns a set that has some dots and perhaps one of three archives, and the same without it.
fn archived() -> impl Strategy<Value = (DotSet, DotSet)> {
    let bases = [[4, 0, 9], [6, 3, 9], [2, 11, 0]];
    (dots(), 0_usize..4).prop_map(move |(dots, name)| {
        let (mut shared, mut plain) = (set(&dots), set(&dots));
        if let Some(bases) = bases.get(name) {
            let mut old = DotSet::default();
            for (node, &base) in (0..).zip(bases) {
                old.insert_range(Actor { node, nonce: 9 }, 1, base);
            }
            shared.join_archive(&Arc::new(Archive::new(name as u64, &old)));
            plain.join(&old);
        }
        (shared, plain)
    })
}

fn bytes(set: &DotSet) -> Vec<u8> {
    let mut encoder = Encoder::default();
    set.encode(&mut encoder);
    encoder.finish()
}

proptest! {
    #[test]
    fn archives_change_no_result((a, plain_a) in archived(), (b, plain_b) in archived()) {
        let results = |a: &DotSet, b: &DotSet| {
            let mut changed = [(); 4].map(|()| a.clone());
            changed[0].join(b);
            changed[1].remove_bases(b);
            b.iter().for_each(|dot| changed[2].insert(dot));
            if let Some(archive) = b.archive() {
                changed[3].share(archive);
            }
            [changed, [a.bases(), a.difference(b), a.intersection(b), b.clone()]].concat()
        };
        for (shared, plain) in results(&a, &b).iter().zip(results(&plain_a, &plain_b)) {
            prop_assert_eq!(bytes(shared), bytes(&plain));
            prop_assert_eq!((shared, shared.len()), (&plain, plain.len()));
            prop_assert_eq!(shared.is_empty(), plain.is_empty());
            prop_assert_eq!(*shared == a, plain == plain_a);
            prop_assert!(plain_b.iter().all(|dot| shared.contains(dot) == plain.contains(dot)));
        }
        let mut again = a.without_archive();
        a.archive().inspect(|archive| again.join_archive(archive));
        prop_assert_eq!(again, a);
    }

    #[test]
    fn a_set_holds_all_inserted_and_joined_dots(a in dots(), b in dots()) {
        let mut joined = set(&a);
        joined.join(&set(&b));
        let union: BTreeSet<Dot> = a.union(&b).copied().collect();
        prop_assert_eq!(plain(&joined), union.clone());
        prop_assert_eq!(&joined, &set(&union));
        prop_assert_eq!(joined.len(), union.len() as u64);
        for dot in &union {
            prop_assert!(joined.contains(*dot));
        }
    }

    #[test]
    fn difference_and_covers_match_plain_sets(a in dots(), b in dots()) {
        let left = set(&a).difference(&set(&b));
        let expected: BTreeSet<Dot> = a.difference(&b).copied().collect();
        prop_assert_eq!(plain(&left), expected);
        prop_assert_eq!(set(&a).covers(&set(&b)), b.is_subset(&a));
    }

    #[test]
    fn the_beginning_of_a_set_ends_at_the_given_dot(a in dots(), node in 0_u64..3, n in 1_u64..24) {
        let last = Dot::new(Actor { node, nonce: 9 }, n);
        let expected: BTreeSet<Dot> = a.range(..=last).copied().collect();
        prop_assert_eq!(plain(&set(&a).up_to(Some(last))), expected);
        prop_assert!(set(&a).up_to(None).is_empty());
    }

    #[test]
    fn removing_bases_leaves_exactly_the_dots_above_them(a in dots(), b in dots()) {
        let floor = set(&b);
        let mut beyond = set(&a);
        beyond.remove_bases(&floor);
        let expected: BTreeSet<Dot> =
            a.iter().copied().filter(|dot| dot.counter > floor.base(dot.actor)).collect();
        prop_assert_eq!(plain(&beyond), expected);
        prop_assert!(floor.covers(&floor.bases()));
        for actor in floor.actors() {
            let next = Dot::new(actor, floor.base(actor) + 1);
            prop_assert!(!floor.contains(next));
        }
    }

    #[test]
    fn sets_round_trip(a in dots()) {
        let mut encoder = Encoder::default();
        set(&a).encode(&mut encoder);
        let bytes = encoder.finish();
        let mut decoder = Decoder::new(&bytes);
        prop_assert_eq!(DotSet::decode(&mut decoder).unwrap(), set(&a));
        prop_assert_eq!(decoder.finish(), Ok(()));
    }

    #[test]
    fn only_canonical_bytes_decode(bytes in vec(0_u8..4, 0..80)) {
        let mut decoder = Decoder::new(&bytes);
        if let Ok(set) = DotSet::decode(&mut decoder) {
            let mut encoder = Encoder::default();
            set.encode(&mut encoder);
            let read = bytes.len() - decoder.rest().len();
            prop_assert_eq!(encoder.finish(), &bytes[..read]);
        }
    }
}
