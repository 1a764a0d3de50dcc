//! Reading ranges of rows page by page, and listing keys.

use bytes::Bytes;

use crate::base::keys::{KeyPrefix, RowKey, data_range};
use crate::base::marks::samples;
use crate::base::messages::{Range, Refusal, Selection};
use crate::base::storage::Table;
use crate::vnode::core::tests::{Owner, batch, command, edit, key, key_of, put, range};
use crate::vnode::core::{Action, Command, Selected, read_rows};
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use crdt::kinds::rules::Update;
use crdt::{Context, Hlc};
use ring::{BucketId, NodeId, QBits, Token};

/// An owner of a set of five elements.
fn five() -> Owner {
    let mut owner = Owner::new(NodeId(1));
    let elements = [b"a", b"b", b"c", b"d", b"e"].map(|e| Bytes::from(&e[..]));
    let add = Action::each(Leaf::Element, elements.to_vec(), &Update::Add);
    owner.write(1, &Context::default(), add).unwrap();
    owner
}

fn page(from: &[u8], to: &[u8], limit: u32, reverse: bool) -> Selection {
    let row = |part: &[u8]| key().row(Leaf::Element, part).as_bytes().to_vec();
    Selection::Range(Range {
        reverse,
        ..range(row(from), row(to), Some(limit))
    })
}

fn parts(selected: &Selected) -> Vec<&[u8]> {
    let rows = selected.rows.iter();
    rows.map(|keyed| keyed.key.part()).collect()
}

fn until(selected: &Selected) -> Option<Vec<u8>> {
    let until = selected.until.as_ref()?;
    Some(RowKey::decode(until).unwrap().part().to_vec())
}

#[test]
fn a_page_that_ends_early_says_up_to_which_key_it_is_complete() {
    let owner = five();
    let selected = owner.select(&page(b"a", b"z", 2, false));
    assert_eq!(parts(&selected), [b"a", b"b"]);
    assert_eq!(until(&selected), Some(b"b".to_vec()));
    let rest = owner.select(&page(b"b\0", b"z", 9, false));
    assert_eq!(parts(&rest), [b"c", b"d", b"e"]);
    assert_eq!(rest.until, None);
}

#[test]
fn a_page_in_reverse_ends_at_its_smallest_key_and_is_sorted_by_key() {
    let owner = five();
    let selected = owner.select(&page(b"a", b"z", 2, true));
    assert_eq!(parts(&selected), [b"d", b"e"]);
    assert_eq!(until(&selected), Some(b"d".to_vec()));
    let rest = owner.select(&page(b"a", b"d", 9, true));
    assert_eq!(parts(&rest), [b"a", b"b", b"c"]);
    assert_eq!(rest.until, None);
}

#[test]
fn a_page_up_to_the_end_of_the_range_is_complete() {
    let owner = five();
    for reverse in [false, true] {
        let all = owner.select(&page(b"a", b"z", 5, reverse));
        assert_eq!((all.rows.len(), all.until), (5, None));
        let none = owner.select(&page(b"x", b"z", 5, reverse));
        assert_eq!((none.rows.len(), none.until), (0, None));
        // A range that ends before it begins.
        let none = owner.select(&page(b"d", b"b", 5, reverse));
        assert_eq!((none.rows.len(), none.until), (0, None));
    }
}

#[test]
fn rows_over_the_message_limit_end_a_page_and_refuse_a_read_without_pages() {
    let mut owner = five();
    owner.limits.message_bytes = 1;
    for reverse in [false, true] {
        let selected = owner.select(&page(b"a", b"z", 5, reverse));
        assert_eq!(selected.rows.len(), 1);
        assert!(selected.until.is_some());
    }
    let from = key().as_bytes().to_vec();
    let to = key().end();
    for whole in [
        Selection::Range(range(from, to, None)),
        Selection::Key(key()),
    ] {
        let read = read_rows(&owner.disk, &whole, owner.vnode.clears(), &owner.limits).unwrap();
        assert_eq!(read.unwrap_err(), Refusal::TooLarge);
    }
}

