//! `bit`, and the half of `cjson` that decodes.

use std::fmt;

use mlua::{Lua, LuaString, Table, Value, Variadic};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::budget::Budget;
use crate::resp::Reply;

type Operation = fn(i32, i32) -> i32;

/// Builds Lua's values directly, so that the limit on its memory covers them.
#[derive(Clone, Copy)]
struct Decoder<'a>(&'a Lua, &'a Budget);

pub(super) fn bit(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    // Each entry has a name, the maximum number of arguments, and the operation.
    let operations: [(&str, usize, Operation); 11] = [
        ("tobit", 1, |bits, _| bits),
        ("bnot", 1, |bits, _| !bits),
        ("bswap", 1, |bits, _| bits.swap_bytes()),
        ("lshift", 2, |bits, by| bits << (by & 31)),
        ("arshift", 2, |bits, by| bits >> (by & 31)),
        ("rshift", 2, |bits, by| {
            (bits.cast_unsigned() >> (by & 31)).cast_signed()
        }),
        ("rol", 2, |bits, by| bits.rotate_left(by.cast_unsigned())),
        ("ror", 2, |bits, by| bits.rotate_right(by.cast_unsigned())),
        ("band", usize::MAX, |bits, other| bits & other),
        ("bor", usize::MAX, |bits, other| bits | other),
        ("bxor", usize::MAX, |bits, other| bits ^ other),
    ];
    for (name, arity, operation) in operations {
        let function = move |_: &Lua, (first, others): (f64, Variadic<f64>)| match arity {
            1 => Ok(operation(to_bits(first), 0)),
            2 if others.is_empty() => Err(mlua::Error::runtime("a shift needs two numbers")),
            _ => {
                let others = others.into_iter().take(arity - 1).map(to_bits);
                Ok(others.fold(to_bits(first), operation))
            }
        };
        table.raw_set(name, lua.create_function(function)?)?;
    }
    let tohex = |_: &Lua, (number, width): (f64, Option<f64>)| {
        let width = width.map_or(8, to_bits);
        let digits = match width {
            ..0 => format!("{:08X}", to_bits(number)),
            _ => format!("{:08x}", to_bits(number)),
        };
        Ok(digits[8 - width.unsigned_abs().min(8) as usize..].to_owned())
    };
    table.raw_set("tohex", lua.create_function(tohex)?)?;
    Ok(table)
}

pub(super) fn decode_json(lua: &Lua, budget: &Budget, text: &LuaString) -> mlua::Result<Value> {
    let bytes = text.as_bytes();
    budget.charge(bytes.len() as f64)?;
    let mut parser = serde_json::Deserializer::from_slice(&bytes);
    let decoded = Decoder(lua, budget).deserialize(&mut parser);
    match decoded.and_then(|value| parser.end().map(|()| value)) {
        Ok(value) => Ok(value),
        // Input that Redis would decode stops the script, which would otherwise treat it as
        // invalid.
        Err(_) if is_lenient_json(&bytes) => {
            let message = "cjson decodes only strict JSON in UTF-8, up to 127 levels deep; nothing \
                was written";
            Err(budget.stop(Reply::unsupported(message)))
        }
        Err(error) => Err(mlua::Error::runtime(format_args!("invalid JSON: {error}"))),
    }
}

/// Returns whether the text is JSON once strings may hold any byte, and numbers any form of
/// `strtod`.
fn is_lenient_json(text: &[u8]) -> bool {
    let mut bytes = text
        .iter()
        .copied()
        .take_while(|&byte| byte != 0)
        .peekable();
    let is_of_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
    let (mut strict, mut is_string) = (Vec::new(), false);
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => {
                is_string = !is_string;
                strict.push(byte);
            }
            b'\\' => strict.extend([byte].into_iter().chain(bytes.next())),
            _ if is_string => strict.push(if byte.is_ascii_graphic() { byte } else { b' ' }),
            _ if is_of_word(&byte) => {
                let rest = std::iter::from_fn(|| bytes.next_if(is_of_word));
                let word: String = [byte].into_iter().chain(rest).map(char::from).collect();
                let is_number = word.parse::<f64>().is_ok()
                    || word
                        .trim_start_matches(['+', '-'])
                        .to_lowercase()
                        .starts_with("0x");
                strict.extend(if is_number { "0" } else { &word }.bytes());
            }
            _ => strict.push(byte),
        }
    }
    serde_json::from_slice::<serde::de::IgnoredAny>(&strict).is_ok()
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "a number is taken modulo 2^32"
)]
fn to_bits(number: f64) -> i32 {
    number.round_ties_even() as i64 as i32
}

impl Decoder<'_> {
    fn check<T, E: Error>(self, result: mlua::Result<T>) -> Result<T, E> {
        result.map_err(|error| E::custom(self.1.explain(&error)))
    }
}

impl<'de> DeserializeSeed<'de> for Decoder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Decoder<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::NULL)
    }

    fn visit_bool<E>(self, is_so: bool) -> Result<Value, E> {
        Ok(Value::Boolean(is_so))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value, E> {
        Ok(Value::Number(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        self.check(self.0.create_string(text).map(Value::String))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let table = self.check(self.0.create_table())?;
        while let Some(item) = items.next_element_seed(self)? {
            self.check(table.raw_push(item))?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let table = self.check(self.0.create_table())?;
        while let Some((name, value)) = fields.next_entry_seed(self, self)? {
            self.check(table.raw_set(name, value))?;
        }
        Ok(Value::Table(table))
    }
}
