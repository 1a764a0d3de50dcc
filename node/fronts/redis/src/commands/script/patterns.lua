-- Replaces Lua's pattern matching by functions on top of a `find` that counts its steps.
local find = ...
local sub, concat, max = string.sub, table.concat, math.max
-- Its only pattern here takes one step for each byte.
local linear_gsub = string.gsub

local function captures(subject, first, last, ...)
  if not first then return nil end
  if select("#", ...) == 0 then return sub(subject, first, last) end
  return ...
end

local function expand(template, whole, ...)
  local all = { [0] = whole, ... }
  return (linear_gsub(template, "%%(.)", function(letter)
    local index = tonumber(letter)
    return index and (all[index] or error("invalid capture index", 0)) or letter
  end))
end

string.find = find

function string.match(subject, pattern, start)
  return captures(subject, find(subject, pattern, start))
end

function string.gmatch(subject, pattern)
  subject = sub(subject, 1)
  if sub(pattern, 1, 1) == "^" then pattern = "%" .. pattern end
  local start = 1
  local function advance(first, last, ...)
    start = first and max(first, last) + 1 or #subject + 2
    return captures(subject, first, last, ...)
  end
  return function()
    if start <= #subject + 1 then return advance(find(subject, pattern, start)) end
  end
end

function string.gsub(subject, pattern, replacement, most)
  subject, most = sub(subject, 1), tonumber(most) or 1 / 0
  if sub(pattern, 1, 1) == "^" and most > 1 then most = 1 end
  local pieces, count, copied, start = {}, 0, 0, 1
  local function replace(first, last, ...)
    if not first then return false end
    local whole, new = sub(subject, first, last), nil
    if type(replacement) == "function" then
      new = replacement(captures(subject, first, last, ...))
    elseif type(replacement) == "table" then
      new = replacement[captures(subject, first, last, ...)]
    else
      new = expand(replacement, whole, captures(subject, first, last, ...))
    end
    pieces[count + 1] = concat({ sub(subject, copied + 1, first - 1), new or whole })
    count, copied, start = count + 1, last, max(first, last) + 1
    return true
  end
  while count < most and start <= #subject + 1 and replace(find(subject, pattern, start)) do end
  return concat(pieces) .. sub(subject, copied + 1), count
end
