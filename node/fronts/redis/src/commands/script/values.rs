//! Converts replies to Lua values and back, by the rules of Redis.

use bytes::Bytes;
use mlua::{Lua, Table, Value};

use super::Run;
use crate::resp::{Protocol, Reply, double_text};
use views::text::excerpt;

pub(super) fn to_lua(lua: &Lua, reply: Reply, protocol: Protocol) -> mlua::Result<Value> {
    let tagged = |tag, value: Value| lua.create_table_from([(tag, value)]).map(Value::Table);
    let string = |bytes: &[u8]| lua.create_string(bytes).map(Value::String);
    let convert = |reply: &Reply| to_lua(lua, reply.clone(), protocol);
    match (reply, protocol) {
        (Reply::Status(text), _) => tagged("ok", string(text.as_bytes())?),
        (Reply::Error(text) | Reply::Refusal(text), _) => tagged("err", string(text.as_bytes())?),
        (Reply::Integer(number), _) => Ok(Value::Number(number as f64)),
        (Reply::Boolean(is_so), _) => Ok(Value::Boolean(is_so)),
        (Reply::Double(number), Protocol::Resp2) => string(double_text(number).as_bytes()),
        (Reply::Double(number), Protocol::Resp3) => tagged("double", Value::Number(number)),
        (Reply::BigNumber(digits), _) => string(digits.as_bytes()),
        (Reply::Bulk(bytes) | Reply::Verbatim(_, bytes), _) => string(&bytes),
        (Reply::Nil | Reply::NilArray, Protocol::Resp2) => Ok(Value::Boolean(false)),
        (Reply::Nil | Reply::NilArray, Protocol::Resp3) => Ok(Value::Nil),
        (Reply::Set(all), Protocol::Resp3) => {
            let set = lua.create_table()?;
            all.iter()
                .try_for_each(|it| set.raw_set(convert(it)?, true))?;
            tagged("set", Value::Table(set))
        }
        (Reply::Map(all), Protocol::Resp3) => {
            let map = lua.create_table()?;
            for [name, value] in all.as_chunks().0 {
                map.raw_set(convert(name)?, convert(value)?)?;
            }
            tagged("map", Value::Table(map))
        }
        (Reply::Pairs(all), Protocol::Resp3) => {
            let pairs = all.chunks(2).map(|pair| Reply::Array(pair.to_vec()));
            to_lua(lua, Reply::Array(pairs.collect()), protocol)
        }
        (Reply::Array(all) | Reply::Set(all) | Reply::Map(all) | Reply::Pairs(all), _) => {
            let list = lua.create_table()?;
            for (index, reply) in (1..).zip(all) {
                list.raw_set(index, to_lua(lua, reply, protocol)?)?;
            }
            Ok(Value::Table(list))
        }
    }
}

/// Returns an argument of a command. A number keeps all its digits, unlike in `tostring`.
pub(super) fn to_word(value: &Value) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::copy_from_slice(&text.as_bytes())),
        // The sum turns -0 into 0.
        number => Some(double_text(to_number(number)? + 0.0).into()),
    }
}

/// A table may contain itself, or one large string many times.
#[expect(
    clippy::cast_possible_truncation,
    reason = "Redis drops the fraction too"
)]
pub(super) fn to_reply(value: &Value, run: &Run, depth: usize) -> mlua::Result<Reply> {
    if depth > MAX_DEPTH {
        return Err(run.budget.exhaust());
    }
    let reply = match value {
        Value::Boolean(is_so) if run.protocol.get() == Protocol::Resp3 => Reply::Boolean(*is_so),
        Value::Boolean(true) => Reply::Integer(1),
        Value::Integer(number) => Reply::Integer(*number),
        Value::Number(number) => Reply::Integer(*number as i64),
        Value::String(_) => to_word(value).into(),
        Value::Table(table) => match of_tagged(table) {
            Some(reply) => reply,
            None => return of_collection(table, run, depth + 1),
        },
        _ => Reply::Nil,
    };
    run.budget.charge(reply.size() as f64)?;
    Ok(reply)
}

/// Returns the reply for a value that a script has raised.
pub(super) fn to_error(value: &Value) -> Reply {
    let own = value.as_table().and_then(|table| text(table, "err"));
    match (own, to_word(value)) {
        (Some(error), _) => Reply::Error(one_line(&error)),
        (None, Some(message)) => Reply::error(one_line(&message)),
        (None, None) => Reply::error("the script has raised an error"),
    }
}

pub(super) fn one_line(text: &[u8]) -> String {
    excerpt(text, LINE_WIDTH)
}

fn of_tagged(table: &Table) -> Option<Reply> {
    let line = |name| text(table, name).map(|text| one_line(&text));
    let verbatim = || {
        let fields: Table = table.raw_get("verbatim_string").ok()?;
        let format = [&text(&fields, "format")?[..], b"   "].concat();
        Some(Reply::Verbatim(
            *format.first_chunk()?,
            text(&fields, "string")?,
        ))
    };
    (line("err").map(Reply::Error))
        .or_else(|| line("ok").map(|status| Reply::Status(status.into())))
        .or_else(|| to_number(&table.raw_get("double").ok()?).map(Reply::Double))
        .or_else(|| line("big_number").map(Reply::BigNumber))
        .or_else(verbatim)
}

fn of_collection(table: &Table, run: &Run, depth: usize) -> mlua::Result<Reply> {
    run.budget.charge(size_of::<Reply>() as f64)?;
    let mut all = Vec::new();
    let mut add = |value: &Value| to_reply(value, run, depth).map(|reply| all.push(reply));
    if let Value::Table(map) = table.raw_get("map")? {
        map.for_each(|name: Value, value: Value| add(&name).and_then(|()| add(&value)))?;
        Ok(Reply::Map(all))
    } else if let Value::Table(set) = table.raw_get("set")? {
        set.for_each(|member: Value, _: Value| add(&member))?;
        Ok(Reply::Set(all))
    } else {
        table.sequence_values().try_for_each(|item| add(&item?))?;
        Ok(Reply::Array(all))
    }
}

fn text(table: &Table, name: &str) -> Option<Bytes> {
    to_word(&table.raw_get(name).ok().filter(Value::is_string)?)
}

fn to_number(value: &Value) -> Option<f64> {
    match *value {
        Value::Integer(number) => Some(number as f64),
        Value::Number(number) => Some(number),
        _ => None,
    }
}

const MAX_DEPTH: usize = 32;
const LINE_WIDTH: usize = 1_000;
