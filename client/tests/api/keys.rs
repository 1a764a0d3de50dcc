//! Tests of keys as text.

use starling::Key;

#[test]
fn a_key_shows_printable_text_as_it_is() {
    for text in [
        "o'brien@example.org",
        "zoë",
        "zoe\u{308}",
        r#"a\b "c""#,
        "東京 🐦",
    ] {
        assert_eq!(Key::from(text).to_string(), text);
        assert_eq!(Key::new("a", text).to_string(), format!("a/{text}"));
    }
}

#[test]
fn a_key_shows_nothing_that_controls_a_terminal_or_a_log() {
    let key = Key::new("é\n\x1b\u{9b}\u{202e}\u{2028}", b"\xc3\xa9\xff\x7f");
    assert_eq!(
        key.to_string(),
        r"é\n\x1b\xc2\x9b\xe2\x80\xae\xe2\x80\xa8/é\xff\x7f"
    );
}

#[test]
fn the_text_of_a_key_is_exact_or_absent() {
    let key = Key::new("a/b\n", "zoë\x1b");
    assert_eq!(key.partition_text(), Some("a/b\n"));
    assert_eq!(key.sort_text(), Some("zoë\x1b"));
    assert_eq!(Key::from("ada").sort_text(), Some(""));
    let binary = Key::new(b"\xff", b"\xc3");
    assert_eq!((binary.partition_text(), binary.sort_text()), (None, None));
}
