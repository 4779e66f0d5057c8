-- The table `redis`, with the checks and error texts of Redis 7.0.
local shared = ...
local ask, send, SEND = shared.ask, shared.send, shared.SEND
local error, select, type, format, rawSha1hex = error, select, type, string.format, redis.sha1hex

-- The protocol version in which the script sees replies.
shared.version = 2

local function fail(message)
  error({ err = "ERR " .. message })
end

local function isText(value)
  return type(value) == "string" or type(value) == "number"
end

-- The library converts each null to false. In RESP3 it is nil.
local function withNils(reply)
  if type(reply) ~= "table" then return reply or nil end
  for at = 1, #reply do reply[at] = withNils(reply[at]) end
  return reply
end

-- "%d" is several times faster, but has 32 bits, and no -0.
local function numberText(number)
  return format(number > 0 and number < 2 ^ 31 and number % 1 == 0 and "%d" or "%.17g", number)
end

local function command(...)
  local args, count = { ... }, select("#", ...)
  for at = 1, count do
    local kind = type(args[at])
    if kind == "number" then
      args[at] = numberText(args[at])
    elseif kind ~= "string" then
      return { err = "ERR Lua redis lib command arguments must be strings or integers" }
    end
  end
  for at = 1, count do send(SEND.argument, args[at]) end
  if shared.version == 2 then return ask("command", "2") end
  return withNils(ask("command", "3"))
end

redis.pcall = command

function redis.call(...)
  local reply = command(...)
  if type(reply) == "table" and reply.err then error(reply) end
  return reply
end

local WRONG_ARGUMENTS = "ERR wrong number or type of arguments"

function redis.status_reply(...)
  if select("#", ...) ~= 1 or type((...)) ~= "string" then return { err = WRONG_ARGUMENTS } end
  return { ok = ... }
end

-- The first word is the error code. A single word gets the code ERR.
function redis.error_reply(...)
  if select("#", ...) ~= 1 or type((...)) ~= "string" then return { err = WRONG_ARGUMENTS } end
  local text = (...):match("^%-?(%Z*)")
  local code, message = text:match("^([^ ]*) (.*)")
  local trimmed = (message or text):match("[^\r\n].*") or ""
  return { err = (code or "ERR") .. " " .. (trimmed:match("^.*[^\r\n]") or "") }
end

function redis.sha1hex(...)
  if select("#", ...) ~= 1 then fail("wrong number of arguments") end
  return rawSha1hex(isText(...) and ... or "")
end

function redis.setresp(...)
  if select("#", ...) ~= 1 then fail("redis.setresp() requires one argument.") end
  local version = tonumber(...)
  if version ~= 2 and version ~= 3 then fail("RESP version must be 2 or 3.") end
  shared.version = version
end

function redis.log(...)
  if select("#", ...) < 2 then fail("redis.log() requires two arguments or more.") end
  local level = tonumber((...))
  if level == nil then fail("First argument must be a number (log level).") end
  if level < redis.LOG_DEBUG or level > redis.LOG_WARNING then fail("Invalid debug level.") end
end

redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = "7.0.15", 0x07000f
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3

function redis.replicate_commands() return true end
function redis.set_repl() end
function redis.breakpoint() return false end
function redis.debug() end
function redis.acl_check_cmd() return true end
