//! The closed list of commands.

use super::Reads::{
    Ends, Everything, Fields, Items, Length, Members, Nothing, OuterItems, Pairs, ScoredMembers,
    Scores, Type,
};
use super::Writes::{Change, Conditional, Delete, Increment, Never, Overwrite, Trim};
use super::expiry::{TimeUnit, expire, persist, ttl};
use super::ranges::Order::{Ascending, Descending};
use super::ranges::{self, By, range};
use super::{Access, Combine, Function, collections, lists, moves, scans, sorted_sets, strings};
use crate::entry::Collection::{Hash, List, Set, SortedSet};
use crate::resp::Reply;

#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) name: &'static str,
    /// The number of words, including the command's name. A negative number gives the minimum.
    pub(crate) arity: i8,
    pub(crate) action: Action,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Action {
    /// The first argument is the only key.
    OneKey(Access, Function),
    /// Every argument is a key, or the arguments are pairs of a key and a value.
    EachKey(Access, Function, Combine),
    /// The command takes several steps or uses all keys, so it runs alone: it waits for earlier
    /// commands, and later commands wait for it.
    Database,
    /// The connection handles the command itself.
    Connection,
}

const fn key(name: &'static str, arity: i8, access: Access, function: Function) -> Command {
    Command {
        name,
        arity,
        action: Action::OneKey(access, function),
    }
}

const fn keys(
    name: &'static str,
    arity: i8,
    access: Access,
    function: Function,
    combine: Combine,
) -> Command {
    Command {
        name,
        arity,
        action: Action::EachKey(access, function, combine),
    }
}

const fn other(name: &'static str, arity: i8, action: Action) -> Command {
    Command {
        name,
        arity,
        action,
    }
}

