-- Sign-up with a verified email address, for station.login.
--
-- Requesting a link never looks at the accounts, so neither the response nor its time can reveal whether an address is
-- registered. Only the address's owner learns that, by opening the link.

local _, private = ...

local accounts = require "station.login.accounts"
local audit = require "station.login.audit"
local common = require "station.login.common"
local finish = require "station.login.finish"
local pages = require "station.login.pages"
local passwords = require "station.login.passwords"
local sessions = require "station.login.sessions"
local urls = require "station.login.urls"
local say, text = common.say, common.text

local signup = {}

local hour = 60 * 60
local link_ttl = 24 * hour
local max_fields = 1024 -- bytes of JSON

local recipient_limit = { name = "sign-up emails for a recipient", max = 3, seconds = hour }
local client_limit = { name = "sign-up emails for an IP address", max = 10, seconds = hour }

-- Two windows can fall within one hour. Twice this share still leaves room for the emails that reset passwords.
local function site_limit()
  local max = math.ceil(0.3 * private.emails_per_hour())
  return { name = "sign-up emails for the site", max = max, seconds = hour }
end

local function link_key(token) return "login:signup:" .. crypto.sha256(token) end

-- Reports whether a name is one plain address. Anything else could verify a name through another mailbox, as with
-- "ada@example.com <eve@example.org>", an encoded word, or a Unicode character that folds to an ASCII one.
local function is_address(name)
  local has_stray_dot = ("." .. name):find("%.[.@]")
  return utf8.key(name) ~= nil and name:find("^[%w._+'&-]+@[%w-]+%.[%w.-]*%w$") ~= nil and not has_stray_dot
end

-- Returns the counters to which an email adds.
local function counters_for(call, name)
  local mailbox = name:lower():gsub("%+.*@", "@") -- without its subaddress
  return {
    { limit = client_limit, key = "sign-ups from " .. common.client(call) },
    { limit = recipient_limit, key = "sign-ups to " .. mailbox },
    { limit = site_limit(), key = "sign-ups" },
  }
end

-- Implements login.sign_up.
function signup.start(call, name, fields)
  local base = urls.configured(call)
  if not base then error("login.sign_up requires object.host or login.address, so that links lead to this site") end
  fields = fields or {}
  if type(fields) ~= "table" or #json.encode(fields) > max_fields then
    error("login.sign_up: the fields must be a table of at most 1 KiB as JSON")
  end
  if not common.is_on "passwords" then return nil, say "no_passwords", 403 end
  name = common.trim(common.bounded(name))
  if not is_address(name) then return nil, say "bad_email", 422 end
  local counters = counters_for(call, name)
  for _, counter in ipairs(counters) do
    local emails, seconds_left = audit.count(counter.limit, counter.key, 0)
    if emails >= counter.limit.max then return nil, common.try_again("too_many_sign_ups", seconds_left), 429 end
  end

  local token = crypto.random_token()
  local email_text = say("sign_up_text", { link = urls.link(base, name, token) })
  if not mail.send{ to = name, subject = say "sign_up_subject", text = email_text } then
    return nil, say "email_failed", 503
  end
  for _, counter in ipairs(counters) do audit.count(counter.limit, counter.key, 1) end
  local pending = json.encode{ name = name, fields = fields }
  state.set(link_key(token), crypto.encrypt(token, pending), { ttl = link_ttl })
  return true
end

-- Returns the pending sign-up of a link, with its `name` and `fields`, or nil.
function signup.find(name, token)
  local encrypted = state.get(link_key(token))
  local pending = encrypted and json.decode(crypto.decrypt(token, encrypted) or "")
  if pending and pending.name == name then return pending end
end

-- Implements the default login.on_sign_up.
function signup.add_account(request, call)
  local is_added, problem = passwords.add(request.name, request.password)
  if not is_added then return nil, problem end
  return finish.login(call, request.name, passwords.with_proof(request.password, { method = "password" }))
end

-- Serves the page of a pending sign-up's link.
function signup.serve(pending, request, call)
  local function show_form(wrong)
    local values = { name = pending.name, wrong = wrong, token = request.token, fields = pending.fields }
    return pages.show(call, "password", say "choose_title", values, wrong and 422)
  end
  local is_available, unavailable = accounts.new(pending.name)
  if not is_available then return pages.form(call, 409, { name = pending.name, wrong = unavailable }) end
  if call.method ~= "POST" then return show_form() end
  local wrong = passwords.problem(request.password, pending.name)
  if wrong then return show_form(wrong) end

  local verified = {}
  for field, value in pairs(pending.fields) do verified[field] = value end
  verified.name = pending.name
  verified.password = text(request.password)
  audit.act_as(pending.name)
  sessions.inherit(nil)
  local body, status, headers = common.settings.on_sign_up(verified, call)
  local is_refused = body == nil and type(status) == "string"
  if is_refused then return show_form(status) end
  if (status or 200) < 400 then state.erase(link_key(request.token)) end
  return body, status, headers
end

return signup
