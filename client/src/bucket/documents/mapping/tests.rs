//! A saved document reads back equal, or is refused.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Debug;
use std::net::Ipv6Addr;
use std::time::Duration;

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Difference, Rules, decode, encode, problems, read, reader, replacement};
use crate::answers::MapState;
use crate::field::{Counter, DisableFlag, Flag, List, Max, Set, Whole};
use wire::Mutation;

fn edit<T: Serialize + DeserializeOwned + PartialEq + Debug>(
    map: &mut MapState,
    change: impl FnOnce(&mut T),
) -> Result<usize, String> {
    edit_by(Rules::Edit, map, change)
}

/// Returns the number of edits, or the reason for the refusal.
fn edit_by<T: Serialize + DeserializeOwned + PartialEq + Debug>(
    rules: Rules,
    map: &mut MapState,
    change: impl FnOnce(&mut T),
) -> Result<usize, String> {
    let (mut value, before) =
        read::<T>(map).map_err(|error| error.into_error_about("it", "saved").to_string())?;

    change(&mut value);
    let edits = encode(&value)
        .and_then(|after| {
            Difference {
                stored: map.clone().into(),
                before: before.into(),
                after,
                read: reader::<T>(),
            }
            .edits(rules)
        })
        .map_err(|error| error.into_error_about("it", "saved").to_string())?;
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
    flags: Flags,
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

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Flags {
    seen: Flag,
    allowed: DisableFlag,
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
        flags: Flags {
            seen: Flag(count == Some(0)),
            allowed: DisableFlag(number.is_some()),
        },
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
        for rules in [Rules::Edit, Rules::FewerDefaults] {
            let map = &mut MapState::default();
            for tree in &trees {
                edit_by(rules, map, |old: &mut Tree| old.clone_from(tree)).unwrap();
                prop_assert_eq!(edit_by(rules, map, |_: &mut Tree| ()), Ok(0));
            }
        }
        let mut map = MapState::default();
        for tree in trees {
            map.apply(&replacement(&map, &encode(&tree).unwrap(), reader::<Tree>()).unwrap());
            prop_assert_eq!(decode::<Tree>(&map).unwrap(), tree);
        }
    }

    #[test]
    fn a_list_takes_any_change(old in vec(0..4_u8, 1..9), new in vec(0..4_u8, 1..9)) {
        let map = &mut MapState::default();
        let change = |map: &mut MapState, items: &[u8]| {
            edit(map, |all: &mut BTreeMap<char, List<u8>>| {
                all.insert('x', items.to_vec().into());
            })
        };
        // Only single pushes get distinct positions in a local copy.
        for length in 1..=old.len() {
            change(map, &old[..length]).unwrap();
        }
        change(map, &new).unwrap();
    }
}

#[test]
fn an_older_release_keeps_the_unknown_members_of_a_register() {
    type Of<T> = BTreeMap<char, Whole<T>>;
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct Old {
        balance: u8,
        mail: u8,
    }
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct New {
        balance: u8,
        is_blocked: bool,
        #[serde(alias = "mail")]
        email: u8,
    }
    let new = |balance, email| New {
        balance,
        is_blocked: true,
        email,
    };
    let map = &mut store(Whole(new(1, 2))).unwrap();
    let old =
        |balance, mail| move |all: &mut Of<Old>| _ = all.insert('x', Old { balance, mail }.into());
    edit(map, old(5, 0)).unwrap();
    assert_eq!(
        map.register("x").unwrap(),
        r#"{"balance":5,"email":2,"is_blocked":true}"#
    );
    edit(map, old(5, 7)).unwrap();
    assert_eq!(*decode::<Of<New>>(map).unwrap()[&'x'], new(5, 2));
    edit(map, |all: &mut Of<New>| {
        _ = all.insert('x', new(6, 2).into());
    })
    .unwrap();
    assert_eq!(
        map.register("x").unwrap(),
        r#"{"balance":6,"email":2,"is_blocked":true}"#
    );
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
        assert!(reason.contains(advice) && reason.contains("`x"), "{reason}");
    }
    store(Whole(Internal::One { a: 1 })).unwrap();
}