pub(super) const GROUPS: [(&str, &[Command]); 10] = [
    (
        "strings",
        &[
            key("GET", 2, (Everything, Never), strings::get),
            key("SET", -3, (Nothing, Overwrite), strings::set),
            key("SETNX", 3, (Everything, Conditional), strings::setnx),
            key("SETEX", 4, (Nothing, Overwrite), strings::setex),
            key("PSETEX", 4, (Nothing, Overwrite), strings::psetex),
            key("GETSET", 3, (Everything, Conditional), strings::getset),
            key("GETDEL", 2, (Everything, Conditional), strings::getdel),
            key("GETEX", -2, (Everything, Conditional), strings::getex),
            keys(
                "MGET",
                -2,
                (Everything, Never),
                strings::get_or_nil,
                Combine::Array,
            ),
            keys(
                "MSET",
                -3,
                (Nothing, Overwrite),
                strings::set,
                Combine::Pairs,
            ),
            key("MSETNX", -3, (Everything, Conditional), strings::msetnx),
            key("STRLEN", 2, (Everything, Never), strings::strlen),
            key("GETRANGE", 4, (Everything, Never), strings::getrange),
            key("APPEND", 3, (Everything, Change), strings::append),
        ],
    ),
    (
        "numbers",
        &[
            key("INCR", 2, (Everything, Increment), strings::incr),
            key("INCRBY", 3, (Everything, Increment), strings::incr),
            key("DECR", 2, (Everything, Increment), strings::decr),
            key("DECRBY", 3, (Everything, Increment), strings::decr),
        ],
    ),
    (
        "hashes",
        &[
            key("HGET", 3, (Fields, Never), collections::hget),
            key("HSET", -4, (Pairs, Change), collections::hset),
            key("HSETNX", 4, (Pairs, Conditional), collections::hsetnx),
            key("HMSET", -4, (Pairs, Change), |entry, words| {
                collections::hset(entry, words).and(Ok(Reply::OK))
            }),
            key("HMGET", -3, (Fields, Never), collections::hmget),
            key("HGETALL", 2, (Everything, Never), collections::hgetall),
            key("HDEL", -3, (Fields, Change), collections::hdel),
            key("HEXISTS", 3, (Fields, Never), |entry, words| {
                Ok(entry.hash()?.contains_key(&words[0]).into())
            }),
            key("HLEN", 2, (Length(Hash), Never), |entry, _| {
                Ok(Reply::count(entry.hash()?.len() + entry.unread()))
            }),
            key("HSTRLEN", 3, (Fields, Never), collections::hstrlen),
            key("HKEYS", 2, (Everything, Never), collections::hkeys),
            key("HVALS", 2, (Everything, Never), collections::hvals),
            key("HINCRBY", 4, (Pairs, Increment), collections::hincrby),
            key("HSCAN", -3, (Everything, Never), scans::hscan),
        ],
    ),
    (
        "sets",
        &[
            key("SADD", -3, (Members, Change), collections::sadd),
            key("SREM", -3, (Members, Change), collections::srem),
            key("SISMEMBER", 3, (Members, Never), |entry, words| {
                Ok(entry.members()?.contains_key(&words[0]).into())
            }),
            key("SMISMEMBER", -3, (Members, Never), collections::smismember),
            key("SMEMBERS", 2, (Everything, Never), collections::smembers),
            key("SCARD", 2, (Length(Set), Never), |entry, _| {
                Ok(Reply::count(entry.members()?.len() + entry.unread()))
            }),
            key("SSCAN", -3, (Everything, Never), scans::sscan),
        ],
    ),
    (
        "sorted sets",
        &[
            key("ZADD", -4, (ScoredMembers, Change), sorted_sets::zadd),
            key("ZREM", -3, (Scores, Change), sorted_sets::zrem),
            key("ZSCORE", 3, (Scores, Never), sorted_sets::zscore),
            key("ZMSCORE", -3, (Scores, Never), sorted_sets::zmscore),
            key("ZCARD", 2, (Length(SortedSet), Never), sorted_sets::zcard),
            key("ZCOUNT", 4, (Everything, Never), |entry, words| {
                ranges::count(entry, words, By::Score)
            }),
            key("ZLEXCOUNT", 4, (Everything, Never), |entry, words| {
                ranges::count(entry, words, By::Lex)
            }),
            key("ZRANK", -3, (Everything, Never), sorted_sets::zrank),
            key("ZREVRANK", -3, (Everything, Never), sorted_sets::zrevrank),
            key("ZRANGE", -4, (Everything, Never), |entry, words| {
                range(entry, words, None)
            }),
            key("ZREVRANGE", -4, (Everything, Never), |entry, words| {
                range(entry, words, Some((By::Rank, Descending)))
            }),
            key("ZRANGEBYSCORE", -4, (Everything, Never), |entry, words| {
                range(entry, words, Some((By::Score, Ascending)))
            }),
            key(
                "ZREVRANGEBYSCORE",
                -4,
                (Everything, Never),
                |entry, words| range(entry, words, Some((By::Score, Descending))),
            ),
            key("ZRANGEBYLEX", -4, (Everything, Never), |entry, words| {
                range(entry, words, Some((By::Lex, Ascending)))
            }),
            key("ZREVRANGEBYLEX", -4, (Everything, Never), |entry, words| {
                range(entry, words, Some((By::Lex, Descending)))
            }),
            key("ZREMRANGEBYRANK", 4, (Everything, Trim), |entry, words| {
                ranges::remove(entry, words, By::Rank)
            }),
            key("ZREMRANGEBYSCORE", 4, (Everything, Trim), |entry, words| {
                ranges::remove(entry, words, By::Score)
            }),
            key("ZREMRANGEBYLEX", 4, (Everything, Trim), |entry, words| {
                ranges::remove(entry, words, By::Lex)
            }),
            key("ZSCAN", -3, (Everything, Never), scans::zscan),
        ],
    ),
    (
        "lists",
        &[
            key("LPUSH", -3, (Ends, Change), lists::lpush),
            key("RPUSH", -3, (Ends, Change), lists::rpush),
            key("LTRIM", 4, (OuterItems, Trim), lists::ltrim),
            key("LREM", 4, (Everything, Change), lists::lrem),
            key("LRANGE", 4, (Items, Never), lists::lrange),
            key("LINDEX", 3, (Items, Never), lists::lindex),
            key("LLEN", 2, (Length(List), Never), lists::llen),
        ],
    ),
    (
        "keys",
        &[
            keys("DEL", -2, (Everything, Delete), moves::delete, Combine::Sum),
            keys(
                "UNLINK",
                -2,
                (Everything, Delete),
                moves::delete,
                Combine::Sum,
            ),
            keys(
                "EXISTS",
                -2,
                (Type, Never),
                |entry, _| Ok(entry.exists().into()),
                Combine::Sum,
            ),
            key("TYPE", 2, (Type, Never), |entry, _| {
                Ok(Reply::Status(entry.type_name().into()))
            }),
            other("RENAME", 3, Action::Database),
            other("SCAN", -2, Action::Database),
            other("KEYS", 2, Action::Database),
            other("DBSIZE", 1, Action::Database),
            other("FLUSHDB", -1, Action::Database),
        ],
    ),
    (
        "expiry",
        &[
            key("EXPIRE", -3, (Type, Change), |entry, words| {
                expire(entry, words, TimeUnit::SECONDS)
            }),
            key("PEXPIRE", -3, (Type, Change), |entry, words| {
                expire(entry, words, TimeUnit::MILLISECONDS)
            }),
            key("EXPIREAT", -3, (Type, Change), |entry, words| {
                expire(entry, words, TimeUnit::UNIX_SECONDS)
            }),
            key("PEXPIREAT", -3, (Type, Change), |entry, words| {
                expire(entry, words, TimeUnit::UNIX_MILLISECONDS)
            }),
            key("TTL", 2, (Type, Never), |entry, _| {
                Ok(ttl(entry, TimeUnit::SECONDS))
            }),
            key("PTTL", 2, (Type, Never), |entry, _| {
                Ok(ttl(entry, TimeUnit::MILLISECONDS))
            }),
            key("EXPIRETIME", 2, (Type, Never), |entry, _| {
                Ok(ttl(entry, TimeUnit::UNIX_SECONDS))
            }),
            key("PEXPIRETIME", 2, (Type, Never), |entry, _| {
                Ok(ttl(entry, TimeUnit::UNIX_MILLISECONDS))
            }),
            key("PERSIST", 2, (Type, Change), |entry, _| Ok(persist(entry))),
        ],
    ),
    (
        "groups",
        &[
            other("MULTI", 1, Action::Connection),
            other("EXEC", 1, Action::Connection),
            other("DISCARD", 1, Action::Connection),
            other("WATCH", -2, Action::Connection),
            other("UNWATCH", 1, Action::Connection),
            other("EVAL", -3, Action::Connection),
            other("EVALSHA", -3, Action::Connection),
            other("SCRIPT", -2, Action::Connection),
        ],
    ),
    (
        "connection",
        &[
            other("HELLO", -1, Action::Connection),
            other("AUTH", -2, Action::Connection),
            other("SELECT", 2, Action::Connection),
            other("PING", -1, Action::Connection),
            other("ECHO", 2, Action::Connection),
            other("TIME", 1, Action::Connection),
            other("READONLY", 1, Action::Connection),
            other("QUIT", -1, Action::Connection),
            other("INFO", -1, Action::Connection),
            other("COMMAND", -1, Action::Connection),
            other("CLIENT", -2, Action::Connection),
        ],
    ),
];
