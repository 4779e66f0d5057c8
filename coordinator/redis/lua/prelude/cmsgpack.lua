-- Makes `cmsgpack.pack` write numbers beyond 64-bit integers as floats. The library's build clamps
-- them to 2^63. Values without such a number go to the original function.
local shared = ...
local next, type, rawPack, packStruct = next, type, cmsgpack.pack, struct.pack

-- Deeper tables are packed as nil.
local LEVELS_MAX = 16
local NIL, FLOAT, DOUBLE = 0xc0, 0xca, 0xcb
-- The first byte for up to 15 items, and for a 16-bit count. The next one is for a 32-bit count.
local ARRAY, MAP = { 0x90, 0xdc }, { 0x80, 0xde }

local function hasHugeNumber(value, level)
  local kind = type(value)
  if kind == "number" then return value >= 2 ^ 63 or value < -2 ^ 63 end
  if kind ~= "table" or level == LEVELS_MAX then return false end
  for key, each in next, value do
    if hasHugeNumber(key, level + 1) or hasHugeNumber(each, level + 1) then return true end
  end
  return false
end

local function packNumber(number)
  local isFloat = struct.unpack("f", packStruct("f", number)) == number
  return isFloat and packStruct(">Bf", FLOAT, number) or packStruct(">Bd", DOUBLE, number)
end

local function header(firstBytes, count)
  if count <= 15 then return string.char(firstBytes[1] + count) end
  if count <= 0xffff then return packStruct(">BH", firstBytes[2], count) end
  return packStruct(">BI4", firstBytes[2] + 1, count)
end

local function pack(value, level)
  if type(value) == "number" and hasHugeNumber(value, level) then return packNumber(value) end
  if type(value) ~= "table" then return rawPack(value) end
  if level == LEVELS_MAX then return string.char(NIL) end
  local count, items = 0, {}
  for _ in next, value do count = count + 1 end
  local listed = 0
  for at in ipairs(value) do listed = at end
  if listed == count then
    for at = 1, count do items[at] = pack(value[at], level + 1) end
    return header(ARRAY, count) .. table.concat(items)
  end
  for key, each in next, value do items[#items + 1] = pack(key, level + 1) .. pack(each, level + 1) end
  return header(MAP, count) .. table.concat(items)
end

function cmsgpack.pack(...)
  local values = { ... }
  if not hasHugeNumber(values, -1) then return shared.checked("pack", shared.pcall(rawPack, ...)) end
  for at = 1, select("#", ...) do values[at] = pack(values[at], 0) end
  return table.concat(values)
end