#[test]
fn an_entry_disappears_with_its_last_element() {
    fn check<T: Serialize + DeserializeOwned + PartialEq + Debug + Default>(full: T) -> Mutation {
        let mut map = store(full).unwrap();
        let before = read::<BTreeMap<char, T>>(&map).unwrap().1;
        let difference = Difference {
            stored: map.clone().into(),
            before: before.into(),
            after: encode(&BTreeMap::from([('x', T::default())])).unwrap(),
            read: reader::<BTreeMap<char, T>>(),
        };
        let edits = difference.edits(Rules::Edit).unwrap();
        assert_eq!(edits, difference.edits(Rules::FewerDefaults).unwrap());
        map.apply(&edits);
        assert!(map.is_empty() && edits.len() == 1, "{edits:?}");
        edits[0].mutation.clone()
    }

    let users = || Set([1_u8].into());
    assert!(matches!(check(users()), Mutation::Remove(_)));
    assert!(matches!(check(List(vec![1_u8])), Mutation::Remove(_)));
    assert_eq!(check(Flag(true)), Mutation::Switch(false));
    assert_eq!(check(BTreeMap::from([('y', users())])), Mutation::Delete);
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
        assert!(map.is_default("id") && map.contains("name") != map.contains("x"));
        assert!(edit(map, |account: &mut Account| account.limit = None).is_err());
        assert!(
            edit(map, |account: &mut Account| {
                account.best = Max::default();
                account.best.offer(4);
            })
            .is_err()
        );
        edit(map, |account: &mut Account| account.name.push('!')).unwrap();
    }
}

#[test]
fn a_wrong_type_or_kind_is_an_error_but_any_register_is_a_string() {
    let map = store(vec![1]).unwrap();
    assert!(decode::<BTreeMap<char, u8>>(&map).is_err());
    assert!(decode::<BTreeMap<char, Counter>>(&map).is_err());
    assert_eq!(decode::<BTreeMap<char, String>>(&map).unwrap()[&'x'], "[1]");
}

#[test]
fn a_default_that_cannot_be_stored_fails_no_save() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct Odd {
        limit: f64,
        any: serde_json::Value,
        plain: bool,
    }
    impl Default for Odd {
        fn default() -> Self {
            Self {
                limit: f64::INFINITY,
                any: serde_json::Value::Null,
                plain: false,
            }
        }
    }

    let map = store(Odd::default()).unwrap();
    assert!(map.map("x").unwrap().names().eq(["plain"]));
}

#[test]
fn renamed_fields_of_all_kinds_keep_the_writes_of_both_releases() {
    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct Old {
        a: Counter,
        b: Set<u8>,
        z: Option<String>,
        inner: BTreeMap<u8, Self>,
    }
    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct New {
        #[serde(alias = "a")]
        count: Counter,
        #[serde(alias = "b", alias = "y")]
        tags: Set<u8>,
        #[serde(alias = "z")]
        note: Option<String>,
        #[serde(alias = "inner")]
        children: BTreeMap<u8, Self>,
    }

    let map = &mut MapState::default();
    edit(map, |new: &mut New| {
        let child = new.children.entry(1).or_default();
        child.count += 2;
        child.tags.insert(1);
        child.note = Some("new".into());
    })
    .unwrap();
    edit(map, |old: &mut Old| {
        let child = old.inner.entry(1).or_default();
        child.a += 3;
        child.b.insert(2);
        child.z = Some("old".into());
    })
    .unwrap();
    edit(map, |new: &mut New| {
        let child = new.children.get_mut(&1).unwrap();
        assert_eq!(
            (child.count.0, child.tags.len(), child.note.take()),
            (5, 2, Some("new".into()))
        );
        child.tags.clear();
        child.count += 1;
    })
    .unwrap();
    edit(map, |new: &mut New| new.children.clear()).unwrap();
    assert!(map.is_empty());
}

