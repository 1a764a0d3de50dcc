//! The functions in Rust from which `sandbox.lua` builds the globals of a script.

use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use mlua::chunk::ChunkMode;
use mlua::{FromLuaMulti, IntoLuaMulti, Lua, LuaString, Table, Value, Variadic};

use super::values::{one_line, to_lua, to_word};
use super::{Run, libraries, pattern, sha1_hex};
use crate::commands::{Command, Outcome, Writes, time};
use crate::resp::{Protocol, Reply};
use listener::Throttle;

/// Collects native functions that have access to the current run.
struct Functions<'a> {
    lua: &'a Lua,
    run: &'a Rc<Run>,
    table: Table,
}

pub(super) fn globals(lua: &Lua, run: &Rc<Run>) -> mlua::Result<Table> {
    let table = lua.create_table_from([("seed", fastrand::i32(..))])?;
    let native = Functions { lua, run, table };
    native.add("charge", |_, run, steps| run.budget.charge(steps))?;
    native.add("explain", |_, run, error: Value| {
        Ok(error.as_error().map(|error| run.budget.explain(error)))
    })?;
    native.add("refuse", |_, run, what: LuaString| {
        let what = one_line(&what.as_bytes());
        let message = format_args!("a script cannot use {what}; nothing was written");
        Err::<(), _>(run.budget.stop(Reply::unsupported(message)))
    })?;
    native.add("command", |lua, run, words: Variadic<Value>| {
        let reply = call(run, &words).unwrap_or_else(|error| error);
        if reply.is_refusal() {
            return Err(run.budget.stop(reply));
        }
        run.budget.charge(reply.size() as f64 / 10.0)?;
        to_lua(lua, reply, run.protocol.get())
    })?;
    native.add("set_resp3", |_, run, is_on| {
        run.protocol.set(if is_on {
            Protocol::Resp3
        } else {
            Protocol::Resp2
        });
        Ok(())
    })?;
    native.add("sha1hex", |_, run, text: LuaString| {
        run.budget.charge(text.as_bytes().len() as f64 / 10.0)?;
        Ok(sha1_hex(&text.as_bytes()))
    })?;
    native.add("log", |_, _, text: LuaString| {
        log(&text.as_bytes());
        Ok(())
    })?;
    native.add("find", |lua, run, words| {
        pattern::find(lua, &run.budget, words)
    })?;
    native.add("decode_json", |lua, run, text| {
        libraries::decode_json(lua, &run.budget, &text)
    })?;
    native.add("load_bit", |lua, _, ()| libraries::bit(lua))?;
    native.table.raw_set("null", Value::NULL)?;
    let sandbox = lua.load(&**SANDBOX).set_mode(ChunkMode::Binary);
    sandbox.call(native.table)
}

impl Functions<'_> {
    fn add<A: FromLuaMulti, R: IntoLuaMulti>(
        &self,
        name: &str,
        function: impl Fn(&Lua, &Run, A) -> mlua::Result<R> + 'static,
    ) -> mlua::Result<()> {
        let run = Rc::clone(self.run);
        let function = move |lua: &Lua, arguments| function(lua, &run, arguments);
        self.table
            .raw_set(name, self.lua.create_function(function)?)
    }
}

/// Runs a command for `redis.call`.
fn call(run: &Run, values: &[Value]) -> Outcome {
    let word = |value| {
        let not_a_word = || Reply::error("the arguments of a command must be strings or numbers");
        let word = to_word(value).ok_or_else(not_a_word)?;
        // The copy of the key is outside of Lua's memory, so this limits its size.
        run.budget.charge(100.0 + word.len() as f64).ok();
        run.budget.refusal().map_or(Ok(word), Err)
    };
    let words = values.iter().map(word).collect::<Result<Vec<_>, _>>()?;
    let command = Command::of(&words)?;
    if command.name == "TIME" {
        return Ok(time());
    }
    let unsupported = || Reply::unsupported(format_args!("a script cannot call {}", command.name));
    let plan = command.plan(&words).ok_or_else(unsupported)??;
    if (plan.calls.iter()).any(|call| Some(&call.key) != run.key.as_ref()) {
        return Err(Reply::unsupported(
            "a script can use only KEYS[1], because other keys are on other nodes",
        ));
    } else if !run.may_write && plan.calls.iter().any(|call| call.writes != Writes::Never) {
        return Err(Reply::error(
            "Write commands are not allowed from read-only scripts.",
        ));
    }
    let entry = &mut run.entry.borrow_mut();
    let replies = plan.calls.iter().map(|call| call.run(entry));
    Ok(plan.combine.apply(replies.collect()))
}

/// Logs at most a line a second, for all scripts together.
fn log(text: &[u8]) {
    static LINES: Throttle = Throttle::new(Duration::from_secs(1));
    if let Some(more) = LINES.admit(String::new()) {
        tracing::info!("a script says: {}{more}", one_line(text));
    }
}

/// Compiled once, which saves most of the time of a short script.
static SANDBOX: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let source = concat!(
        "local function replace_patterns(...) ",
        include_str!("patterns.lua"),
        " end local function load_cjson(...) ",
        include_str!("cjson.lua"),
        " end ",
        include_str!("sandbox.lua")
    );
    let lua = Lua::new();
    let sandbox = lua.load(source).set_name("=sandbox").into_function();
    sandbox.map(|it| it.dump(false)).unwrap_or_default()
});
