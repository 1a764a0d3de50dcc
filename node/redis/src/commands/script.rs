//! Scripts in Lua 5.1, on the copy of one key.
//!
//! Each run has a new Lua state with only what `sandbox.lua` hands out, so it can neither reach
//! files or the network, nor leave anything behind for the next one.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use bytes::Bytes;
use mlua::chunk::ChunkMode;
use mlua::{Function, HookTriggers, Lua, LuaOptions, StdLib, Table, Value, Variadic, VmState};

use super::{Command, Outcome, time};
use crate::entry::Entry;
use crate::resp::{Reply, double_text};
use views::bytes::hex;
use views::clock::Stopwatch;
use views::text::excerpt;

/// The source of a script.
#[derive(Debug, Clone)]
pub(crate) struct Script(Bytes);

/// The scripts that a front knows. Beyond the limit it forgets the oldest, and clients load that
/// again after `NOSCRIPT`.
#[derive(Debug, Default)]
pub(crate) struct ScriptCache {
    by_hash: HashMap<String, Script>,
    order: VecDeque<String>,
}

/// What a run may still use.
struct Budget {
    steps: Cell<f64>,
    began: Stopwatch,
}

impl ScriptCache {
    /// Returns the hash of a script that compiles.
    pub(crate) fn load(&mut self, source: &[u8]) -> Result<(String, Script), Reply> {
        if source.len() > MAX_SOURCE {
            return Err(Reply::limit("a script has more than 64 KiB"));
        }
        let hash = hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, source).as_ref());
        if let Some(known) = self.by_hash.get(&hash) {
            return Ok((hash, known.clone()));
        }
        let script = Script(Bytes::copy_from_slice(source));
        new_state()
            .and_then(|lua| script.compile(&lua).map(drop))
            .map_err(|error| failure(&error))?;
        if self.order.len() >= MAX_SCRIPTS
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_hash.remove(&oldest);
        }
        self.order.push_back(hash.clone());
        self.by_hash.insert(hash.clone(), script.clone());
        Ok((hash, script))
    }

    pub(crate) fn find(&self, hash: &[u8]) -> Option<Script> {
        self.by_hash
            .get(
                &str::from_utf8(hash.get(..41).unwrap_or(hash))
                    .ok()?
                    .to_ascii_lowercase(),
            )
            .cloned()
    }
}

impl Script {
    /// As in Redis, what it has written before an error stays. At a limit, nothing does.
    pub(crate) fn run(&self, key: Option<&Bytes>, words: &[Bytes], entry: &mut Entry) -> Reply {
        let budget = Rc::new(Budget {
            steps: Cell::new(MAX_STEPS),
            began: Stopwatch::start(),
        });
        let copy = RefCell::new(entry.clone());
        let reply = self.run_within(&budget, key, words, &copy);
        if budget.is_spent() {
            return Reply::limit(AT_LIMIT);
        }
        reply.map_or_else(
            |error| failure(&error),
            |reply| {
                *entry = copy.into_inner();
                reply
            },
        )
    }

