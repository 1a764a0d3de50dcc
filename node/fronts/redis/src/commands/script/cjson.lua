-- Returns `cjson` with the settings that it has in Redis.
local native, linear_gsub = ...
local null, concat, floor = native.null, table.concat, math.floor

local ESCAPES = {
  ['"'] = '\\"', ["\\"] = "\\\\", ["/"] = "\\/", ["\127"] = "\\u007f",
  ["\b"] = "\\b", ["\f"] = "\\f", ["\n"] = "\\n", ["\r"] = "\\r", ["\t"] = "\\t",
}
for byte = 0, 31 do
  local letter = string.char(byte)
  ESCAPES[letter] = ESCAPES[letter] or string.format("\\u%04x", byte)
end

-- Returns nil for an object, which an empty table is too.
local function array_length(value)
  local length, count = 0, 0
  for key in next, value do
    if type(key) ~= "number" or key < 1 or key ~= floor(key) then return nil end
    length, count = key > length and key or length, count + 1
  end
  if length > 10 and length > 2 * count then
    error("Cannot serialise table: excessively sparse array", 0)
  end
  return length > 0 and length or nil
end

local function encode(value, depth)
  local kind = type(value)
  if value == nil or value == null then
    return "null"
  elseif kind == "boolean" or (kind == "number" and value - value == 0) then
    return tostring(value)
  elseif kind == "string" then
    native.charge(#value / 2)
    return '"' .. linear_gsub(value, '[%c"/\\]', ESCAPES) .. '"'
  elseif kind ~= "table" then
    error("Cannot serialise " .. kind, 0)
  elseif depth > 1000 then
    error("Cannot serialise, excessive nesting", 0)
  end
  local pieces, length = {}, array_length(value)
  if length then
    for index = 1, length do pieces[index] = encode(rawget(value, index), depth + 1) end
    return "[" .. concat(pieces, ",") .. "]"
  end
  for key, field in next, value do
    -- The concatenation fails for a key that is neither a string nor a number.
    pieces[#pieces + 1] = encode(key .. "") .. ":" .. encode(field, depth + 1)
  end
  return "{" .. concat(pieces, ",") .. "}"
end

return setmetatable({
  null = null,
  decode = native.decode_json,
  encode = function(value) return encode(value, 1) end,
}, {
  __index = function() native.refuse("the settings of cjson") end,
})
