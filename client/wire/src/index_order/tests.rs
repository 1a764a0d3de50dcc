//! Tests of terms and conditions.

use std::ops::Bound::{Excluded, Included};

use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};
use proptest::sample::select;

use super::ValueOrder::{Decimals, Numbers, Text, Times};
use super::{Condition, IndexOrder};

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
        prop_assert_eq!(IndexOrder::Text.skip_term(&position), Some(&[3, 0, 1][..]));
        let prefix = Condition::Prefix(from.clone().into());
        let range = Condition::Range(Excluded(from.into()), Excluded(to.into()));
        for condition in [prefix, range, Condition::equals(value.clone()), Condition::ANY] {
            let is_candidate = condition.terms(Text).unwrap().contains(&position);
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
        "0.1",
        "0.1000000000000000000000000001",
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
        assert_eq!(Condition::Range(bound(), bound()).terms(Numbers), None);
    }
}

#[test]
fn only_decimals_may_be_quoted() {
    assert_eq!(Numbers.term(br#""1.50""#), None);
    assert!(Decimals.compare(br#""1.50""#, b"1.5").unwrap().is_eq());
}

#[test]
fn all_forms_of_an_instant_have_one_term() {
    for form in [
        "2027-01-04t09:30:00.250+01:00",
        "2027-01-04T03:00:00.25-0530",
        "2027-01-04T08:30:00.2500000009",
        r#""2027-01-04 09:30:00.25 +01:00:00""#,
        "[2027,4,7,0,0,250000000,-1,-30,0]",
        r#"{"nanos_since_epoch":250000000,"secs_since_epoch":1799051400}"#,
    ] {
        let term = Times.term(form.as_bytes()).expect(form);
        assert_eq!(Some(term), Times.term(b"2027-01-04T08:30:00.25Z"), "{form}");
    }
    let ascending = [
        "-0001-12-31",
        "1969-12-31T23:59:59.9Z",
        "1970-01-01",
        "2016-12-31T23:59:60.5Z",
        "[2017,1]",
        "+10000-01-01",
    ];
    assert!(ascending.is_sorted_by(|one, next| {
        Times
            .compare(one.as_bytes(), next.as_bytes())
            .unwrap()
            .is_lt()
    }));
    for other in [
        "",
        "2027",
        "01-02-03",
        "2027-02-30",
        "2027-01-04T09:30:00+1",
        "[2027]",
    ] {
        assert_eq!(Times.term(other.as_bytes()), None, "{other}");
    }
}

#[test]
fn terms_keep_their_stored_form() {
    assert_eq!(Text.term(b"a\0").unwrap(), b"a\0\xff\0\x01");
    assert_eq!(Numbers.term(b"1").unwrap(), [0xbf, 0xf0, 0, 0, 0, 0, 0, 0]);
    let instant = Times.term(b"1970-01-01T00:00:01.000000002Z").unwrap();
    assert_eq!(instant, [0x80, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 2]);
}
