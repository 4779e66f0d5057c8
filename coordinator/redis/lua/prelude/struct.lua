-- Gives `struct` integers of 64 bits. The original functions check the arguments, and handle all
-- other fields.
local shared = ...
local ask, checked, exact, pcall = shared.ask, shared.checked, shared.exact, shared.pcall
local rawPack, rawUnpack, rawSize = struct.pack, struct.unpack, struct.size

local LONGS = { l = "i8 ", L = "I8 ", T = "I8 " }
local INTEGER_BYTES = { b = 1, B = 1, h = 2, H = 2, i = 4, I = 4 }
local FLOAT_BYTES = { f = 4, d = 8 }
local ALIGNMENT_MAX = 8

local function widened(layout)
  return type(layout) == "string" and (layout:gsub("[lLT]", LONGS)) or layout
end

-- Parses a valid layout. Only integers and floats have `bytes`.
local function fieldsOf(layout)
  local fields, byteOrder, alignment = {}, "<", 1
  for letter, digits in layout:match("^%Z*"):gmatch("(.)(%d*)") do
    if letter == "<" or letter == ">" then
      byteOrder = letter
    elseif letter == "!" then
      alignment = tonumber(digits) or ALIGNMENT_MAX
    elseif letter ~= " " then
      local isInteger = INTEGER_BYTES[letter] ~= nil
      local bytes = isInteger and (tonumber(digits) or INTEGER_BYTES[letter]) or FLOAT_BYTES[letter]
      fields[#fields + 1] = {
        option = letter .. digits,
        byteOrder = byteOrder,
        isInteger = isInteger,
        bytes = bytes,
        alignment = math.max(math.min(bytes or 1, alignment), 1),
      }
    end
  end
  return fields
end

local function paddingBefore(field, offset)
  local mask = field.alignment - 1
  return bit.band(field.alignment - bit.band(offset, mask), mask)
end

function struct.size(layout)
  return checked("size", pcall(rawSize, widened(layout)))
end

function struct.pack(layout, ...)
  layout = widened(layout)
  checked("pack", pcall(rawPack, layout, ...))
  local values, at, pieces, offset = { ... }, 0, {}, 0
  for index, field in ipairs(fieldsOf(layout)) do
    if field.option ~= "x" then at = at + 1 end
    local piece = field.isInteger and ask("pack", field.byteOrder, field.bytes, exact(values[at]))
      or rawPack(field.byteOrder .. field.option, values[at])
    pieces[index] = ("\0"):rep(paddingBefore(field, offset)) .. piece
    offset = offset + #pieces[index]
  end
  return table.concat(pieces)
end

function struct.unpack(layout, data, start)
  layout = widened(layout)
  checked("unpack", pcall(rawUnpack, layout, data, start))
  local values, position = {}, math.floor(start or 1)
  for _, field in ipairs(fieldsOf(layout)) do
    local first, value = position + paddingBefore(field, position - 1), nil
    if field.isInteger then
      position = first + field.bytes
      value = tonumber(ask("unpack", field.byteOrder, field.option, string.sub(data, first, position - 1)))
    elseif field.option:find("^c0+$") then -- the previous value is the length
      position = first + math.floor(table.remove(values))
      local fits = position >= first and position <= #tostring(data) + 1
      if not fits then shared.raise("bad argument #2 to 'unpack' (data string too short)") end
      value = string.sub(data, first, position - 1)
    elseif field.option == "x" then
      position = first + 1
    else
      value, position = rawUnpack(field.byteOrder .. field.option, data, first)
    end
    values[#values + 1] = value
  end
  values[#values + 1] = position
  return unpack(values)
end
