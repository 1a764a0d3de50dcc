//! Shows keys and other names so that different ones look different.

use maud::{Markup, html};

use super::keys::Choice;
use starling::Key;

/// Lists keys, with the link to the next page if there are `more`.
pub(super) fn key_list(bucket: &str, keys: &[Key], more: Option<&Choice>) -> Markup {
    html! {
        @if keys.is_empty() {
            p.muted { "No keys were found" @if more.is_some() { " so far" } "." }
        }
        ul.names { @for key in keys { li { (key_link(bucket, key)) } } }
        (next_page(more))
    }
}

pub(super) fn next_page(more: Option<&Choice>) -> Markup {
    html! { @if let Some(more) = more { a.button href=(more.link()) { "More keys" } } }
}

pub(super) fn key_link(bucket: &str, key: &Key) -> Markup {
    html! { a href=(Choice::of(bucket, Some(key)).link()) { (key_name(key)) } }
}

pub(super) fn key_name(key: &Key) -> Markup {
    html! {
        (name(&key.partition))
        @if !key.sort.is_empty() { span.muted { " › " } (name(&key.sort)) }
    }
}

/// Shows all bytes on one line. A marked sign stands for each character that would be invisible.
pub(super) fn name(bytes: &[u8]) -> Markup {
    let letters = match str::from_utf8(bytes) {
        Ok("") => return html! { mark { "empty" } },
        Ok(text) => Vec::from_iter(text.chars()),
        Err(_) => return html! { mark { (bytes.escape_ascii().to_string().replace(' ', "␣")) } },
    };
    let is_word = |at: Option<usize>| {
        let letter = at.and_then(|at| letters.get(at));
        letter.is_some_and(|&letter| !is_invisible(letter))
    };
    let judged = letters.iter().enumerate().map(|(at, &letter)| {
        let is_between_words = is_word(at.checked_sub(1)) && is_word(Some(at + 1));
        let is_plain = !is_invisible(letter) || (letter == ' ' && is_between_words);
        (is_plain, letter)
    });
    let judged = Vec::from_iter(judged);
    html! {
        bdi {
            @for run in judged.chunk_by(|one, other| one.0 == other.0) {
                @let letters = run.iter().map(|&(_, letter)| letter);
                @if run[0].0 { (String::from_iter(letters)) }
                @else { mark { @for letter in letters { (sign(letter)) } } }
            }
        }
    }
}

fn sign(letter: char) -> String {
    match letter {
        ' ' => "␣".to_owned(),
        _ => letter.escape_default().to_string(),
    }
}

/// Beside white space and controls, these are the characters without a shape that turn up in
/// copied text: soft hyphens, fillers, joiners, marks of direction and tags.
fn is_invisible(letter: char) -> bool {
    letter.is_whitespace()
        || letter.is_control()
        || matches!(
            letter,
            '\u{ad}'
                | '\u{61c}'
                | '\u{180e}'
                | '\u{200b}'..='\u{200f}'
                | '\u{202a}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}'
                | '\u{2800}'
                | '\u{3164}'
                | '\u{feff}'
                | '\u{e0000}'..='\u{e007f}'
        )
}

#[cfg(test)]
mod tests {
    use super::name;

    #[test]
    fn only_a_single_space_between_words_stays_unmarked() {
        for (bytes, shown) in [
            (&b"a <b>"[..], "<bdi>a &lt;b&gt;</bdi>"),
            (b"a  b ", "<bdi>a<mark>␣␣</mark>b<mark>␣</mark></bdi>"),
            (b"a\xc2\xa0b", r"<bdi>a<mark>\u{a0}</mark>b</bdi>"),
            (b"\n\\n", r"<bdi><mark>\n</mark>\n</bdi>"),
            (b"\xff<", r"<mark>\xff&lt;</mark>"),
            (b"", "<mark>empty</mark>"),
        ] {
            assert_eq!(name(bytes).into_string(), shown);
        }
    }
}
