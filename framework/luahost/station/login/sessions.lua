-- The sessions of station.login, and how a call's cookie, token or API key identifies its user.

local _, private = ...
local scratch, tenant_host = private.scratch, private.tenant_host

local accounts = require "station.login.accounts"
local audit = require "station.login.audit"
local base64url = require "station.login.base64url"
local common = require "station.login.common"
local text = common.text

local sessions = {}
local events = events -- a script may use this name for a global of its own

local day = 24 * 60 * 60
local session_ttl = 30 * day -- counted from the last visit, or from the login if that was at a provider
local max_age = 365 * day    -- counted from the login, however often the session is used
local recent = 15 * 60       -- seconds after a login in which the user can add or change credentials
local max_browsers = 50      -- per account; logging in on another browser logs out the oldest browser

-- Returns the event topic whose listeners are disconnected when a session or a key ends.
local function topic(hash) return "login:session:" .. hash end

-- A tenant's session or key works only on the host where it began, because clients keep sending it to a domain that has changed hands.
local function works_here(record)
  local host = tenant_host()
  return record and (not record.host or not host or record.host == host)
end

local function session(token, name)
  if not name then return nil end
  local hash = crypto.sha256(token)
  local account, browser = accounts.peek(name, hash)
  if works_here(browser) then return browser, account, token, hash end
end

-- Returns the browser record, account, token and token's hash for the login cookie, which holds a token and an account name. The cookie
-- outlives a logout, so the browser stays known and its owner can still log in while attackers are guessing passwords.
-- The account lacks its sessions, so it must not be saved.
function sessions.of_cookie(call) return session(text(call.cookies.login):match("^(%S+) (.+)$")) end

-- Returns a credential for the Authorization header. Its kind is "login" or "key".
function sessions.credential(kind, token, account) return kind .. "_" .. token .. "." .. base64url(account.name) end

-- Returns the kind, token and account name of the credential in the Authorization header, if the site accepts that kind.
local function bearer(call)
  local header = call.headers and call.headers.authorization
  if not header then return nil end
  local scheme, kind, token, name = text(header):match("^(%a+) +(%l+)_([%w_-]+)%.([%w_-]+)$")
  if not scheme or scheme:lower() ~= "bearer" and scheme:lower() ~= "token" then return nil end
  if kind == "login" or kind == "key" and common.is_on "api_keys" then return kind, token, (crypto.base64_decode(name)) end
end

-- Works like sessions.of_cookie, but prefers the Authorization header. An API key counts as a session with `is_key` that never ends.
function sessions.of_call(call)
  local kind, token, name = bearer(call)
  if not kind then return sessions.of_cookie(call) end
  if kind == "login" then return session(token, name) end
  local hash, account = crypto.sha256(token), accounts.peek(name)
  if works_here(account and account.keys and account.keys[hash]) then
    return { is_key = true, api = true, ends = math.huge }, account, token, hash
  end
end

-- Works like sessions.of_call, but only for a session that has not ended. Its user may still have to set up a second factor.
function sessions.current(call)
  local browser, account, token, hash = sessions.of_call(call)
  if not browser or common.is_mounted(call) then return nil end
  local now = time.now()
  if browser.ends < now or (browser.since or now) + max_age < now then return nil end
  audit.act_as(account.name)
  return browser, account, token, hash
end

function sessions.is_recent(browser) return (browser.since or 0) > time.now() - recent end

function sessions.has_key(call) return bearer(call) == "key" end

-- Fails if the running call presents an API key.
function sessions.refuse_key()
  local has_key = common.settings.api_keys and sessions.has_key{ headers = private.headers() }
  if has_key then fail(403, "key_not_allowed", common.say "key_not_allowed") end
end

local function update(name, hash, field, value)
  local account = accounts.existing(name)
  account.browsers[hash][field] = value
  accounts.save(account)
end

-- Postpones the end of a session that is in use, at most once a day.
local function extend(call, name, hash, browser)
  local now = time.now()
  if not browser.since then -- an older release began it, so its age starts now, but not as a recent login
    browser.since = math.floor(now) - recent
    update(name, hash, "since", browser.since)
  end
  if browser.ends >= now + session_ttl - day then return end
  update(name, hash, "ends", now + session_ttl)
  if not browser.api then call.cookies.login = call.cookies.login end
end

function sessions.user(call)
  local browser, account, _, hash = sessions.current(call)
  if not browser or accounts.must_enroll(account) then return nil end
  events.attach(topic(hash))
  events.attach(accounts.topic(account.name))
  -- Older releases did not mark a provider's sessions, so the account's credentials count too.
  if not common.settings.passwords or account.identities and not account.password then browser.fixed = true end
  if call.method then scratch().parent = browser end -- a test function's own table has no method
  local can_extend = not (browser.fixed or browser.is_key or call.listener) -- a socket cannot set cookies
  if can_extend then extend(call, account.name, hash, browser) end
  return account.name, account.role
end

-- Sets the session from which this call's new sessions inherit their login time and a fixed end, so that renewing a session gains neither.
-- It is the session that login.user found, or nil once the user has presented credentials.
function sessions.inherit(parent) scratch().parent = parent end

local function forget(account, hash)
  account.browsers[hash] = nil
  events.close(topic(hash))
end

-- Adds a session to an account, and saves the account.
local function add(account, token, browser)
  local now, count, oldest = time.now(), 0, nil
  for hash, other in pairs(account.browsers) do
    if (other.api or other.fixed) and other.ends < now then -- neither kind counts as a known browser
      account.browsers[hash] = nil
    else
      count = count + 1
      if not oldest or other.ends < account.browsers[oldest].ends then oldest = hash end
    end
  end
  if count >= max_browsers then forget(account, oldest) end
  local parent = scratch().parent or { since = math.floor(now) }
  browser.since, browser.ends, browser.host = parent.since, now + session_ttl, tenant_host()
  if parent.fixed then browser.fixed, browser.ends = true, parent.ends end
  account.browsers[crypto.sha256(token)] = browser
  accounts.save(account)
end

-- Replaces the session of the call's cookie, and saves the account.
function sessions.set_cookie(call, account, token, browser)
  local _, owner, _, former = sessions.of_cookie(call)
  if former and owner.name == account.name then
    forget(account, former)
  elseif former then
    owner = accounts.existing(owner.name)
    forget(owner, former)
    accounts.save(owner)
  end
  add(account, token, browser)
  call.cookies.login = token .. " " .. account.name
end

function sessions.issue(account)
  local token = crypto.random_token()
  add(account, token, { api = true })
  return sessions.credential("login", token, account)
end

function sessions.revoke_key(name, hash)
  local account = accounts.existing(name)
  if not (account.keys and account.keys[hash]) then return end
  audit.change("API key revoked", account.name, { key_name = account.keys[hash].name })
  account.keys[hash] = nil
  accounts.replace(account)
  events.close(topic(hash))
end

function sessions.revoke(call)
  local browser, account, _, hash = sessions.of_call(call)
  if not browser then return end
  audit.act_as(account.name)
  if browser.is_key then return sessions.revoke_key(account.name, hash) end
  update(account.name, hash, "ends", 0)
  events.close(topic(hash))
  -- Chrome keeps even no-store pages in its back/forward cache until a cookie changes, and the login cookie does not change.
  if not browser.api and not call.listener then call.cookies.logout = { value = hash:sub(1, 8), max_age = 60 } end
end

return sessions
