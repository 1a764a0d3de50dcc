//! `string.find` of Lua 5.1, which counts its steps. Matching backtracks, so it can take
//! exponential time, and nothing could interrupt Lua's own function.

use std::ops::{Range, RangeInclusive};

use mlua::{Lua, LuaString, MultiValue, Value};

use super::budget::Budget;

/// The subject, the pattern, where to start, and whether the pattern is plain text.
type Arguments = (LuaString, LuaString, Option<i64>, bool);
/// Where a match ends in the subject, if there is one.
type Matched = mlua::Result<Option<usize>>;
type Halves<'a> = (&'a [u8], &'a [u8]);

struct Matcher<'a> {
    subject: &'a [u8],
    captures: Vec<Capture>,
    budget: &'a Budget,
    /// The steps not yet charged to the budget.
    steps: usize,
    depth: usize,
}

#[derive(Clone)]
enum Capture {
    Open(usize),
    Text(Range<usize>),
    Position(usize),
}

/// Returns nil, or the two ends of the first match and its captures.
pub(super) fn find(lua: &Lua, budget: &Budget, arguments: Arguments) -> mlua::Result<MultiValue> {
    let (subject, pattern, start, is_plain) = arguments;
    let (subject, pattern) = (subject.as_bytes(), pattern.as_bytes());
    let start = start.unwrap_or(1);
    let distance = usize::try_from(start.unsigned_abs()).unwrap_or(usize::MAX);
    let start = match start {
        ..0 => subject.len().saturating_sub(distance),
        _ => distance.saturating_sub(1).min(subject.len()),
    };
    let mut matcher = Matcher {
        subject: &subject,
        captures: Vec::new(),
        budget,
        steps: pattern.len(),
        depth: 0,
    };
    let found = match is_plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte)) {
        true => matcher.find_text(start, &pattern),
        false => matcher.find_pattern(start, &pattern)?,
    };
    matcher.settle()?;
    let Some(found) = found else {
        return Ok([Value::Nil].into_iter().collect());
    };
    let number = |number: usize| Ok(Value::Number(number as f64));
    let captures = matcher.captures.into_iter().map(|capture| match capture {
        Capture::Open(_) => Err(mlua::Error::runtime("unfinished capture")),
        Capture::Text(range) => lua.create_string(&subject[range]).map(Value::String),
        Capture::Position(at) => number(at + 1),
    });
    let ends = [found.start + 1, found.end].map(number);
    ends.into_iter().chain(captures).collect()
}

