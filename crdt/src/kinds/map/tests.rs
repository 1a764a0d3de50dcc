//! Suffixes round-trip, and keep the order and the ranges of fields.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};
use proptest::sample::select;

use super::{MAX_DEPTH, MAX_NAME, Path, PathError, decode_suffix, encode_suffix};
use super::{fields_from, leaf_range, name_of_step, range, step_ends};
use crate::kinds::Leaf;

/// Generates bytes close to the special ones, so that escapes, ends and separators meet.
fn bytes(from: usize) -> impl Strategy<Value = Vec<u8>> {
    vec(
        select(vec![0_u8, 1, 2, 0x20, 0x21, b'a', 0xfe, 0xff]),
        from..5,
    )
}

fn paths() -> impl Strategy<Value = Path> {
    vec(bytes(1).prop_map(Bytes::from), 0..4).prop_map(|names| Path::new(names).unwrap())
}

fn leaves() -> impl Strategy<Value = Leaf> {
    select(Leaf::ALL.to_vec())
}

fn lies_in(suffix: &[u8], range: &(Vec<u8>, Vec<u8>)) -> bool {
    suffix >= &range.0[..] && suffix < &range.1[..]
}

proptest! {
    #[test]
    fn steps_hold_the_names(path in paths(), leaf in leaves(), part in bytes(0)) {
        let suffix = encode_suffix(&path, leaf, &part);
        let mut begin = 0;
        let steps = step_ends(&suffix).map(|end| std::mem::replace(&mut begin, end)..end);
        let names = Vec::from_iter(steps.map(|step| name_of_step(&suffix[step])));
        prop_assert_eq!(names, path.names());
    }

    #[test]
    fn encoding_round_trips(path in paths(), leaf in leaves(), part in bytes(0)) {
        let suffix = encode_suffix(&path, leaf, &part);
        prop_assert_eq!(decode_suffix(&suffix), Ok((path, leaf, &part[..])));
    }

    #[test]
    fn any_bytes_give_a_canonical_suffix_or_an_error(
        bytes in vec(any::<u8>(), 0..40), near in bytes(0),
    ) {
        for bytes in [bytes, near] {
            if let Ok((path, leaf, part)) = decode_suffix(&bytes) {
                prop_assert_eq!(encode_suffix(&path, leaf, part), bytes);
            }
        }
    }

    #[test]
    fn a_range_contains_exactly_the_field_and_the_fields_below(
        path in paths(), other in paths(), leaf in leaves(), part in bytes(0),
    ) {
        let suffix = encode_suffix(&other, leaf, &part);
        let below = other.names().starts_with(path.names());
        prop_assert_eq!(lies_in(&suffix, &range(&path)), below);
        for asked in Leaf::ALL {
            let own = lies_in(&suffix, &leaf_range(&path, asked));
            prop_assert_eq!(own, other == path && asked == leaf);
        }
    }

    #[test]
    fn fields_from_returns_the_start_of_fields_with_that_name_or_a_later_one(
        path in paths(), name in bytes(1), other in bytes(0), leaf in leaves(), deep in paths(),
    ) {
        let mut names = path.names().to_vec();
        names.push(name.clone().into());
        names.extend(deep.names().iter().take(2).cloned());
        let suffix = encode_suffix(&Path::new(names).unwrap(), leaf, b"x");
        let from = fields_from(&path, &other);
        prop_assert_eq!(suffix >= from, name >= other);
        prop_assert!(encode_suffix(&path, leaf, b"x") < fields_from(&path, b""));
    }

    #[test]
    fn suffixes_sort_like_paths(
        a in paths(), b in paths(), leaf in leaves(), part in bytes(0),
    ) {
        let suffix = |path| encode_suffix(path, leaf, &part);
        prop_assert_eq!(suffix(&a).cmp(&suffix(&b)), a.cmp(&b));
        prop_assert!(a != b || suffix(&a) == suffix(&b));
    }
}

#[test]
fn the_empty_path_adds_nothing_to_the_suffix() {
    let suffix = encode_suffix(&Path::root(), Leaf::Element, b"e");
    assert_eq!(suffix, [&[2][..], b"e"].concat());
}

#[test]
fn limits_are_checked_when_encoding_and_decoding() {
    let deep = |depth| Path::new(vec!["a".into(); depth]);
    let named = |length| Path::new(vec![vec![7; length].into()]);
    let depth = MAX_DEPTH + 1;
    assert_eq!(deep(depth), Err(PathError::TooDeep { depth }));
    for length in [0, MAX_NAME + 1] {
        assert_eq!(named(length), Err(PathError::Name { length }));
    }
    for path in [deep(MAX_DEPTH).unwrap(), named(MAX_NAME).unwrap()] {
        let suffix = encode_suffix(&path, Leaf::Max, b"");
        assert!(decode_suffix(&suffix).is_ok());
    }
    let too_deep = [&b"\x20a\0\x01".repeat(depth)[..], &[0]].concat();
    let too_long = [&b"\x20"[..], &[7; MAX_NAME + 1], b"\0\x01\0"].concat();
    for bytes in [
        &too_deep[..],
        &too_long,
        b"\x20\0\x01\0",
        b"\x20a\0\x02\0",
        b"",
    ] {
        assert!(decode_suffix(bytes).is_err());
    }
}
