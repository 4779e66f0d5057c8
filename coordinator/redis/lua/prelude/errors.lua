-- How scripts raise and catch errors. This file runs first, and passes its helpers on in `shared`.
--
-- The library reports the instruction limit as an ordinary error. So every function that catches
-- errors is wrapped here, and stops the script instead.
local shared = ...
local error, type, find, gsub = error, type, string.find, string.gsub
local rawPcall, rawXpcall, rawResume, rawLoad = pcall, xpcall, coroutine.resume, load

-- The library's `redis.pcall` and `redis.log` are the two ways to the host (vm.ts).
local ask = redis.pcall
shared.ask, shared.send = ask, redis.log
shared.pcall, shared.xpcall = rawPcall, rawXpcall

-- The script's own frame is at most this far below a frame of the prelude.
local LEVELS_MAX = 20

-- Where the script is, such as "user_script:3: ". Empty if a tail call has dropped its frame.
function shared.position()
  for level = 3, LEVELS_MAX do
    local _, position = rawPcall(error, "", level)
    if find(position, "^user_script:") then return position end
  end
  return ""
end

-- Raises an error as a function of Lua's standard library would.
function shared.raise(message)
  error(shared.position() .. message, 0)
end

-- Takes what `pcall` returns for the library function `name`, and returns its results or raises
-- its error.
function shared.checked(name, ok, ...)
  if ok then return ... end
  shared.raise((gsub(..., "to '%?'", "to '" .. name .. "'", 1)))
end

-- Returns an error as the script may see it.
local function caught(problem)
  if type(problem) ~= "string" then return problem end
  if find(problem, "Script killed by fuel limit", 1, true) then ask("kill") end
  return (gsub(problem, "__RLUA_E__:global%-read:(.*)", "Script attempted to access nonexistent global variable '%1'"))
end
shared.caught = caught

local function outcome(ok, ...)
  if ok then return ok, ... end
  return ok, caught((...))
end

-- Redis's `pcall` turns the error of a command, which is a table, into its text.
local function textOutcome(ok, ...)
  if ok then return ok, ... end
  local problem = ...
  if type(problem) == "table" and type(problem.err) == "string" then return ok, problem.err end
  return ok, caught(problem)
end

function pcall(...)
  return textOutcome(rawPcall(...))
end

function xpcall(action, handler)
  return outcome(rawXpcall(action, function(problem) return handler(caught(problem)) end))
end

function coroutine.resume(...)
  return outcome(shared.checked("resume", rawPcall(rawResume, ...)))
end

function load(...)
  return outcome(shared.checked("load", rawPcall(rawLoad, ...)))
end
