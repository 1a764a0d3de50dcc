//! Filters as people write them, such as `district=mitte` or `battery>=31`.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::str::FromStr;

use starling::ValueOrder::{self, Decimals, Text, Times};
use starling::wire::{BadFieldPath, Condition, Filter};

/// One filter, or a JSON array of several.
#[derive(Debug, Clone, Default)]
pub struct Filters(pub Vec<Filter>);

impl FromStr for Filters {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let texts = match text.starts_with('[') {
            true => serde_json::from_str(text)
                .map_err(|error| format!("expected a JSON array of strings: {error}"))?,
            false => vec![text.to_owned()],
        };
        let filters = texts.iter().map(|text| {
            parse(text).map_err(|problem| format!("{text:?} is not a filter: {problem}"))
        });
        filters.collect::<Result<_, _>>().map(Self)
    }
}

fn parse(text: &str) -> Result<Filter, String> {
    let (field, rest) = text.split_at(text.find(['=', '<', '>', '^', '!']).ok_or(FORMS)?);
    let operators = ["!", "^=", "<=", ">=", "==", "=<", "=>", "=", "<", ">"].into_iter();
    let mut found = operators.filter_map(|it| Some((it, rest.strip_prefix(it)?)));
    let (operator, value) = found.next().ok_or(FORMS)?;
    // With spaces around the operator, the filter would silently match nothing.
    if field.ends_with(' ') {
        return Err("leave out the spaces around the operator".to_owned());
    }
    let bound = || Vec::from(value).into();
    let (field, condition) = match (operator, field) {
        ("!", "") if !value.contains(['=', '<', '>']) => (value, None),
        ("=", _) => (field, Some(Condition::equals(value.into()))),
        ("^=", _) => (field, Some(Condition::Prefix(bound()))),
        ("<", _) => (field, Some(Condition::Range(Unbounded, Excluded(bound())))),
        ("<=", _) => (field, Some(Condition::Range(Unbounded, Included(bound())))),
        (">", _) => (field, Some(Condition::Range(Excluded(bound()), Unbounded))),
        (">=", _) => (field, Some(Condition::Range(Included(bound()), Unbounded))),
        _ => return Err(FORMS.to_owned()),
    };
    let order = match operator.starts_with(['<', '>']) {
        true => order_of(value).ok_or(NO_BOUND)?,
        false => Text,
    };
    Ok(Filter {
        field: field
            .parse()
            .map_err(|error: BadFieldPath| error.to_string())?,
        order,
        passes_lacking: condition.is_none(),
        conditions: Vec::from_iter(condition),
    })
}

/// Only a word is compared as text, so that a mistyped number selects no wrong documents.
fn order_of(bound: &str) -> Option<ValueOrder> {
    let mut orders = [Decimals, Times].into_iter();
    let order = orders.find(|order| order.term(bound.as_bytes()).is_some());
    order.or_else(|| bound.starts_with(char::is_alphabetic).then_some(Text))
}

const NO_BOUND: &str = "compare with one number, one time, or a text that begins with a letter";
const FORMS: &str = "write FIELD=VALUE, FIELD^=PREFIX, FIELD<VALUE (also <=, > and >=), or !FIELD \
    for maps without the field";

#[cfg(test)]
mod tests {
    use super::Filters;

    #[test]
    fn a_filter_compares_texts_numbers_or_times() {
        for (text, passing, failing) in [
            ("city=a=b", &["a=b"][..], &["a"][..]),
            ("code=007", &["007"], &["7"]),
            ("name^=Kö", &["Köln"], &["Kassel"]),
            ("battery>=31", &["100"], &["9"]),
            ("battery<1e2", &["99.5"], &["full"]),
            (
                "due<=2027-01-04",
                &["2027-01-04T00:30:00+01:00"],
                &["2027-01-04T00:00:01Z"],
            ),
            ("name>m", &["x", "a"], &["m"]),
            ("!rider", &[], &["ada"]),
        ] {
            let Filters(filters) = text.parse().unwrap();
            assert!(filters[0].accepts(passing), "{text}");
            assert!(!filters[0].accepts(failing), "{text}");
        }
        assert_eq!(r#"["a=1", "!b"]"#.parse::<Filters>().unwrap().0.len(), 2);
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "rider",
            "=x",
            "a!=b",
            "a==b",
            "a = b",
            "!a=b",
            "a^b",
            "a=>3",
            "a<>3",
            "a>=",
            "a>=1,5",
            "a>1 and a<3",
            "[a=1]",
            "!",
        ] {
            assert!(text.parse::<Filters>().is_err(), "{text}");
        }
    }
}