#[test]
fn all_pages_together_are_the_whole_range() {
    let owner = five();
    for limit in 1..=6 {
        let mut found = Vec::new();
        let mut from = b"a".to_vec();
        loop {
            let selected = owner.select(&page(&from, b"z", limit, false));
            found.extend(parts(&selected).concat());
            let Some(until) = until(&selected) else {
                break;
            };
            from = [&until[..], &[0]].concat();
        }
        assert_eq!(found, b"abcde");
    }
}

fn other_bucket(sort: &[u8]) -> KeyPrefix {
    KeyPrefix::new(3, Token(7), BucketId(8), b"k", sort)
}

fn listing(limit: Option<u32>, from: Option<Vec<u8>>) -> Selection {
    let (start, end) = data_range(crate::vnode::core::tests::ID, QBits::new(0).unwrap());
    Selection::Keys {
        bucket: BucketId(9),
        range: range(from.unwrap_or(start), end, limit),
    }
}

fn keys(selected: &Selected) -> Vec<KeyPrefix> {
    let rows = selected.rows.iter();
    rows.map(|keyed| keyed.key.prefix()).collect()
}

/// A key of five elements, a value, a deleted value, and keys of another bucket.
fn several() -> Owner {
    let mut owner = five();
    let value = |prefix: KeyPrefix| (prefix, vec![edit(&[], put("v"))]);
    let changed = vec![
        value(key_of(b"1")),
        value(key_of(b"2")),
        value(other_bucket(b"1")),
        value(other_bucket(b"9")),
    ];
    owner.run(&batch(2, changed)).unwrap();
    let clear = vec![edit(&[], Action::Clear(Some(Leaf::Value)))];
    owner.run(&batch(3, vec![(key_of(b"1"), clear)])).unwrap();
    owner
}

#[test]
fn a_listing_returns_each_key_of_its_bucket_once_and_no_bodies() {
    let owner = several();
    let selected = owner.select(&listing(None, None));
    assert_eq!(keys(&selected), [key(), key_of(b"2")]);
    assert_eq!(selected.until, None);
    for keyed in &selected.rows {
        let mut versions = keyed.row.versions().values();
        assert!(versions.all(|version| version.body.is_empty()));
    }
}

#[test]
fn a_listing_reads_few_large_values_of_other_buckets_in_each_step() {
    let mut owner = Owner::new(NodeId(1));
    let large = vec![edit(&[], Action::Put(Bytes::from(vec![7; 600 << 10])))];
    let others = (0..6).map(|sort| (other_bucket(&[sort]), large.clone()));
    owner.run(&batch(1, others.collect())).unwrap();
    let mut from = None;
    for sort in [1, 3, 5] {
        let until = owner.select(&listing(None, from)).until.unwrap();
        assert!(until.starts_with(other_bucket(&[sort]).as_bytes()));
        from = Some([&until[..], &[0]].concat());
    }
    assert_eq!(owner.select(&listing(None, from)).until, None);
}

#[test]
fn a_page_passes_over_few_large_rows_that_a_clear_has_removed() {
    let mut owner = Owner::new(NodeId(1));
    owner.limits.message_bytes = 1 << 20;
    let large = Action::Put(Bytes::from(vec![7; 600 << 10]));
    let fields = ["a", "b", "c", "d"].map(|name| edit(&[name], large.clone()));
    owner.run(&command(1, fields.into())).unwrap();
    let clear = edit(&[], Action::Clear(None));
    owner.run(&command(2, vec![clear])).unwrap();
    let all = range(key().as_bytes().to_vec(), key().end(), Some(100));
    assert!(owner.select(&Selection::Range(all)).until.is_some());
}

