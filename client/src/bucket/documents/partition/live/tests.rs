//! The differences between pages, and the expiry of their documents.

use std::time::Duration;

use serde_bytes::ByteBuf;

use super::page::{Page, Step};
use ring::NodeId;
use wire::{Key, ReadResponse, State};

/// A sort key, its content, and the milliseconds that it has left.
type Scanned = (&'static str, i64, Option<u64>);

/// Returns the next page of three keys, from a scan that ran between two milliseconds.
fn scan(before: &Page, keys: &[Scanned], [began, ended]: [u64; 2]) -> Page {
    let scanned = keys.iter().map(|&(sort, content, ttl_ms)| {
        let response = ReadResponse {
            state: State::Number(Some(content)),
            context: ByteBuf::from(began.to_be_bytes()),
            answered: 2,
            next: None,
            ttl_ms,
        };
        (Key::new("room", sort), Ok((NodeId(1), response)))
    });
    let during = Duration::from_millis(began)..=Duration::from_millis(ended);
    before.followed_by(scanned.collect(), 3, &during)
}

fn steps(from: &Page, to: &Page) -> String {
    let texts = from.steps_to(to).into_iter().map(|step| {
        let (sign, key) = match step {
            Step::Inserted(item) => ('+', &item.key),
            Step::Changed(item) => ('~', &item.key),
            Step::Removed(key) => ('-', key),
            Step::PushedOut(key) => ('<', key),
        };
        format!("{sign}{}", key.sort_text().unwrap())
    });
    Vec::from_iter(texts).join(" ")
}

#[test]
fn a_removal_differs_from_a_document_that_newer_ones_push_out() {
    let empty = Page::default();
    let first = scan(
        &empty,
        &[("d", 0, None), ("c", 0, None), ("b", 0, None)],
        [0, 1],
    );
    assert_eq!(steps(&empty, &first), "+d +c +b");
    let newer = scan(
        &first,
        &[("f", 0, None), ("e", 0, None), ("c", 1, None)],
        [2, 3],
    );
    assert_eq!(steps(&first, &newer), "-d <b +f +e ~c");
    let short = scan(&first, &[("d", 0, None), ("c", 0, None)], [2, 3]);
    assert_eq!(steps(&first, &short), "-b");
    assert!(short.covers(&Key::new("room", "a")) && !first.covers(&Key::new("room", "a")));
}

#[test]
fn a_slow_scan_does_not_bring_an_expired_document_back_but_an_extension_does() {
    let at = Duration::from_millis;
    let first = scan(&Page::default(), &[("a", 0, Some(1_000))], [0, 2]);
    assert_eq!(steps(&first, &first.clone().unexpired(at(1_001))), "");
    let vanished = first.clone().unexpired(at(1_002));
    assert_eq!(steps(&first, &vanished), "-a");

    let slow = scan(&first, &[("a", 0, Some(30))], [990, 1_200]);
    assert_eq!(steps(&vanished, &slow.unexpired(at(1_200))), "");
    let extended = scan(&first, &[("a", 0, Some(500))], [990, 1_200]);
    assert_eq!(steps(&vanished, &extended.unexpired(at(1_200))), "+a");
    let shortened = scan(&first, &[("a", 0, Some(100))], [500, 502]);
    assert_eq!(shortened.next_expiry(), Some(at(602)));
}