impl Matcher<'_> {
    fn find_text(&mut self, start: usize, text: &[u8]) -> Option<Range<usize>> {
        let rest = &self.subject[start..];
        let offset = memchr::memmem::find(rest, text);
        self.steps += offset.unwrap_or(rest.len()) / 8;
        offset.map(|offset| start + offset..start + offset + text.len())
    }

    fn find_pattern(&mut self, start: usize, pattern: &[u8]) -> mlua::Result<Option<Range<usize>>> {
        let (pattern, last) = match pattern {
            [b'^', rest @ ..] => (rest, start),
            _ => (pattern, self.subject.len()),
        };
        for at in start..=last {
            if let Some(end) = self.try_at(at, pattern)? {
                return Ok(Some(at..end));
            }
        }
        Ok(None)
    }

    /// After a failure, the captures are as they were before.
    fn try_at(&mut self, at: usize, pattern: &[u8]) -> Matched {
        if self.depth >= MAX_DEPTH {
            return Err(self.budget.exhaust());
        }
        self.depth += 1;
        let matched = self.advance(at, pattern);
        self.depth -= 1;
        matched
    }

    /// Consumes the items that can match in only one way, and backtracks for the others.
    fn advance(&mut self, mut at: usize, mut pattern: &[u8]) -> Matched {
        loop {
            self.count(1)?;
            let (next, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.subject.len()).then_some(at)),
                [b'(', b')', rest @ ..] => return self.open(Capture::Position(at), at, rest),
                [b'(', rest @ ..] => return self.open(Capture::Open(at), at, rest),
                [b')', rest @ ..] => return self.close(at, rest),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
                [b'%', b'b', ..] => return Err(mlua::Error::runtime("unbalanced pattern")),
                [b'%', b'f', rest @ ..] if rest.starts_with(b"[") => {
                    let (class, rest) = self.split_class(rest)?;
                    let has = |at: usize| contains(class, self.subject.get(at).map_or(0, |it| *it));
                    ((!has(at.wrapping_sub(1)) && has(at)).then_some(at), rest)
                }
                [b'%', b'f', ..] => return Err(mlua::Error::runtime("missing '[' after '%f'")),
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.repeated(at, *digit)?, rest),
                _ => match self.split_class(pattern)? {
                    (class, [b'-', rest @ ..]) => return self.shortest(at, class, rest),
                    (class, [b'?', rest @ ..]) => return self.longest(at, class, 0..=1, rest),
                    (class, [b'*', rest @ ..]) => return self.longest(at, class, 0..=ANY, rest),
                    (class, [b'+', rest @ ..]) => return self.longest(at, class, 1..=ANY, rest),
                    (class, rest) => (self.has(at, class)?.then_some(at + 1), rest),
                },
            };
            let Some(next) = next else { return Ok(None) };
            (at, pattern) = (next, rest);
        }
    }

    fn longest(
        &mut self,
        at: usize,
        class: &[u8],
        times: RangeInclusive<usize>,
        rest: &[u8],
    ) -> Matched {
        let mut length = 0;
        while length < *times.end() && self.has(at + length, class)? {
            length += 1;
        }
        for length in (*times.start()..=length).rev() {
            if let Some(end) = self.try_at(at + length, rest)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn shortest(&mut self, mut at: usize, class: &[u8], rest: &[u8]) -> Matched {
        loop {
            let matched = self.try_at(at, rest)?;
            if matched.is_some() || !self.has(at, class)? {
                return Ok(matched);
            }
            at += 1;
        }
    }

    fn open(&mut self, capture: Capture, at: usize, rest: &[u8]) -> Matched {
        if self.captures.len() >= MAX_CAPTURES {
            return Err(mlua::Error::runtime("too many captures"));
        }
        self.captures.push(capture);
        let matched = self.try_at(at, rest)?;
        if matched.is_none() {
            self.captures.pop();
        }
        Ok(matched)
    }

    fn close(&mut self, at: usize, rest: &[u8]) -> Matched {
        let mut captures = self.captures.iter().enumerate().rev();
        let last_open = captures.find_map(|(index, capture)| match capture {
            Capture::Open(start) => Some((index, *start)),
            _ => None,
        });
        let (index, start) =
            last_open.ok_or_else(|| mlua::Error::runtime("invalid pattern capture"))?;
        self.captures[index] = Capture::Text(start..at);
        let matched = self.try_at(at, rest)?;
        if matched.is_none() {
            self.captures[index] = Capture::Open(start);
        }
        Ok(matched)
    }

    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Matched {
        let subject = self.subject;
        if subject.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut depth = 1;
        for (index, &byte) in subject.iter().enumerate().skip(at + 1) {
            self.count(1)?;
            depth += if byte == close {
                -1
            } else {
                i32::from(byte == open)
            };
            if depth == 0 {
                return Ok(Some(index + 1));
            }
        }
        Ok(None)
    }

    /// Matches the text of an earlier capture.
    fn repeated(&mut self, at: usize, digit: u8) -> Matched {
        let subject = self.subject;
        match self
            .captures
            .get(usize::from(digit.wrapping_sub(b'1')))
            .cloned()
        {
            Some(Capture::Text(range)) => {
                self.count(range.len() / 8)?;
                let end = at + range.len();
                Ok(subject[at..].starts_with(&subject[range]).then_some(end))
            }
            Some(Capture::Position(_)) => Ok(None),
            _ => Err(mlua::Error::runtime("invalid capture index")),
        }
    }

    /// Splits off the pattern's first single-byte class: `a`, `.`, `%d` or `[^a-z]`.
    fn split_class<'p>(&mut self, pattern: &'p [u8]) -> mlua::Result<Halves<'p>> {
        let width = |at: usize| if pattern.get(at) == Some(&b'%') { 2 } else { 1 };
        let mut length = width(0);
        if pattern[0] == b'[' {
            length += usize::from(pattern.get(1) == Some(&b'^'));
            // A `]` at the beginning stands for itself.
            length += width(length);
            while pattern.get(length).is_some_and(|&byte| byte != b']') {
                length += width(length);
            }
            length += 1;
        }
        self.count(length / 4)?;
        let halves = pattern.split_at_checked(length);
        halves.ok_or_else(|| mlua::Error::runtime("malformed pattern"))
    }

    fn has(&mut self, at: usize, class: &[u8]) -> mlua::Result<bool> {
        self.count(1 + class.len() / 4)?;
        Ok(self.subject.get(at).is_some_and(|&it| contains(class, it)))
    }

    fn count(&mut self, steps: usize) -> mlua::Result<()> {
        self.steps += steps;
        if self.steps < CHARGE_EVERY {
            Ok(())
        } else {
            self.settle()
        }
    }

    /// Charges the pending steps at a discount: a matching step is cheaper than a hooked Lua
    /// instruction.
    fn settle(&mut self) -> mlua::Result<()> {
        self.budget
            .charge(std::mem::take(&mut self.steps) as f64 / 4.0)
    }
}

fn contains(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => is_of_kind(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !is_in_set(set, byte),
        [b'[', set @ .., b']'] => is_in_set(set, byte),
        _ => class == [byte],
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (is_found, rest) = match set {
            [] => return false,
            [b'%', letter, rest @ ..] => (is_of_kind(*letter, byte), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [literal, rest @ ..] => (*literal == byte, rest),
        };
        if is_found {
            return true;
        }
        set = rest;
    }
}

/// A capital letter stands for the complement.
fn is_of_kind(letter: u8, byte: u8) -> bool {
    let is_so = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_so != letter.is_ascii_uppercase()
}

const ANY: usize = usize::MAX;
const MAX_CAPTURES: usize = 32;
/// Each capture and each repetition in a pattern takes some of the stack.
const MAX_DEPTH: usize = 300;
const CHARGE_EVERY: usize = 10_000;