    fn run_within(
        &self,
        budget: &Rc<Budget>,
        key: Option<&Bytes>,
        words: &[Bytes],
        entry: &RefCell<Entry>,
    ) -> mlua::Result<Reply> {
        let lua = new_state()?;
        let script = self.compile(&lua)?;
        let strings = |all: &mut dyn Iterator<Item = &Bytes>| {
            lua.create_sequence_from(
                all.map(|bytes| lua.create_string(bytes))
                    .collect::<mlua::Result<Vec<_>>>()?,
            )
        };
        lua.scope(|scope| {
            let charge = scope.create_function(|_, steps: f64| budget.charge(steps))?;
            let is_spent = scope.create_function(|_, ()| Ok(budget.is_spent()))?;
            let command = scope.create_function(|lua, words: Variadic<Value>| {
                let reply = call(key, &words, &mut entry.borrow_mut(), budget)
                    .unwrap_or_else(|error| error);
                budget.charge(reply.size() as f64 / 10.0)?;
                to_lua(lua, reply)
            })?;
            let sandbox = lua.load(&**SANDBOX).set_mode(ChunkMode::Binary);
            let globals: Table = sandbox.call((charge, is_spent, command))?;
            globals.set("KEYS", strings(&mut key.into_iter())?)?;
            globals.set("ARGV", strings(&mut words.iter())?)?;
            globals.set("server", globals.get::<Value>("redis")?)?;
            script.set_environment(globals)?;
            let counted = Rc::clone(budget);
            lua.set_hook(
                HookTriggers::new().every_nth_instruction(HOOK_EVERY),
                move |_, _| {
                    counted
                        .charge(HOOK_EVERY.into())
                        .map(|()| VmState::Continue)
                },
            )?;
            // Only Lua's own `pcall` returns an error that is a table.
            let (has_succeeded, result): (bool, Value) =
                lua.globals().get::<Function>("pcall")?.call(script)?;
            match result {
                Value::String(text) if text == "not enough memory" && !has_succeeded => {
                    Err(mlua::Error::MemoryError(String::new()))
                }
                Value::Table(_) => from_lua(&result, 0, budget),
                _ if has_succeeded => from_lua(&result, 0, budget),
                Value::Error(error) => Err(*error),
                Value::String(text) => Ok(Reply::error(excerpt(&text.as_bytes(), ERROR_WIDTH))),
                _ => Ok(Reply::error("the script has raised an error")),
            }
        })
    }

    fn compile(&self, lua: &Lua) -> mlua::Result<Function> {
        // The parser of Lua 5.1 does not protect all of its strings from the collector.
        lua.gc_stop();
        let chunk = lua
            .load(&self.0[..])
            .set_name("=script")
            .set_mode(ChunkMode::Text);
        let compiled = chunk.into_function();
        lua.gc_restart();
        compiled
    }
}

impl Budget {
    fn charge(&self, steps: f64) -> mlua::Result<()> {
        self.steps.set(self.steps.get() - steps);
        if self.began.elapsed() > MAX_TIME {
            self.steps.set(0.0);
        }
        if self.is_spent() {
            Err(mlua::Error::runtime(AT_LIMIT))
        } else {
            Ok(())
        }
    }

    fn is_spent(&self) -> bool {
        self.steps.get() <= 0.0 || self.steps.get().is_nan()
    }
}

fn new_state() -> mlua::Result<Lua> {
    let lua = Lua::new_with(
        StdLib::STRING | StdLib::TABLE | StdLib::MATH,
        LuaOptions::new(),
    )?;
    lua.set_memory_limit(MAX_MEMORY)?;
    Ok(lua)
}

/// Runs a command for `redis.call`.
fn call(key: Option<&Bytes>, values: &[Value], entry: &mut Entry, budget: &Budget) -> Outcome {
    let word = |value: &Value| {
        let word = match value {
            Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
            Value::Integer(number) => number.to_string().into(),
            Value::Number(number) => number.to_string().into(),
            _ => {
                return Err(Reply::error(
                    "the arguments of a command must be strings or numbers",
                ));
            }
        };
        // The copy of the key is outside of Lua's memory, so this limits its size.
        budget
            .charge(100.0 + word.len() as f64)
            .map(|()| word)
            .map_err(|error| failure(&error))
    };
    let words = values.iter().map(word).collect::<Result<Vec<_>, _>>()?;
    let command = Command::of(&words)?;
    if command.name == "TIME" {
        return Ok(time());
    }
    let plan = command.plan(&words).ok_or_else(|| {
        Reply::unsupported(format_args!("a script cannot call {}", command.name))
    })??;
    if plan.calls.iter().any(|call| Some(&call.key) != key) {
        return Err(Reply::unsupported(
            "a script can use only KEYS[1], because other keys are on other nodes",
        ));
    }
    Ok(plan
        .combine
        .apply(plan.calls.iter().map(|call| call.run(entry)).collect()))
}

