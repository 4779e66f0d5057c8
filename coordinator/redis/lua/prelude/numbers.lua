-- Corrects the functions of the standard library that use C's `long`, which has 32 bits in
-- WebAssembly and 64 in Redis. The original function still checks the arguments.
local shared = ...
local ask, checked, raise, pcall = shared.ask, shared.checked, shared.raise, shared.pcall
local select, type, unpack, floor = select, type, unpack, math.floor
local rawFormat, rawRep, rawTonumber, find, gsub = string.format, string.rep, tonumber, string.find, string.gsub

local function isSmall(value)
  local number = rawTonumber(value)
  return number == nil or (number >= 0 and number < 2 ^ 31)
end

-- The 8 bytes of a double. Numbers go to the host in this form, because it is exact.
local pack = struct.pack
local function exact(number)
  return pack("<d", number)
end
shared.exact = exact

-- Formats the large integers on the host, and passes them on as text.
local function formatLarge(template, ...)
  local args, count, at = { ... }, select("#", ...), 0
  template = gsub(template, "%%[-+ #%d.]*.", function(specifier)
    if specifier == "%%" then return end
    at = at + 1
    if isSmall(args[at]) or not find(specifier, "[diouxX]$") then return end
    args[at] = ask("format", specifier, exact(args[at]))
    return "%s"
  end)
  return rawFormat(template, unpack(args, 1, count))
end

function string.format(...)
  local text = checked("format", pcall(rawFormat, ...))
  local args = { ... }
  for at = 2, select("#", ...) do
    if not isSmall(args[at]) then return formatLarge(...) end
  end
  return text
end

function tonumber(...)
  local value, base = ...
  local number
  if base == nil and value ~= nil then
    number = rawTonumber(value)
  else
    number = checked("tonumber", pcall(rawTonumber, ...))
  end
  -- This C library takes "0x" without digits for a number.
  if number == 0 and find(value, "^%s*[-+]?0[xX]%s*$") and (rawTonumber(base) or 10) <= 16 then return nil end
  if number == nil or base == nil or rawTonumber(base) == 10 then return number end
  return rawTonumber(ask("parse", value, base))
end

-- As C's `int`: without the fraction, and with the lowest 32 bits.
local function toInt(number)
  local whole = number < 0 and -floor(-number) or floor(number)
  return (whole % 2 ^ 32 + 2 ^ 31) % 2 ^ 32 - 2 ^ 31
end

function string.rep(...)
  local text, count = ...
  if isSmall(count) then return checked("rep", pcall(rawRep, ...)) end
  return checked("rep", pcall(rawRep, text, toInt(rawTonumber(count))))
end

-- Redis's random numbers are those of POSIX's `lrand48`. The 48 bits of its state are kept in two
-- halves, so that all products are exact. Both are nil until a script needs them.
local high, low
local HALF = 2 ^ 24
local FACTOR_HIGH, FACTOR_LOW, INCREMENT = 0x5de, 0xece66d, 11
local RANDOM_MAX = 2 ^ 31 - 1

local function seed(number)
  local state = number % 2 ^ 32 * 2 ^ 16 + 0x330e
  high, low = floor(state / HALF), state % HALF
end

local function nextFraction()
  if high == nil then seed(ask("seed")) end
  local lowSum = low * FACTOR_LOW + INCREMENT
  high = (high * FACTOR_LOW + low * FACTOR_HIGH + floor(lowSum / HALF)) % HALF
  low = lowSum % HALF
  return floor((high * HALF + low) / 2 ^ 17) % RANDOM_MAX / RANDOM_MAX
end

function shared.resetRandom()
  high, low = nil, nil
end

local function intArgument(name, at, value)
  local number = rawTonumber(value)
  if number ~= nil then return toInt(number) end
  raise(rawFormat("bad argument #%d to '%s' (number expected, got %s)", at, name, type(value)))
end

function math.randomseed(number)
  seed(intArgument("randomseed", 1, number))
end

function math.random(...)
  local fraction, count = nextFraction(), select("#", ...)
  if count == 0 then return fraction end
  if count > 2 then raise("wrong number of arguments") end
  local first = count == 1 and 1 or intArgument("random", 1, (...))
  local last = intArgument("random", count, select(count, ...))
  if first > last then raise("bad argument #" .. count .. " to 'random' (interval is empty)") end
  return floor(fraction * toInt(last - first + 1)) + first
end
