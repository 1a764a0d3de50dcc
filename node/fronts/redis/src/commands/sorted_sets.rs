//! The commands on single members of a sorted set. [`ranges`](super::ranges) has the others.

use bytes::Bytes;

use super::ranges::in_order;
use super::{Outcome, upper_case};
use crate::entry::{Entry, MAX_MEMBER, Scored, score};
use crate::resp::Reply;

pub(super) fn zadd(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let options = options_of(words);
    let [nx, xx, gt, lt, counts_changes, increments] =
        OPTIONS.map(|name| options.iter().any(|option| option == name));
    let (pairs @ [_, ..], []) = words[options.len()..].as_chunks::<2>() else {
        return Err(Reply::syntax_error());
    };
    if increments {
        return Err(Reply::unsupported(
            "ZADD with INCR: floating-point increments are not supported",
        ));
    } else if (nx && (xx || gt || lt)) || (gt && lt) {
        return Err(Reply::error(
            "XX, GT, LT, and/or NX options at the same time are not compatible",
        ));
    }
    check_members(pairs.iter().map(|[_, member]| member))?;
    let scores = pairs.iter().map(|[word, _]| score(word));
    let scores = scores.collect::<Option<Vec<_>>>();
    let scores = scores.ok_or_else(|| Reply::error("value is not a valid float"))?;
    entry.change_sorted_set(|members| {
        let mut count = 0;
        for ([_, member], new) in pairs.iter().zip(scores) {
            let old = members.get(member).map(|scored| scored.score);
            if old.map_or(xx, |old| nx || (gt && new <= old) || (lt && new >= old)) {
                continue;
            }
            members.insert(member.clone(), Scored::assigned(new));
            count += usize::from(old.is_none() || (counts_changes && old != Some(new)));
        }
        Reply::count(count)
    })
}

/// Returns whether these arguments make a `ZADD` depend on the key's current contents.
pub(super) fn has_condition(words: &[Bytes]) -> bool {
    options_of(words).iter().any(|option| option != "CH")
}

pub(super) fn zrem(entry: &mut Entry, removed: &[Bytes]) -> Outcome {
    check_members(removed)?;
    entry.change_sorted_set(|members| {
        Reply::count(removed.iter().filter_map(|it| members.remove(it)).count())
    })
}

pub(super) fn zscore(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    check_members(words)?;
    let scored = entry.sorted_set()?.get(&words[0]);
    Ok(scored.map_or(Reply::Nil, |scored| Reply::Double(scored.score)))
}

pub(super) fn zmscore(entry: &mut Entry, members: &[Bytes]) -> Outcome {
    let scores = members.chunks(1).map(|member| zscore(entry, member));
    scores.collect::<Result<_, _>>().map(Reply::Array)
}

pub(super) fn zcard(entry: &mut Entry, _: &[Bytes]) -> Outcome {
    Ok(Reply::count(entry.sorted_set()?.len() + entry.unread()))
}

pub(super) fn zrank(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    rank(in_order(entry.sorted_set()?).into_iter(), words)
}

pub(super) fn zrevrank(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    rank(in_order(entry.sorted_set()?).into_iter().rev(), words)
}

fn rank(members: impl Iterator<Item = (Bytes, f64)>, words: &[Bytes]) -> Outcome {
    let found = members.enumerate().find(|(_, it)| it.0 == words[0]);
    match &words[1..] {
        [] => Ok(found.map_or(Reply::Nil, |(rank, _)| Reply::count(rank))),
        [option] if upper_case(option) == "WITHSCORE" => Ok(found
            .map_or(Reply::NilArray, |(rank, (_, score))| {
                Reply::Array(vec![Reply::count(rank), Reply::Double(score)])
            })),
        _ => Err(Reply::syntax_error()),
    }
}

fn options_of(words: &[Bytes]) -> Vec<String> {
    let words = words.iter().map(|word| upper_case(word));
    words
        .take_while(|word| OPTIONS.contains(&word.as_str()))
        .collect()
}

fn check_members(members: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<(), Reply> {
    let mut members = members.into_iter();
    match members.any(|member| member.as_ref().len() > MAX_MEMBER) {
        true => Err(Reply::limit(
            "a member has at most 4 KiB; nothing was written",
        )),
        false => Ok(()),
    }
}

const OPTIONS: [&str; 6] = ["NX", "XX", "GT", "LT", "CH", "INCR"];
