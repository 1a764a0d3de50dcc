//! The commands on hashes and sets.

use bytes::Bytes;

use super::Outcome;
use crate::entry::{Cell, Entry, integer};
use crate::resp::Reply;

pub(super) fn hget(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    Ok(entry.hash()?.get(&words[0]).map(Cell::bytes).into())
}

pub(super) fn hmget(entry: &mut Entry, names: &[Bytes]) -> Outcome {
    let hash = entry.hash()?;
    Ok(Reply::Array(
        names
            .iter()
            .map(|name| hash.get(name).map(Cell::bytes).into())
            .collect(),
    ))
}

pub(super) fn hstrlen(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let field = entry.hash()?.get(&words[0]);
    Ok(Reply::count(field.map_or(0, |cell| cell.bytes().len())))
}

pub(super) fn hgetall(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    let all = entry
        .hash()?
        .iter()
        .flat_map(|(name, cell)| [name.clone(), cell.bytes()]);
    Ok(Reply::Map(all.map(Reply::Bulk).collect()))
}

pub(super) fn hkeys(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(Reply::Array(
        entry.hash()?.keys().cloned().map(Reply::Bulk).collect(),
    ))
}

pub(super) fn hvals(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(Reply::Array(
        entry
            .hash()?
            .values()
            .map(|cell| Reply::Bulk(cell.bytes()))
            .collect(),
    ))
}

pub(super) fn hset(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let (pairs, []) = words.as_chunks::<2>() else {
        return Err(Reply::wrong_arity("hset"));
    };
    entry.change_hash(|hash| {
        let old = pairs
            .iter()
            .map(|[name, value]| hash.insert(name.clone(), Cell::assigned(value.clone())));
        Reply::count(old.filter(Option::is_none).count())
    })
}

pub(super) fn hsetnx(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    if entry.hash()?.contains_key(&words[0]) {
        Ok(Reply::Integer(0))
    } else {
        hset(entry, words)
    }
}

pub(super) fn hdel(entry: &mut Entry, names: &[Bytes]) -> Outcome {
    entry
        .change_hash(|hash| Reply::count(names.iter().filter_map(|name| hash.remove(name)).count()))
}

pub(super) fn hincrby(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let amount = integer(&words[1])?;
    let sum = entry.change_hash(|hash| {
        hash.entry(words[0].clone())
            .or_insert_with(Cell::zero)
            .increment(amount)
    });
    sum?.map(Reply::Integer)
}

pub(super) fn sadd(entry: &mut Entry, added: &[Bytes]) -> Outcome {
    entry.change_members(|members| {
        Reply::count(
            added
                .iter()
                .filter(|&member| members.insert(member.clone(), true).is_none())
                .count(),
        )
    })
}

pub(super) fn srem(entry: &mut Entry, removed: &[Bytes]) -> Outcome {
    entry.change_members(|members| {
        Reply::count(
            removed
                .iter()
                .filter_map(|member| members.remove(member))
                .count(),
        )
    })
}

pub(super) fn smismember(entry: &mut Entry, asked: &[Bytes]) -> Outcome {
    let members = entry.members()?;
    Ok(Reply::Array(
        asked
            .iter()
            .map(|member| members.contains_key(member).into())
            .collect(),
    ))
}

pub(super) fn smembers(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(Reply::Set(
        entry.members()?.keys().cloned().map(Reply::Bulk).collect(),
    ))
}
