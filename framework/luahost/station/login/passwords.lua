-- The passwords of station.login: checking them within the rate limits, changing them, and importing them.

local _, private = ...

local accounts = require "station.login.accounts"
local audit = require "station.login.audit"
local codes = require "station.login.codes"
local common = require "station.login.common"
local finish = require "station.login.finish"
local pages = require "station.login.pages"
local sessions = require "station.login.sessions"
local period, say, text = common.period, common.say, common.text

local passwords = {}

local max_password = 1024 -- bytes
local client_limit = { name = "failed logins for a client", max = common.max_failures, seconds = period }
-- Counts only unknown browsers. Once it is reached, each IP address gets only one attempt.
local site_limit = { name = "failed logins for the site", max = 200, seconds = period }

-- Returns a password in Unicode normal form, because keyboards may send "ü" as one code point or as two.
local function normalized(password)
  password = text(password)
  return #password <= 3 * max_password and utf8.normalize(password) or password -- anything longer is too long even after normalization
end

-- Reports whether a password is the name of its account or of the site, or a part of one, such as the "ada" of
-- "ada@example.com". It ignores case.
local function is_name(password, account_name)
  local wanted = utf8.key(password)
  local instance = private.call_field "instance" or "*"
  local names = { account_name, private.call_field "object", unpack(common.hosts()) }
  for _, name in ipairs(names) do
    name = utf8.key((name:gsub("^%*", instance))) or ""
    if name == wanted then return true end
    for part in name:gmatch("[^@]+") do
      if part == wanted then return true end
    end
    for part in name:gmatch("[^@.:]+") do
      if part == wanted then return true end
    end
  end
  return false
end