fn to_lua(lua: &Lua, reply: Reply) -> mlua::Result<Value> {
    Ok(match reply {
        Reply::Status(text) => Value::Table(lua.create_table_from([("ok", &*text)])?),
        Reply::Error(text) | Reply::Refusal(text) => {
            Value::Table(lua.create_table_from([("err", text)])?)
        }
        Reply::Integer(number) => Value::Number(number as f64),
        Reply::Bulk(bytes) => Value::String(lua.create_string(bytes)?),
        Reply::Nil | Reply::NilArray => Value::Boolean(false),
        Reply::Double(number) => Value::String(lua.create_string(double_text(number))?),
        Reply::Array(all) | Reply::Set(all) | Reply::Map(all) | Reply::Pairs(all) => {
            let table = lua.create_table()?;
            all.into_iter()
                .try_for_each(|reply| table.raw_push(to_lua(lua, reply)?))?;
            Value::Table(table)
        }
    })
}

/// A table may contain itself, or one large string many times.
#[expect(
    clippy::cast_possible_truncation,
    reason = "Redis drops the fraction too"
)]
fn from_lua(value: &Value, depth: usize, budget: &Budget) -> mlua::Result<Reply> {
    budget.charge(if depth > MAX_DEPTH { MAX_STEPS } else { 40.0 })?;
    let text = |table: &Table, name| {
        let text = table.raw_get::<Value>(name).ok()?;
        Some(excerpt(&text.as_string()?.as_bytes(), ERROR_WIDTH))
    };
    Ok(match value {
        Value::Boolean(true) => Reply::Integer(1),
        Value::Integer(number) => Reply::Integer(*number),
        Value::Number(number) => Reply::Integer(*number as i64),
        Value::String(bytes) => {
            budget.charge(bytes.as_bytes().len() as f64)?;
            Reply::Bulk(Bytes::copy_from_slice(&bytes.as_bytes()))
        }
        Value::Table(table) => match (text(table, "err"), text(table, "ok")) {
            (Some(error), _) => budget
                .charge(ERROR_WIDTH as f64)
                .map(|()| Reply::Error(error))?,
            (None, Some(status)) => budget
                .charge(ERROR_WIDTH as f64)
                .map(|()| Reply::Status(status.into()))?,
            (None, None) => {
                let items = table
                    .sequence_values()
                    .map(|item| from_lua(&item?, depth + 1, budget));
                Reply::Array(items.collect::<mlua::Result<_>>()?)
            }
        },
        _ => Reply::Nil,
    })
}

fn failure(error: &mlua::Error) -> Reply {
    match error {
        mlua::Error::MemoryError(_) => Reply::limit(AT_LIMIT),
        mlua::Error::CallbackError { cause, .. } => failure(cause),
        _ => Reply::error(format_args!(
            "the script has failed: {}",
            excerpt(error.to_string().as_bytes(), ERROR_WIDTH)
        )),
    }
}

/// Compiled once, which saves most of the time of a short script.
static SANDBOX: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let lua = Lua::new();
    let sandbox = lua
        .load(include_str!("sandbox.lua"))
        .set_name("=sandbox")
        .into_function();
    sandbox
        .map(|function| function.dump(false))
        .unwrap_or_default()
});

const MAX_SOURCE: usize = 64 << 10;
const MAX_SCRIPTS: usize = 1_000;
const MAX_MEMORY: usize = 16 << 20;
/// An instruction is one step, and so is a byte that leaves Lua.
const MAX_STEPS: f64 = 5e6;
const MAX_TIME: Duration = Duration::from_secs(1);
const HOOK_EVERY: u32 = 100;
const MAX_DEPTH: usize = 32;
const ERROR_WIDTH: usize = 1_000;
const AT_LIMIT: &str = "the script has reached its limit of 5 million steps, 1 second or 16 MiB; \
                        nothing was written: do less in it, and use simpler patterns";
