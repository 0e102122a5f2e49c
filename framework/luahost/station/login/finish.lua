-- Ends every login of station.login, and asks for the code if the account has a second factor.
--
-- A grant is a JSON table that says what a first factor has proved: { method, back, token, proof, fixed }, and the fields that its method
-- needs. `token` and `proof` are optional and belong to the new session.

local _, private = ...
local accounts = require "station.login.accounts"
local audit = require "station.login.audit"
local codes = require "station.login.codes"
local common = require "station.login.common"
local pages = require "station.login.pages"
local sessions = require "station.login.sessions"
local say = common.say

-- A method is a function(call, account, grant) that makes a login's changes to the account. It fails if the grant is no longer valid.
local finish = { methods = {} }

local pending_ttl = 600 -- seconds
-- Counted per account and client, so that someone who knows the password cannot block the user.
local pending_limit = { name = "logins that wait for a code", max = 20, seconds = pending_ttl }

local function complete(call, account, grant)
  audit.act_as(account.name)
  finish.methods[grant.method](call, account, grant)
  sessions.inherit(nil)
  sessions.set_cookie(call, account, grant.token or crypto.random_token(), { proof = grant.proof, fixed = grant.fixed })
  local must_enroll = accounts.must_enroll(account) and not grant.back:find("^/login/factor")
  return nil, 303, { Location = must_enroll and "/login/factor?back=" .. html.url(grant.back) or grant.back }
end

-- A pending login ends when this value changes.
local function stamp(account) return account and account.factor and crypto.sha256(account.factor.secret .. (account.password or "")) end

local function pending_key(token) return "login:pending:" .. crypto.sha256(token) end

-- Responds to a correct first factor, with a session or with a redirect to the page for the code.
function finish.login(call, name, grant)
  local account = accounts.existing(name)
  grant.back = common.local_path(grant.back)
  if not account.factor then return complete(call, account, grant) end

  local _, owner, known = sessions.of_cookie(call)
  local client = owner and owner.name == account.name and crypto.sha256(known) or common.client(call)
  local started, seconds = audit.count(pending_limit, "pending " .. client .. stamp(account), 1, account.name)
  if started >= pending_limit.max then fail(429, "too_many_logins", common.try_again("too_many_logins", seconds)) end
  local token = crypto.random_token()
  grant.name, grant.stamp, grant.ends = account.name, stamp(account), time.now() + pending_ttl
  state.set(pending_key(token), crypto.encrypt(token, json.encode(grant), private.tenant_host() or ""), { ttl = pending_ttl })
  call.cookies.pending_login = { value = token, max_age = pending_ttl }
  return nil, 303, { Location = "/login/code" }
end

-- Returns the grant and the account of a pending login, or nil.
local function pending(token)
  local encrypted = state.get(pending_key(token))
  local grant = encrypted and json.decode(crypto.decrypt(token, encrypted, private.tenant_host() or "") or "")
  local account = grant and accounts.find(grant.name)
  if account and grant.stamp == stamp(account) and grant.ends > time.now() then return grant, account end
end

pages.route({ "GET /login/code", "POST /login/code" }, function(request, call)
  common.check_origin(call)
  local token = common.text(call.cookies.pending_login)
  local grant, account = pending(token)
  if not grant then return pages.form(call, 401, { wrong = say "pending_over" }) end
  local is_accepted, wrong, status
  if call.method == "POST" then is_accepted, wrong, status = codes.accept(account, request.otp) end
  if not is_accepted then return pages.show(call, "code", say "code_title", { name = account.name, wrong = wrong }, status) end
  state.delete(pending_key(token))
  call.cookies.pending_login = nil
  return complete(call, account, grant)
end)

return finish