-- Returns the reason why a password cannot be chosen for the named account, or nil.
function passwords.problem(password, name)
  password = normalized(password)
  if not common.settings.passwords then return say "no_passwords" end
  if (utf8.len(password) or #password) < 8 then return say "short_password" end
  if #password > max_password then return say "long_password" end
  if common.is_on "allow_weak_passwords" then return nil end
  if private.is_common_password(password) then return say "common_password" end
  if is_name(password, name) then return say "name_as_password" end
end

function passwords.hash(password) return crypto.hash_password(normalized(password)) end
function passwords.proof(token, password) return crypto.hmac_sha256(token, normalized(password)) end

-- Adds a token and its proof to a grant, so that the browser becomes known.
function passwords.with_proof(password, grant)
  grant.token = crypto.random_token()
  grant.proof = passwords.proof(grant.token, password)
  return grant
end

-- Verifies a password. Password hashing is slow by design, so a known browser can be verified with a fast HMAC keyed by its secret token.
local function verify(password, account, browser, token)
  if browser and browser.proof then return crypto.constant_time_equal(browser.proof, crypto.hmac_sha256(token, password)) end
  if account and account.password then return crypto.verify_password(password, account.password) end
  crypto.hash_password(password) -- so that an unknown name takes as long as a wrong password
  return false
end

-- Checks the normalized password and the password as typed, because older versions of this module did not normalize passwords. Both
-- checks always run, so that a call that is aborted during the second one reveals nothing about the first.
local function matches(typed, account, browser, token)
  if account and account.imported then -- another system hashed the password as typed, and may have hashed an empty one
    return #typed <= max_password and verify(typed, account) and typed ~= ""
  end
  local password = normalized(typed)
  local as_normalized = #password <= max_password and verify(password, account, browser, token)
  local as_typed = typed ~= password and #typed <= max_password and verify(typed, account, browser, token)
  return as_normalized or as_typed
end

-- Checks a password, and returns the account, which must not be saved. Otherwise returns nil, a message and the status 401, 403 or 429.
local function first_factor(call, name, password)
  if not common.is_on "passwords" then return nil, say "no_passwords", 403 end
  local key = accounts.key(name)
  local browser, account, token = sessions.of_cookie(call)
  -- A token from login.issue or from a provider gets no counter of its own, because its holder may be able to get any number of them.
  if not browser or browser.api or browser.fixed or accounts.key(account.name) ~= key then browser, account = nil, state.get(key) end

  local own = "wrong " .. (browser and crypto.sha256(token) or call.ip and common.network(call.ip) or key) -- Unix sockets have no IP
  local is_under_attack = not browser and audit.count(site_limit, "wrong", 0) >= site_limit.max
  local tries = is_under_attack and 1 or client_limit.max
  local failures, seconds = audit.count(client_limit, own, 0)
  if failures >= tries then return nil, common.try_again("too_many_logins", seconds), 429 end

  -- Parallel guesses all get this far. The count after the slow hash decides which of them learn their result.
  local correct = matches(text(password), account, browser, token)
  failures, seconds = audit.count(client_limit, own, correct and 0 or 1, account and account.name)
  if failures >= tries then return nil, common.try_again("too_many_logins", seconds), 429 end
  if correct then return account end

  -- Every login starts a new counter for a browser, so one member could reach site_limit if known browsers
  -- counted for the site.
  if not browser then audit.count(site_limit, "wrong", 1) end
  return nil, say "wrong_login", 401
end

-- Returns the hash that replaces an imported one, or nil. bcrypt also accepts variants of a password with 72 bytes or a null byte, and
-- storing a variant would lock the user out.
local function upgraded(account, password)
  local is_inexact = #text(password) >= 72 or text(password):find("\0", 1, true)
  if account.imported and not (is_inexact and account.password:find("^%$2")) then return passwords.hash(password) end
end

-- Replaces an imported hash with the grant's.
function finish.methods.password(_, account, grant)
  if not grant.hash then return end
  account.password, account.imported = grant.hash, nil
  accounts.replace(account)
end

function passwords.check(call, name, password, code)
  local account, wrong, status = first_factor(call, name, password)
  if not account then return nil, wrong, status end
  if accounts.must_enroll(account) then return nil, say "factor_required", 403, "factor_required" end
  if account.factor or account.imported then
    local grant = { hash = upgraded(account, password) }
    account = accounts.existing(account.name)
    if account.factor then
      local is_accepted, refusal, code_status, reason = codes.accept(account, code)
      if not is_accepted then return nil, refusal, code_status, reason end
      accounts.save(account)
    end
    finish.methods.password(call, account, grant)
  end
  sessions.inherit(nil)
  audit.act_as(account.name)
  return account.name
end

pages.route({ "POST /login" }, function(request, call)
  common.check_origin(call)
  local account, wrong, status = first_factor(call, request.name, request.password)
  if not account then return pages.form(call, status, { wrong = wrong, name = request.name, back = request.back }) end
  local grant = { method = "password", back = request.back, hash = upgraded(account, request.password) }
  return finish.login(call, account.name, passwords.with_proof(request.password, grant))
end)

function passwords.set(call, name, password)
  local account, kept = accounts.existing(name), {}
  local wrong = passwords.problem(password, account.name)
  if wrong then return nil, wrong end
  local browser, owner, token = sessions.of_call(call)
  if browser and owner.name == account.name then
    audit.act_as(account.name)
    -- A first password would outlast the provider's session.
    if account.identities and not account.password and browser.ends > time.now() then return nil, say "needs_link" end
    browser.proof = nil -- it would accept the old password
    kept[crypto.sha256(token)] = browser
  end
  accounts.set_password(account, passwords.hash(password), kept)
  audit.change("password changed", account.name)
  return true
end

function finish.methods.change(_, account, grant)
  accounts.set_password(account, grant.hash)
  audit.change("password changed", account.name)
end

-- The station hides cookies from a form that another site submits, so such a request is not logged in.
pages.route({ "GET /login/password", "POST /login/password" }, function(request, call)
  if not common.settings.passwords then fail(403, "no_passwords", say "no_passwords") end
  common.check_origin(call)
  local name = sessions.user(call)
  if not name then return pages.login(call) end
  local function respond(status, wrong)
    local changed = call.method ~= "POST" and request.changed ~= nil
    return pages.show(call, "change", say "change_title", { name = name, wrong = wrong, changed = changed }, status)
  end
  if call.method ~= "POST" then return respond(200) end

  local wrong = passwords.problem(request.new_password, name)
  if wrong then return respond(422, wrong) end
  local correct, refusal, status = first_factor(call, name, request.current_password)
  if not correct then return respond(status, status == 401 and say "wrong_password" or refusal) end
  -- This is a new login with a new token, so that a copy of the cookie stops working.
  local grant = { method = "change", back = "/login/password?changed=yes", hash = passwords.hash(request.new_password) }
  return finish.login(call, name, passwords.with_proof(request.new_password, grant))
end)

function passwords.add(name, password, role)
  local account, wrong = accounts.new(name, role)
  wrong = wrong or password and passwords.problem(password, account.name)
  if wrong then return nil, wrong end
  account.password = password and passwords.hash(password) or nil
  return accounts.add(account)
end

function passwords.import(name, hash, role)
  if not common.settings.passwords then return nil, say "no_passwords" end
  local account, wrong = accounts.new(name, role)
  wrong = wrong or private.hash_problem(text(hash))
  if wrong then return nil, wrong end
  account.password, account.imported = hash, true
  return accounts.add(account)
end

return passwords