#[test]
fn other_spellings_merge_and_take_edits_at_every_depth() {
    type Stored = BTreeMap<String, BTreeMap<String, Counter>>;
    type Shown = BTreeMap<Ipv6Addr, BTreeMap<(u8, u8), Counter>>;

    let map = &mut MapState::default();
    edit(map, |all: &mut Stored| {
        for (outer, inner) in [("0::A", "[1, 2]"), ("::A", "[1 ,2]"), ("::A", "[3, 4]")] {
            let entry = all.entry(outer.into()).or_default();
            entry.insert(inner.into(), Counter(2));
        }
    })
    .unwrap();
    let address: Ipv6Addr = "::a".parse().unwrap();
    edit(map, |all: &mut Shown| {
        let entry = all.get_mut(&address).unwrap();
        assert_eq!(entry.remove(&(3, 4)), Some(Counter(2)));
        *entry.get_mut(&(1, 2)).unwrap() += 1;
    })
    .unwrap();
    assert!(map.names().eq(["0::A", "::A"]));
    assert_eq!(decode::<Shown>(map).unwrap()[&address][&(1, 2)], 5);
    edit(map, Shown::clear).unwrap();
    assert!(map.is_empty());
}

#[test]
fn a_removal_takes_more_spellings_than_fit_into_one_edit() {
    let map = &mut MapState::default();
    edit(map, |all: &mut BTreeMap<char, Set<String>>| {
        let spellings = (0..600).flat_map(|number| [format!(" {number}"), format!("{number} ")]);
        all.insert('x', spellings.collect());
    })
    .unwrap();
    let keep_one = |all: &mut BTreeMap<char, Set<u16>>| {
        all.get_mut(&'x').unwrap().retain(|&number| number == 7);
    };
    assert_eq!(edit(map, keep_one), Ok(2));
    assert_eq!(map.set("x"), [" 7", "7 "]);
}

#[test]
fn an_unknown_field_is_no_spelling_of_a_known_one() {
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct One {
        count: Counter,
    }

    let map = &mut store(Counter(3)).unwrap();
    edit(map, |one: &mut One| one.count += 1).unwrap();
    assert_eq!((map.counter("x"), map.counter("count")), (3, 1));
}

#[test]
fn a_struct_with_a_flattened_map_leaves_the_fields_of_other_releases_alone() {
    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct Flat {
        name: String,
        #[serde(flatten)]
        rest: BTreeMap<String, String>,
    }

    let map = &mut store(Counter(3)).unwrap();
    edit(map, |flat: &mut Flat| flat.name.push('a')).unwrap();
    assert_eq!(map.counter("x"), 3);
    assert!(problems::<Flat>()[0].advice.contains("flatten"));
}

#[test]
fn the_edits_of_a_form_depend_on_the_order_of_a_vec_but_not_of_a_hash_set() {
    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct Form {
        set: Option<Vec<HashSet<u8>>>,
        order: Vec<u8>,
        notes: List<u8>,
    }

    let form = |size, order: [u8; 2], notes: &[u8]| {
        encode(&Form {
            set: Some(vec![(0..size).collect()]),
            order: order.into(),
            notes: notes.to_vec().into(),
        })
        .unwrap()
    };
    let edits = |submitted| {
        Difference::of_form(form(30, [1, 2], &[1]), submitted, reader::<Form>())?.edits(Rules::Form)
    };
    assert_eq!(edits(form(30, [1, 2], &[1])).unwrap(), []);
    assert_eq!(edits(form(31, [2, 1], &[1, 2])).unwrap().len(), 3);
    assert_eq!(
        edits(form(31, [1, 2], &[1])).unwrap(),
        edits(form(31, [1, 2], &[1])).unwrap()
    );
    assert!(edits(form(30, [1, 2], &[2, 1])).is_err());
}

#[test]
fn the_check_finds_problems_that_no_default_value_shows() {
    #[derive(Serialize, Deserialize)]
    enum State {
        Open,
        Closed {
            address: std::net::IpAddr,
            reopened: Counter,
        },
    }
    #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct Range {
        hits: Counter,
    }
    #[derive(Serialize, Deserialize)]
    struct Line {
        price: u32,
    }
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Bad {
        any: Option<serde_json::Value>,
        lines: BTreeMap<std::net::IpAddr, Line>,
        pairs: Vec<(String, Counter)>,
        range: Range,
        state: Option<State>,
        accepted: Vec<Whole<Counter>>,
        fine: Tree,
    }

    let paths = Vec::from_iter(problems::<Bad>().into_iter().map(|problem| problem.path));
    assert_eq!(paths, ["any", "lines.*.price", "pairs", "range", "state"]);
    assert_eq!(problems::<Tree>(), []);
    assert_eq!(problems::<u8>().len(), 1);
}
