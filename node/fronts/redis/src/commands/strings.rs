//! The commands on strings and numbers. Each function takes the arguments after the key.

use std::mem::discriminant;

use bytes::Bytes;

use super::expiry::TimeUnit;
use super::{Access, Outcome, Reads, Writes, indexes, refused, upper_case};
use crate::entry::{Entry, integer};
use crate::resp::Reply;
use starling::wire::MAX_VALUE;

/// The options of `SET` and `GETEX`.
#[derive(Default)]
struct Options<'a> {
    condition: Option<Condition<'a>>,
    returns_old: bool,
    ttl: Option<Ttl<'a>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition<'a> {
    Missing,
    Present,
    Equal(&'a Bytes),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ttl<'a> {
    Keep,
    Persist,
    Given(TimeUnit, &'a Bytes),
}

pub(super) fn get(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(entry.string()?.into())
}

/// For `MGET`, a key of another type is missing.
pub(super) fn get_or_nil(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    get(entry, words).or(Ok(Reply::Nil))
}

pub(super) fn strlen(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(Reply::count(entry.string()?.unwrap_or_default().len()))
}

pub(super) fn getrange(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let (first, last) = (integer(&words[0])?, integer(&words[1])?);
    let string = entry.string()?.unwrap_or_default();
    // Unlike in a list, an end before the beginning stands for the first byte.
    let earliest = -i64::try_from(string.len().max(1)).unwrap_or(i64::MAX);
    let last = if first < 0 && first > last {
        last
    } else {
        last.max(earliest)
    };
    Ok(Reply::Bulk(string.slice(indexes(
        first,
        last,
        string.len(),
    ))))
}

pub(super) fn append(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let string = [&entry.string()?.unwrap_or_default()[..], &words[0]].concat();
    let length = string.len();
    if length > MAX_VALUE {
        return Err(Reply::limit(
            "a string has at most 1 MiB; nothing was written",
        ));
    }
    entry.assign(string.into());
    Ok(Reply::count(length))
}

pub(super) fn set(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let options = Options::parse(&words[1..])?;
    if options.ttl == Some(Ttl::Persist) {
        return Err(Reply::syntax_error());
    }
    let ttl_ms = options.ttl_ms(entry, "set")?;
    let old = options.returns_old.then(|| entry.string()).transpose()?;
    let holds = match options.condition {
        None => true,
        Some(Condition::Missing) => !entry.exists(),
        Some(Condition::Present) => entry.exists(),
        Some(Condition::Equal(expected)) => entry.string()?.as_ref() == Some(expected),
    };
    if holds {
        entry.assign(words[0].clone());
        match options.ttl {
            None => entry.reset_ttl(),
            Some(Ttl::Keep) => {}
            Some(_) => entry.set_ttl_ms(ttl_ms),
        }
    }
    Ok(old.map_or(if holds { Reply::OK } else { Reply::Nil }, Reply::from))
}

/// Returns how a `SET` with these options reads and writes its key.
pub(super) fn access_of_set(options: &[Bytes]) -> Access {
    let options = Options::parse(options).unwrap_or_default();
    if options.condition.is_some() || options.returns_old {
        (Reads::Everything, Writes::Conditional)
    } else if options.ttl == Some(Ttl::Keep) {
        (Reads::Everything, Writes::Change)
    } else {
        (Reads::Nothing, Writes::Overwrite)
    }
}

/// Returns whether these `SET` arguments write only a key that exists.
pub(super) fn needs_old_value(words: &[Bytes]) -> bool {
    let options = Options::parse(words.get(1..).unwrap_or_default()).unwrap_or_default();
    matches!(
        options.condition,
        Some(Condition::Present | Condition::Equal(_))
    )
}

/// Returns whether these `SET` arguments store an expiring random token only if the key is missing.
pub(super) fn sets_token(words: &[Bytes]) -> bool {
    let [value, options @ ..] = words else {
        return false;
    };
    let options = Options::parse(options).unwrap_or_default();
    let is_in_token = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-/:=_".contains(byte);
    options.condition == Some(Condition::Missing)
        && matches!(options.ttl, Some(Ttl::Given(..)))
        && (16..=128).contains(&value.len())
        && value.iter().all(is_in_token)
}

pub(super) fn setnx(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let is_missing = !entry.exists();
    if is_missing {
        set(entry, words)?;
    }
    Ok(is_missing.into())
}

pub(super) fn msetnx(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    match words.len() {
        1 => setnx(entry, words),
        count if count.is_multiple_of(2) => Err(Reply::wrong_arity("msetnx")),
        _ => Err(refused::unknown("MSETNX")),
    }
}

pub(super) fn setex(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    set(entry, &[words[1].clone(), "EX".into(), words[0].clone()])
}

pub(super) fn psetex(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    set(entry, &[words[1].clone(), "PX".into(), words[0].clone()])
}

pub(super) fn getset(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    set(entry, &[words[0].clone(), "GET".into()])
}

pub(super) fn getdel(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    let old = entry.string()?;
    entry.delete();
    Ok(old.into())
}

pub(super) fn getex(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let options = Options::parse(words)?;
    if options.condition.is_some() || options.returns_old || options.ttl == Some(Ttl::Keep) {
        return Err(Reply::syntax_error());
    }
    let ttl_ms = options.ttl_ms(entry, "getex")?;
    let Some(string) = entry.string()? else {
        return Ok(Reply::Nil);
    };
    if options.ttl.is_some() {
        entry.set_ttl_ms(ttl_ms);
    }
    Ok(Reply::Bulk(string))
}

pub(super) fn incr(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    entry.increment(amount(words)?).map(Reply::Integer)
}

pub(super) fn decr(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let amount = amount(words)?
        .checked_neg()
        .ok_or_else(|| Reply::error("decrement would overflow"))?;
    entry.increment(amount).map(Reply::Integer)
}

fn amount(words: &[Bytes]) -> Result<i64, Reply> {
    words.first().map_or(Ok(1), |amount| integer(amount))
}

impl<'a> Options<'a> {
    /// An option may be repeated, but not contradicted.
    fn parse(words: &'a [Bytes]) -> Result<Self, Reply> {
        let mut options = Self::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut argument = || words.next().ok_or_else(Reply::syntax_error);
            let mut condition = |new| {
                options
                    .condition
                    .replace(new)
                    .is_none_or(|old| discriminant(&old) == discriminant(&new))
            };
            let mut ttl = |new| match (options.ttl.replace(new), new) {
                (Some(Ttl::Given(old, _)), Ttl::Given(new, _)) => old == new,
                (old, _) => old.is_none_or(|old| old == new),
            };
            let is_consistent = match &*upper_case(word) {
                "NX" => condition(Condition::Missing),
                "XX" => condition(Condition::Present),
                "IFEQ" => condition(Condition::Equal(argument()?)),
                "KEEPTTL" => ttl(Ttl::Keep),
                "PERSIST" => ttl(Ttl::Persist),
                "EX" => ttl(Ttl::Given(TimeUnit::SECONDS, argument()?)),
                "PX" => ttl(Ttl::Given(TimeUnit::MILLISECONDS, argument()?)),
                "EXAT" => ttl(Ttl::Given(TimeUnit::UNIX_SECONDS, argument()?)),
                "PXAT" => ttl(Ttl::Given(TimeUnit::UNIX_MILLISECONDS, argument()?)),
                "GET" => {
                    options.returns_old = true;
                    true
                }
                _ => false,
            };
            if !is_consistent {
                return Err(Reply::syntax_error());
            }
        }
        Ok(options)
    }

    fn ttl_ms(&self, entry: &Entry, command: &str) -> Result<Option<i64>, Reply> {
        let Some(Ttl::Given(unit, time)) = self.ttl else {
            return Ok(None);
        };
        let ttl_ms = Some(integer(time)?)
            .filter(|&time| time > 0)
            .and_then(|time| unit.ttl_ms(time, entry));
        ttl_ms
            .map(Some)
            .ok_or_else(|| Reply::error(format_args!("invalid expire time in '{command}' command")))
    }
}
