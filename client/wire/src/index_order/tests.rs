//! Tests of terms and conditions.

use std::ops::Bound::{Excluded, Included};

use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};
use proptest::sample::select;

use super::Condition;
use super::IndexOrder::{Numbers, Text};

/// Texts with bytes that need escaping, around the length at which terms end.
fn text() -> impl Strategy<Value = Vec<u8>> {
    let byte = || select(vec![0, 1, 255]);
    (select(vec![0, 126]), byte(), vec(byte(), 0..5))
        .prop_map(|(length, filler, end)| [vec![filler; length], end].concat())
}

proptest! {
    #[test]
    fn every_matching_text_is_a_candidate(value in text(), from in text(), to in text()) {
        let position = [Text.term(&value).unwrap(), vec![3, 0, 1]].concat();
        prop_assert_eq!(Text.skip_term(&position), Some(&[3, 0, 1][..]));
        let prefix = Condition::Prefix(from.clone().into());
        let range = Condition::Range(Excluded(from.into()), Excluded(to.into()));
        for condition in [prefix, range, Condition::equals(value.clone()), Condition::ANY] {
            let is_candidate = condition.positions(Text).unwrap().contains(&position);
            prop_assert!(is_candidate || !condition.matches(Text, &value));
        }
    }

    #[test]
    fn integers_compare_exactly(bits in any::<i128>(), shift in 1..128_u32, step in 0..3_i128) {
        let text = |step: i128| ((bits >> shift) + step).to_string().into_bytes();
        let [low, high] = [0, step].map(text);
        prop_assert_eq!(Numbers.compare(&low, &high), Some(0.cmp(&step)));
        prop_assert!(Numbers.term(&low) <= Numbers.term(&high));
    }
}

#[test]
fn floats_and_integers_share_one_order() {
    let ascending = [
        "-1e300",
        "-2",
        "-0.5",
        "0",
        "1e-9",
        "9",
        "10",
        "9007199254740992.0",
        "9007199254740993",
    ];
    for pair in ascending.map(str::as_bytes).windows(2) {
        assert!(Numbers.compare(pair[0], pair[1]).unwrap().is_lt());
        assert!(Numbers.term(pair[0]) <= Numbers.term(pair[1]));
    }
    for (one, other) in [("-0.0", "0"), ("1e2", "100"), ("007", "7.0"), (" 5 ", "5")] {
        assert!(Condition::equals(one.into()).matches(Numbers, other.as_bytes()));
        assert_eq!(Numbers.term(one.as_bytes()), Numbers.term(other.as_bytes()));
    }
    for other in ["", "NaN", "inf", "1e999", "old"] {
        let bound = || Included(other.as_bytes().to_vec().into());
        assert_eq!(Condition::Range(bound(), bound()).positions(Numbers), None);
    }
}

#[test]
fn terms_keep_their_stored_form() {
    assert_eq!(Text.term(b"a\0").unwrap(), b"a\0\xff\0\x01");
    assert_eq!(Numbers.term(b"1").unwrap(), [0xbf, 0xf0, 0, 0, 0, 0, 0, 0]);
}
