-- Runs one script: compiles it, sends its reply or error to the host, and resets what it may have
-- changed. Globals and libraries are read-only, so that leaves only the settings of `cjson`, of the
-- garbage collector and of random numbers.
local shared = ...
local ask, send, SEND, exact = shared.ask, shared.send, shared.SEND, shared.exact
local next, rawget, type = next, rawget, type

-- What to call after the script, by the name of the setting.
local resets = {}

for name, configure in pairs(cjson) do
  if name:find("^encode_") or name:find("^decode_") then
    local defaults = { configure() }
    local function reset() configure(unpack(defaults)) end
    cjson[name] = function(...)
      resets[name] = reset
      return shared.checked(name, shared.pcall(configure, ...))
    end
  end
end

local rawCollectgarbage = collectgarbage
local GC_DEFAULT_PERCENT = 200

local function resetCollector()
  rawCollectgarbage("setpause", GC_DEFAULT_PERCENT)
  rawCollectgarbage("setstepmul", GC_DEFAULT_PERCENT)
  rawCollectgarbage("restart")
end

function collectgarbage(...)
  resets.collector = resetCollector
  return shared.checked("collectgarbage", shared.pcall(rawCollectgarbage, ...))
end

local function field(value, name, kind)
  local content = rawget(value, name)
  return type(content) == kind and content
end

local sendValue

local function sendTable(value)
  if field(value, "err", "string") then return send(SEND.error, value.err) end
  if field(value, "ok", "string") then return send(SEND.status, value.ok) end
  if field(value, "double", "number") then return send(SEND.double, exact(value.double)) end
  if field(value, "big_number", "string") then return send(SEND.string, (value.big_number:gsub("[\r\n]", " "))) end
  local verbatim = field(value, "verbatim_string", "table")
  if verbatim and field(verbatim, "format", "string") and field(verbatim, "string", "string") then
    return send(SEND.verbatim, verbatim.string)
  end
  send(SEND.open, "")
  if field(value, "map", "table") then
    for key, each in next, value.map do
      sendValue(key)
      sendValue(each)
    end
    return send(SEND.map, "")
  end
  if field(value, "set", "table") then
    for member in next, value.set do sendValue(member) end
    return send(SEND.set, "")
  end
  for _, each in ipairs(value) do sendValue(each) end
  return send(SEND.array, "")
end

function sendValue(value)
  local kind = type(value)
  if kind == "string" then return send(SEND.string, value) end
  if kind == "number" then return send(SEND.integer, exact(value)) end
  if kind == "table" then return sendTable(value) end
  if value == true then return send(SEND.integer, exact(1)) end
  if value == false and shared.version == 3 then return send(SEND.integer, exact(0)) end
  return send(SEND.null, "")
end

-- By SHA-1. The host replaces the whole VM when its memory grows, which also bounds this cache.
local compiled = {}

local function compile(sha)
  local source = ask("source")
  local script, problem = loadstring(source, "@user_script")
  if script == nil then return nil, problem end
  local rewritten = ask("rewrite", source)
  compiled[sha] = rewritten ~= source and loadstring(rewritten, "@user_script") or script
  return compiled[sha]
end

local function describe(problem)
  problem = shared.caught(problem)
  local line = shared.position():match("%d+") or ""
  if type(problem) ~= "table" then return { "ERR " .. tostring(problem), line } end
  local text = rawget(problem, "err")
  return { (type(text) == "string" or type(text) == "number") and text or "ERR unknown error", line }
end

function __run_script()
  local sha = ask("start")
  local script, problem = compiled[sha], nil
  if script == nil then script, problem = compile(sha) end
  if script == nil then return ask("refuse", "ERR Error compiling script (new function): " .. problem) end

  local ok, result = shared.xpcall(script, describe)
  if ok then
    sendValue(result)
  elseif type(result) == "table" then
    ask("fail", result[1], result[2])
  else -- `describe` has failed, too
    ask("fail", "ERR " .. shared.caught(result), "")
  end

  shared.version = 2
  shared.resetRandom()
  for name, reset in next, resets do
    resets[name] = nil
    reset()
  end
end
