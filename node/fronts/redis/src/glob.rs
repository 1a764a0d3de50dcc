//! The patterns of `KEYS` and `SCAN`: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a literal byte.

/// Backtracks only to the last `*`, so no pattern takes exponential time.
pub(crate) fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let mut state = (pattern, text);
    let mut last_star = None;
    loop {
        state = match state {
            ([b'*', rest @ ..], text) => *last_star.insert((rest, text)),
            (pattern, []) => return pattern.is_empty(),
            (pattern, [byte, text @ ..]) => match (match_one(pattern, *byte), last_star) {
                (Some(rest), _) => (rest, text),
                (None, Some((rest, [_, text @ ..]))) => *last_star.insert((rest, text)),
                (None, _) => return false,
            },
        };
    }
}

/// Returns the rest of the pattern if its beginning matches a byte.
fn match_one(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', b'^', class @ ..] => Some(in_class(class, byte))
            .filter(|found| !found.0)
            .map(|found| found.1),
        [b'[', class @ ..] => Some(in_class(class, byte))
            .filter(|found| found.0)
            .map(|found| found.1),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
    }
}

fn in_class(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut is_found = false;
    loop {
        let (first, last, rest) = match class {
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [b']', rest @ ..] | rest @ [] => return (is_found, rest),
            [first, b'-', last, rest @ ..] => (first.min(last), first.max(last), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        is_found |= (first..=last).contains(&&byte);
        class = rest;
    }
}
