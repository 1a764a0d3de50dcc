//! A saved document reads back equal, or is refused.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Debug;
use std::time::Duration;

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{decode::decode, difference, encode::encode};
use crate::answers::MapState;
use crate::field::{Counter, Max, Set, Whole};

/// Returns the number of edits, or the reason for the refusal.
fn edit<T: Serialize + DeserializeOwned + PartialEq + Debug>(
    map: &mut MapState,
    change: impl FnOnce(&mut T),
) -> Result<usize, String> {
    let mut value: T = decode(map).map_err(|error| format!("{error:?}"))?;
    let before = encode(&value).unwrap();
    change(&mut value);
    let edits =
        difference::edits(map.clone(), &before, &value).map_err(|error| format!("{error:?}"))?;
    map.apply(&edits);
    assert_eq!(decode::<T>(map).unwrap(), value);
    Ok(edits.len())
}

fn store<T: Serialize + DeserializeOwned + PartialEq + Debug>(
    value: T,
) -> Result<MapState, String> {
    let mut map = MapState::default();
    edit(&mut map, |all: &mut BTreeMap<char, T>| {
        drop(all.insert('x', value));
    })?;
    Ok(map)
}

/// Every field is optional, so a random value also has a random shape.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Tree {
    text: String,
    number: Option<f64>,
    count: Option<Counter>,
    plans: Vec<Plan>,
    plan: Option<Plan>,
    tags: Set<(i8, Option<String>)>,
    whole: Option<Whole<Box<Self>>>,
    children: BTreeMap<Plan, Self>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Plan {
    Free,
    Trial(Duration),
    Paid { seats: u128 },
}

fn plan() -> impl Strategy<Value = Plan> {
    prop_oneof![
        Just(Plan::Free),
        any::<Duration>().prop_map(Plan::Trial),
        any::<u128>().prop_map(|seats| Plan::Paid { seats })
    ]
}

fn tree() -> impl Strategy<Value = Tree> {
    let parts = (
        "[3\"{é]{0,2}",
        any::<Option<f64>>(),
        proptest::option::of(-1..2_i64),
        vec(plan(), 0..3),
        btree_set((0..2_i8, proptest::option::of("a?")), 0..3),
    );
    let flat = parts.prop_map(|(text, number, count, mut plans, tags)| Tree {
        text,
        number,
        count: count.map(Counter),
        plan: plans.pop(),
        plans,
        tags: Set(tags),
        ..Tree::default()
    });
    flat.prop_recursive(3, 12, 3, |inner| {
        (
            inner.clone(),
            proptest::option::of(inner.clone()),
            btree_map(plan(), inner, 0..3),
        )
            .prop_map(|(tree, whole, children)| Tree {
                // JSON has no keys like these, so they are refused within a register.
                whole: whole.map(|tree| {
                    Whole(Box::new(Tree {
                        children: BTreeMap::new(),
                        ..tree
                    }))
                }),
                children,
                ..tree
            })
    })
}

proptest! {
    #[test]
    fn random_documents_replace_each_other(trees in vec(tree(), 1..4)) {
        let map = &mut MapState::default();
        for tree in trees {
            edit(map, |old: &mut Tree| *old = tree).unwrap();
            prop_assert_eq!(edit(map, |_: &mut Tree| ()), Ok(0));
        }
    }
}

#[test]
fn the_stored_format_is_text_and_sorted_json() {
    for (map, expected) in [
        (store("36".to_owned()), "36"),
        (store(36), "36"),
        (store(0.1_f32), "0.1"),
        (store(Plan::Free), "Free"),
        (store(Plan::Paid { seats: 2 }), r#"{"Paid":{"seats":2}}"#),
        (store(Duration::from_secs(1)), r#"{"nanos":0,"secs":1}"#),
        (store(1..2), r#"{"end":2,"start":1}"#),
        (store(Whole("a".to_owned())), r#""a""#),
        (store(std::net::Ipv4Addr::LOCALHOST), "127.0.0.1"),
    ] {
        assert_eq!(map.unwrap().register("x").unwrap(), expected);
    }
    store((0..50).collect::<HashSet<u8>>()).unwrap();
}

#[test]
fn values_that_would_mix_or_read_back_differently_are_refused() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Internal {
        One { a: u8 },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type", content = "value")]
    enum Adjacent {
        One(u8),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        rest: BTreeMap<String, u8>,
    }

    for (refused, advice) in [
        (store(Internal::One { a: 1 }), "Whole"),
        (store(Adjacent::One(1)), "Whole"),
        (
            store(Flat {
                rest: [("a".to_owned(), 1)].into(),
            }),
            "Whole",
        ),
        (store(f64::NAN), "null"),
        (store(vec![Some(f64::NAN)]), "NaN"),
        (store(Some(None::<u8>)), "None"),
        (store(Set::<u8>::default()), "vanish"),
    ] {
        let reason = refused.unwrap_err();
        assert!(
            reason.contains(advice) && reason.contains("\"x\""),
            "{reason}"
        );
    }
    store(Whole(Internal::One { a: 1 })).unwrap();
}

#[test]
fn defaults_are_stored_if_they_are_generated_and_never_come_back() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct Account {
        id: u64,
        limit: Option<u8>,
        #[serde(alias = "x")]
        name: String,
        best: Max,
    }
    impl Default for Account {
        fn default() -> Self {
            Self {
                id: fastrand::u64(..),
                limit: Some(3),
                name: String::new(),
                best: Max::default(),
            }
        }
    }

    for map in &mut [MapState::default(), store("Ada".to_owned()).unwrap()] {
        edit(map, |account: &mut Account| account.best.offer(5)).unwrap();
        assert!(map.contains("id") && !map.contains("name"));
        assert!(edit(map, |account: &mut Account| account.limit = None).is_err());
        assert!(
            edit(map, |account: &mut Account| {
                account.best = Max::default();
                account.best.offer(4);
            })
            .is_err()
        );
        assert_eq!(
            edit(map, |account: &mut Account| account.name.push('!')).is_err(),
            map.contains("x")
        );
    }
}

#[test]
fn a_wrong_type_or_kind_is_an_error_but_any_register_is_a_string() {
    let map = store(vec![1]).unwrap();
    assert!(decode::<BTreeMap<char, u8>>(&map).is_err());
    assert!(decode::<BTreeMap<char, Counter>>(&map).is_err());
    assert_eq!(decode::<BTreeMap<char, String>>(&map).unwrap()[&'x'], "[1]");
}
