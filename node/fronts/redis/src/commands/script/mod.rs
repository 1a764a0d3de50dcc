//! Scripts in Lua 5.1, on the copy of one key.
//!
//! Each run has a new Lua state with only what `sandbox.lua` hands out, so it can neither reach
//! files or the network, nor leave anything behind for the next one.
//!
//! If another front changes the key meanwhile, the script runs again, and only its last run is
//! written. `pcall` catches neither a refusal nor the end of the budget.
//!
//! Unlike in Redis, `cjson.decode` takes only strict JSON in UTF-8, up to 127 levels deep, and a
//! returned number beyond 64 bits becomes the nearest number that fits.

mod budget;
mod cache;
mod libraries;
mod native;
mod pattern;
#[cfg(test)]
mod tests;
mod values;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use bytes::Bytes;
use mlua::chunk::ChunkMode;
use mlua::{Function, HookTriggers, Lua, LuaOptions, StdLib, Value, VmState};

use crate::entry::Entry;
use crate::resp::{Protocol, Reply};
use budget::{Budget, MAX_MEMORY};
pub(crate) use cache::ScriptCache;
use views::bytes::hex;

/// A script that compiles.
#[derive(Debug, Clone)]
pub(crate) struct Script {
    /// The source without its `#!lua` line.
    source: Bytes,
    pub(super) may_write: bool,
}

/// The state that the native functions share during one run.
struct Run {
    budget: Budget,
    key: Option<Bytes>,
    entry: RefCell<Entry>,
    may_write: bool,
    /// The form in which the script gets replies.
    protocol: Cell<Protocol>,
}

impl Script {
    fn new(source: &[u8]) -> Result<Self, Reply> {
        let first_line = source.split(|&byte| byte == b'\n').next();
        let shebang = first_line.filter(|line| line.starts_with(b"#!"));
        let script = Self {
            source: Bytes::copy_from_slice(&source[shebang.map_or(0, <[u8]>::len)..]),
            may_write: shebang.map_or(Ok(true), allows_writes)?,
        };
        let compiled = new_state().and_then(|lua| script.compile(&lua).map(drop));
        compiled.map_err(|error| failure(&error.to_string()))?;
        Ok(script)
    }

    /// Runs the script. As in Redis, writes made before an error are kept. After a refusal, the
    /// caller must discard the entry.
    pub(crate) fn run(&self, key: Option<&Bytes>, words: &[Bytes], entry: &mut Entry) -> Reply {
        let run = Rc::new(Run {
            budget: Budget::new(),
            key: key.cloned(),
            entry: RefCell::new(std::mem::take(entry)),
            may_write: self.may_write,
            protocol: Cell::new(Protocol::Resp2),
        });
        let reply = self.run_within(&run, words);
        let reply = reply.unwrap_or_else(|error| failure(&run.budget.explain(&error)));
        *entry = run.entry.take();
        run.budget.refusal().unwrap_or(reply)
    }

    pub(super) fn contains(&self, text: &str) -> bool {
        let mut windows = self.source.windows(text.len());
        windows.any(|window| window == text.as_bytes())
    }

    fn run_within(&self, run: &Rc<Run>, words: &[Bytes]) -> mlua::Result<Reply> {
        let lua = new_state()?;
        let script = self.compile(&lua)?;
        let globals = native::globals(&lua, run)?;
        for (name, all) in [("KEYS", run.key.as_slice()), ("ARGV", words)] {
            let list = lua.create_table_with_capacity(all.len(), 0)?;
            for bytes in all {
                list.raw_push(lua.create_string(bytes)?)?;
            }
            globals.raw_set(name, list)?;
        }
        script.set_environment(globals)?;
        let counted = Rc::clone(run);
        let triggers = HookTriggers::new().every_nth_instruction(HOOK_EVERY);
        lua.set_hook(triggers, move |_, _| {
            counted.budget.charge(HOOK_EVERY.into())?;
            Ok(VmState::Continue)
        })?;
        // Only Lua's own `pcall` returns an error that is a table.
        let pcall: Function = lua.globals().get("pcall")?;
        match pcall.call(script)? {
            (true, result) => values::to_reply(&result, run, 0),
            (false, Value::Error(error)) => Err(*error),
            (false, Value::String(text)) if text == "not enough memory" => {
                Err(run.budget.exhaust())
            }
            (false, error) => Ok(values::to_error(&error)),
        }
    }

    fn compile(&self, lua: &Lua) -> mlua::Result<Function> {
        // The parser of Lua 5.1 does not protect all of its strings from the collector.
        lua.gc_stop();
        let chunk = lua.load(&self.source[..]).set_name("@user_script");
        let compiled = chunk.set_mode(ChunkMode::Text).into_function();
        lua.gc_restart();
        compiled
    }
}

/// Checks a first line such as `#!lua flags=no-writes`. Its other flags change nothing here.
fn allows_writes(shebang: &[u8]) -> Result<bool, Reply> {
    let line = String::from_utf8_lossy(shebang);
    let mut words = line.split_whitespace();
    if words.next() != Some("#!lua") {
        return Err(Reply::error("Unexpected engine in script shebang"));
    }
    let mut may_write = true;
    for word in words {
        let flags = word.strip_prefix("flags=");
        let flags = flags.ok_or_else(|| Reply::error("Unknown lua shebang option"))?;
        for flag in flags.split_terminator(',') {
            match flag {
                "no-writes" => may_write = false,
                "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return Err(Reply::error("Unexpected flag in script shebang")),
            }
        }
    }
    Ok(may_write)
}

fn new_state() -> mlua::Result<Lua> {
    let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH;
    let lua = Lua::new_with(libraries, LuaOptions::new())?;
    lua.set_memory_limit(MAX_MEMORY)?;
    Ok(lua)
}

fn sha1_hex(bytes: &[u8]) -> String {
    hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref())
}

fn failure(why: &str) -> Reply {
    let why = values::one_line(why.as_bytes());
    Reply::error(format_args!("the script has failed: {why}"))
}

const HOOK_EVERY: u32 = 100;
