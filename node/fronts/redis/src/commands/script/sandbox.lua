-- Runs before each script, in a Lua state of its own. Returns the globals of the script.
--
-- A hook counts the script's instructions, but it cannot interrupt a function that is written in C.
-- So those that can take long are charged before they run, or replaced.
local native = ...
local charge, command = native.charge, native.command
local rep, sort, insert, concat = string.rep, table.sort, table.insert, table.concat
local abs, floor, find, sub, gsub = math.abs, math.floor, string.find, string.sub, string.gsub

replace_patterns(native.find)
local function refused(name) return function() native.refuse(name) end end
string.gfind, string.dump = string.gmatch, nil

-- Redis skips arguments that are neither strings nor numbers.
local function as_text(value)
  return (type(value) == "string" or type(value) == "number") and value or ""
end

local function check_index(index)
  if index and not (abs(index) < 2 ^ 20) then native.refuse("an index beyond 2^20") end
end
function string.rep(text, times)
  charge(abs(times) / 10)
  return rep(text, times)
end
function table.sort(list, order)
  charge(#list * #list / 100)
  return sort(list, order)
end
function table.insert(list, ...)
  if select("#", ...) > 1 then check_index((...)) end
  return insert(list, ...)
end
function table.concat(list, separator, first, last)
  check_index(first)
  check_index(last)
  return concat(list, separator, first, last)
end

-- C's generator would give the same numbers at every front. This is that of Park and Miller.
local state
function math.randomseed(seed) state = floor(seed) % 2147483646 + 1 end
math.randomseed(native.seed)
function math.random(first, last)
  state = state * 48271 % 2147483647
  local fraction = state / 2147483647
  if not first then return fraction end
  if not last then first, last = 1, first end
  first, last = floor(first), floor(last)
  if first > last then error("bad argument to 'random' (interval is empty)", 2) end
  return first + floor(fraction * (last - first + 1))
end

-- Takes what `pcall` has returned. As in Redis, the error of a command becomes a string.
local function caught(has_succeeded, ...)
  if has_succeeded then return true, ... end
  local why = ...
  if type(why) == "userdata" then why = native.explain(why) end
  if type(why) == "table" and type(rawget(why, "err")) == "string" then why = why.err end
  -- This fails if the script was stopped.
  charge(why == "not enough memory" and 1 / 0 or 0)
  return false, why
end
local function handled(handler, has_succeeded, ...)
  if has_succeeded then return true, ... end
  return false, (handler(...))
end

local WRONG_ARGUMENT = "ERR wrong number or type of arguments"
local redis = {
  call = function(...)
    local reply = command(...)
    if type(reply) == "table" and reply.err then error(reply, 0) end
    return reply
  end,
  pcall = command,
  error_reply = function(text)
    if type(text) ~= "string" then return { err = WRONG_ARGUMENT } end
    if sub(text, 1, 1) == "-" then text = sub(text, 2) end
    return { err = find(text, " ", 1, true) and text or "ERR " .. text }
  end,
  status_reply = function(text)
    return type(text) == "string" and { ok = text } or { err = WRONG_ARGUMENT }
  end,
  sha1hex = function(value) return native.sha1hex(as_text(value)) end,
  log = function(level, ...)
    local words = { ... }
    for index = 1, select("#", ...) do words[index] = as_text(words[index]) end
    if level + 0 >= 2 then native.log(concat(words, " ")) end
  end,
  setresp = function(version)
    version = tonumber(version)
    if version ~= 2 and version ~= 3 then error("RESP version must be 2 or 3.", 2) end
    native.set_resp3(version == 3)
  end,
  -- Only the effects of a script are ever replicated.
  replicate_commands = function() return true end,
  set_repl = function(mode)
    if mode ~= 3 then native.refuse("writes that are not replicated") end
  end,
  breakpoint = function() return false end,
  debug = function() end,
  acl_check_cmd = refused("redis.acl_check_cmd"),
  REPL_NONE = 0, REPL_AOF = 1, REPL_REPLICA = 2, REPL_SLAVE = 2, REPL_ALL = 3,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REDIS_VERSION = "7.2.4", REDIS_VERSION_NUM = 0x070204,
}

local globals = {
  assert = assert, error = error, ipairs = ipairs, next = next, pairs = pairs,
  rawequal = rawequal, rawget = rawget, rawset = rawset, select = select,
  setmetatable = setmetatable, tonumber = tonumber, tostring = tostring, type = type,
  math = math, string = string, table = table, redis = redis, server = redis, _VERSION = _VERSION,
  pcall = function(...) return caught(pcall(...)) end,
  xpcall = function(body, handler) return handled(handler, caught(pcall(body))) end,
  unpack = function(list, first, last)
    check_index(first)
    check_index(last)
    return unpack(list, first, last)
  end,
}
globals._G = globals

-- A script that needs one of these is refused, because it would work in Redis.
local ONLY_IN_REDIS = {
  cmsgpack = true, collectgarbage = true, coroutine = true, gcinfo = true, getmetatable = true,
  load = true, loadstring = true, os = true, struct = true,
}

return setmetatable(globals, {
  __metatable = false,
  __newindex = function() error("Attempt to modify a readonly table", 2) end,
  __index = function(_, name)
    if name == "bit" then
      rawset(globals, name, native.load_bit())
    elseif name == "cjson" then
      rawset(globals, name, load_cjson(native, gsub))
    elseif ONLY_IN_REDIS[name] then
      native.refuse(name)
    else
      error("Script attempted to access nonexistent global variable '" .. name .. "'", 2)
    end
    return rawget(globals, name)
  end,
})
