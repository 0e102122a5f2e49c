-- The page on which users of station.login set up, replace and turn off their second factor.

local _, private = ...
local accounts = require "station.login.accounts"
local audit = require "station.login.audit"
local codes = require "station.login.codes"
local common = require "station.login.common"
local pages = require "station.login.pages"
local sessions = require "station.login.sessions"
local say = common.say

local factor = {}

function factor.reset(name)
  local account = accounts.existing(name)
  if not account.factor then return end
  account.factor, account.link = nil, nil -- a link would now be enough to log in
  accounts.end_sessions(account)
  audit.change("second factor reset", account.name)
end

-- Returns the seed that a session is offered. It is stored only after a correct code, but must survive a reload while the user is in the
-- authenticator app. The second cookie keeps it from someone who has an earlier copy of the session.
local function offered_seed(call, token)
  local nonce = call.cookies.factor_setup or crypto.random_token()
  call.cookies.factor_setup = { value = nonce, max_age = 3600 }
  return codes.base32(crypto.hmac_sha256(token, "factor " .. nonce))
end

-- Returns what an authenticator app needs. A colon separates the two parts of the label, so neither may contain one.
local function setup(call, account, seed)
  local site = html.url((call.host:gsub(":%d+$", ""):gsub(":", " ")))
  local uri = "otpauth://totp/" .. site .. ":" .. html.url((account.name:gsub(":", " "))) .. "?secret=" .. seed .. "&issuer=" .. site
  return { qr = private.qr_code(uri), seed = codes.grouped(seed, " ") }
end

-- Saves and logs a change of the factor. Only this browser stays logged in, with a new token.
local function save(call, account, browser, change)
  audit.change(change, account.name)
  accounts.end_sessions(account)
  sessions.inherit(browser)
  sessions.set_cookie(call, account, crypto.random_token(), {})
  call.cookies.factor_setup = nil
end

pages.route({ "GET /login/factor", "POST /login/factor" }, function(request, call)
  common.check_origin(call)
  local browser, account, token = sessions.current(call)
  if not browser then return pages.login(call) end
  local values = { back = common.local_path(request.back or "/login") }
  if not sessions.is_recent(browser) then return pages.login_again(call, account.name, "/login/factor?back=" .. html.url(values.back)) end

  account = accounts.existing(account.name)
  local action, is_required = call.method == "POST" and request.action, accounts.requires_factor(account)
  if action == "enable" and account.factor and not call.cookies.factor_setup then action = nil end -- the user has reloaded the result
  if action == "enable" then
    local seed = offered_seed(call, token)
    local step = codes.step_of(seed, request.otp)
    if step then account.factor = { secret = seed, step = step } else values.wrong = say "wrong_code" end
  elseif action == "disable" and account.factor then
    if is_required then fail(403, "factor_required", say "factor_required") end
    account.factor = nil
    save(call, account, browser, "second factor turned off")
    return nil, 303, { Location = values.back }
  end

  if values.wrong or not account.factor or action == "replace" then
    values.setup = setup(call, account, offered_seed(call, token))
  elseif action == "enable" or action == "codes" then
    values.recovery = table.concat(codes.new_recovery(account.factor), "\n")
    save(call, account, browser, action == "enable" and "second factor set up" or "recovery codes replaced")
  else
    values.status, values.can_disable = say("factor_status", { count = codes.recovery_left(account.factor) }), not is_required
  end
  values.must_enroll = accounts.must_enroll(account)
  return pages.show(call, "factor", say "factor_title", values, values.wrong and 422)
end)

return factor
