-- The log entries of station.login: one for each change of credentials or roles, and one when a rate limit is reached.

local _, private = ...
local call_field, scratch = private.call_field, private.scratch

local audit = {}
local log = log -- a script may use this name for a global of its own

-- Attributes the rest of the call to a user who has presented a session or a credential.
function audit.act_as(name) scratch().user = name end

-- Describes the caller. Each kind has its own prefix, so an account named "operator" cannot pass for the operator.
local function actor()
  if scratch().user then return "user " .. scratch().user end
  if call_field "sender" then return "object " .. call_field "sender" end
  if call_field "user" then return "token " .. call_field "user" end
  if call_field("roles")[1] == "operator" then return "operator" end
  return call_field "host" and "visitor" or "script"
end

local function describe(name, fields)
  fields = fields or {}
  fields.account = name
  fields.by = actor()
  fields.ip = call_field "ip"
  return fields
end

-- Logs a change to the named account, unless the call fails. The optional fields must not contain a secret.
function audit.change(message, name, fields) private.log_change(message, describe(name, fields)) end

-- Adds 0 or 1 to a counter in memory, which a rollback does not undo, and logs the attempt that reaches the limit.
-- `limit` has `name`, `max` and `seconds`. Returns the previous count, and the seconds until the counter expires.
-- The account's name is optional. Never pass a name without an account: users type passwords into the wrong field.
function audit.count(limit, key, n, name)
  local before, seconds_left = private.count(key, n, limit.seconds)
  if n == 1 and before + 1 == limit.max then
    log.warning("limit reached: " .. limit.name, describe(name, { max = limit.max, seconds = limit.seconds }))
  end
  return before, seconds_left
end

return audit
