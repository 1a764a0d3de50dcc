//! The commands on lists. There are no pops, because two regions would both get the same item.

use bytes::Bytes;

use super::{Outcome, indexes};
use crate::entry::{Entry, Item, List, integer};
use crate::resp::Reply;

pub(super) fn lpush(entry: &mut Entry, items: &[Bytes]) -> Outcome {
    push(entry, items, List::push_front)
}

pub(super) fn rpush(entry: &mut Entry, items: &[Bytes]) -> Outcome {
    push(entry, items, List::push_back)
}

pub(super) fn llen(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(Reply::count(entry.list()?.len()))
}

pub(super) fn lindex(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let length = entry.list()?.len();
    if length == 0 {
        return Ok(Reply::Nil);
    }
    let index = integer(&words[0])?;
    Ok(entry.items(indexes(index, index, length))?.pop().into())
}

pub(super) fn lrange(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let (first, last) = (integer(&words[0])?, integer(&words[1])?);
    let range = indexes(first, last, entry.list()?.len());
    let items = entry.items(range)?.into_iter();
    Ok(Reply::Array(items.map(Reply::Bulk).collect()))
}

pub(super) fn ltrim(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let (first, last) = (integer(&words[0])?, integer(&words[1])?);
    entry.change_list(|list| {
        let kept = indexes(first, last, list.len());
        list.truncate(kept.end);
        list.drain(..kept.start);
        Reply::OK
    })
}

/// A negative count removes from the end, and 0 removes all.
pub(super) fn lrem(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let count = integer(&words[0])?;
    if count == i64::MIN {
        return Err(Reply::error("value is out of range"));
    }
    entry.change_list(|list| {
        let is_equal = |item: &Item| item.bytes == words[1];
        let equal = list.iter().filter(|item| is_equal(item)).count();
        let removed = match count {
            ..0 => indexes(count, -1, equal),
            _ => indexes(0, count - 1, equal),
        };
        let mut numbers = 0..;
        list.retain(|item| {
            !(is_equal(item) && numbers.next().is_some_and(|it| removed.contains(&it)))
        });
        Reply::count(removed.len())
    })
}

fn push(entry: &mut Entry, items: &[Bytes], push: fn(&mut List, Item)) -> Outcome {
    entry.change_list(|list| {
        for bytes in items {
            push(list, Item::pushed(bytes.clone()));
        }
        Reply::count(list.len())
    })
}