#[test]
fn a_deleted_counter_is_not_listed_until_it_is_incremented() {
    let mut owner = Owner::new(NodeId(1));
    let none = Context::default();
    owner.write(1, &none, Action::Increment(5)).unwrap();
    // A counter that returned to zero is not deleted.
    owner.write(2, &none, Action::Increment(-5)).unwrap();
    assert_eq!(keys(&owner.select(&listing(None, None))), [key()]);
    owner.write(3, &none, Action::Clear(None)).unwrap();
    assert_eq!(keys(&owner.select(&listing(None, None))), []);
    owner.write(4, &none, Action::Increment(1)).unwrap();
    assert_eq!(keys(&owner.select(&listing(None, None))), [key()]);
}

#[test]
fn a_listing_reads_a_limited_number_of_rows_in_each_step() {
    let owner = several();
    for limit in 1..=9 {
        let mut found = Vec::new();
        let mut from = None;
        for _ in 0..20 {
            let selected = owner.select(&listing(Some(limit), from.take()));
            found.extend(keys(&selected));
            let Some(until) = selected.until else {
                break;
            };
            from = Some([&until[..], &[0]].concat());
        }
        assert!(from.is_none());
        // A key whose rows are read in two steps is in both.
        found.dedup();
        assert_eq!(found, [key(), key_of(b"2")]);
    }
}

#[test]
fn a_key_is_listed_by_the_row_that_expires_last() {
    let mut owner = Owner::new(NodeId(1));
    let add = |element: &'static str| {
        let action = Action::each(Leaf::Element, vec![Bytes::from(element)], &Update::Add);
        vec![edit(&[], action)]
    };
    let ending = Command {
        ttl_ms: Some(1),
        ..command(1, add("a"))
    };
    owner.run(&ending).unwrap();
    owner.run(&command(2, add("b"))).unwrap();
    let now_ms = Hlc::at(9_000).milliseconds();
    let selected = owner.select(&listing(None, None));
    let is_shown = selected.rows.iter().any(|keyed| {
        let mut versions = keyed.row.versions().values();
        versions.any(|version| !version.is_expired(now_ms))
    });
    assert!(is_shown);
}

fn names(range: std::ops::Range<u32>) -> Vec<Bytes> {
    range.map(|n| Bytes::from(format!("name-{n}"))).collect()
}

fn sample(owner: &Owner) -> Selected {
    let (from, to) = key().leaf_range(&Path::root(), Leaf::Element);
    owner.select(&Selection::Sample(range(from, to, Some(samples::COUNTED))))
}

/// An owner of a set of this many elements.
fn owner_of(count: u32) -> Owner {
    let mut owner = Owner::new(NodeId(1));
    for from in (0..count).step_by(1_000) {
        let elements = names(from..(from + 1_000).min(count));
        let add = Action::each(Leaf::Element, elements, &Update::Add);
        let op = from + 1;
        owner.write(op.into(), &Context::default(), add).unwrap();
    }
    owner
}

#[test]
fn a_small_set_is_counted_and_a_large_one_is_estimated_from_a_few_rows() {
    let small = sample(&owner_of(4_000));
    assert_eq!((small.rows.len(), small.sampled), (4_000, None));
    for count in [6_000, 30_000] {
        let large = sample(&owner_of(count));
        assert!(large.rows.len() <= samples::MARKS);
        let bound = large.sampled.unwrap();
        let all_are_below = large.rows.iter().all(|row| samples::hash(&row.key) < bound);
        assert!(all_are_below);
        let estimate = samples::estimate(large.rows.len() as u64, bound);
        // Three standard errors. The elements are always the same, and so is the estimate.
        let off = estimate.abs_diff(count.into()) * 100 / u64::from(count);
        assert!(off < 18, "{estimate} of {count}");
    }
}

#[test]
fn marks_are_removed_with_their_rows() {
    let mut owner = owner_of(6_000);
    assert!(owner.stored(Table::Meta) > 300);
    for from in (0..6_000).step_by(1_000) {
        let remove = Action::each(Leaf::Element, names(from..from + 1_000), &Update::Remove);
        let op = u64::from(from) + 2;
        owner.write(op, &Context::default(), remove).unwrap();
    }
    assert_eq!(owner.stored(Table::Meta), 0);
    assert_eq!(sample(&owner).sampled, None);
}
