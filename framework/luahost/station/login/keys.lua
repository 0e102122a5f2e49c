-- The page on which users of station.login create and revoke their API keys.

local _, private = ...
local accounts = require "station.login.accounts"
local audit = require "station.login.audit"
local common = require "station.login.common"
local pages = require "station.login.pages"
local sessions = require "station.login.sessions"
local say, text = common.say, common.text

local max_keys = 20 -- per account

local function list(account)
  local rows = {}
  for hash, key in pairs(account.keys or {}) do
    local created = say("key_created", { date = time.iso(key.created):sub(1, 10) })
    table.insert(rows, { id = hash, name = key.name, host = key.host or false, created = created, revoke = say("revoke_key", key) })
  end
  table.sort(rows, function(a, b) return a.name < b.name end)
  return rows
end

-- Returns a new key, or nil and a message. Names are unique, so reloading the page creates no second key.
local function create(account, name)
  local rows, token = list(account), crypto.random_token()
  if not utf8.key(name) then return nil, say "bad_name" end
  if #rows >= max_keys then return nil, say("too_many_keys", { count = max_keys }) end
  for _, row in ipairs(rows) do
    if row.name == name then return nil, say("key_taken", row) end
  end
  account.keys = account.keys or {}
  account.keys[crypto.sha256(token)] = { name = name, created = math.floor(time.now()), host = private.tenant_host() }
  accounts.save(account)
  audit.change("API key created", account.name, { key_name = name })
  return sessions.credential("key", token, account)
end

pages.route({ "GET /login/keys", "POST /login/keys" }, function(request, call)
  if not common.is_on "api_keys" then fail(404, "no_such_path", "Page not found.") end
  common.check_origin(call)
  local user = sessions.user(call)
  if not user then return pages.login(call) end
  local action, values = call.method == "POST" and request.action, {}
  if action == "create" then
    if not sessions.is_recent(sessions.current(call)) then return pages.login_again(call, user, "/login/keys") end
    values.key, values.wrong = create(accounts.existing(user), common.trim(common.bounded(request.name)))
  elseif action == "revoke" then
    sessions.revoke_key(user, text(request.id))
    return nil, 303, { Location = "/login/keys" }
  end
  values.rows = list(accounts.peek(user))
  return pages.show(call, "keys", say "keys_title", values, values.wrong and 422)
end)
