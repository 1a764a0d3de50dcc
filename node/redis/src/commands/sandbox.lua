-- Runs before each script, in a Lua state of its own. Returns the globals of the script.
--
-- A hook counts the script's instructions, but it cannot interrupt a function that is written in C.
-- So those that can take long are charged before they run.
local charge, is_spent, command = ...

local function length(value)
  return #tostring(value)
end

-- Matching backtracks: each quantifier can multiply its steps by the length of the subject.
local gsub = string.gsub
for _, name in ipairs({ "find", "match", "gmatch", "gsub" }) do
  local original = string[name]
  string[name] = function(subject, pattern, ...)
    if length(pattern) > 256 then error("a pattern has more than 256 bytes", 2) end
    local plain = gsub(tostring(pattern), "%%.", "x")
    local _, repeated = gsub(plain, "[*+-]", "")
    local _, optional = gsub(plain, "?", "")
    local _, scanning = gsub(tostring(pattern), "%%[b1-9]", "")
    local starts = string.sub(plain, 1, 1) == "^" and name ~= "gmatch" and 0 or 1
    if name == "find" and select(2, ...) then repeated, optional, scanning, starts = 0, 0, 0, 1 end
    local exponent = repeated + starts + math.min(scanning, 1)
    charge((length(subject) + 1) ^ exponent * 2 ^ optional * (length(pattern) + 1) / 100)
    return original(subject, pattern, ...)
  end
end
string.gfind, string.dump = nil, nil

local rep, sort, insert, concat = string.rep, table.sort, table.insert, table.concat
local original_unpack = unpack
local function check_index(index)
  if index and not (math.abs(index) < 2 ^ 20) then error("an index is out of range", 3) end
end
function string.rep(text, times)
  charge(math.abs(times) / 10)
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

local function unless_spent(...)
  if is_spent() then error("the script has reached its limit", 0) end
  return ...
end

return {
  assert = assert, error = error, ipairs = ipairs, next = next, pairs = pairs,
  rawequal = rawequal, rawget = rawget, rawset = rawset, select = select,
  setmetatable = setmetatable, tonumber = tonumber, tostring = tostring, type = type,
  math = math, string = string, table = table,
  pcall = function(...) return unless_spent(pcall(...)) end,
  unpack = function(list, first, last)
    check_index(first)
    check_index(last)
    return original_unpack(list, first, last)
  end,
  redis = {
    call = function(...)
      local reply = command(...)
      if type(reply) == "table" and reply.err then error(reply, 0) end
      return reply
    end,
    pcall = command,
    error_reply = function(text) return { err = text } end,
    status_reply = function(text) return { ok = text } end,
  },
}
