-- Logins through a provider, for station.login. This file maps identities to accounts, and oauth.lua speaks the protocols.

local _, private = ...
local count = private.count

local accounts = require "station.login.accounts"
local audit = require "station.login.audit"
local base64url = require "station.login.base64url"
local common = require "station.login.common"
local finish = require "station.login.finish"
local links = require "station.login.links"
local oauth = require "station.login.oauth"
local pages = require "station.login.pages"
local sessions = require "station.login.sessions"
local period, say, text = common.period, common.say, common.text

local providers = {}

local attempt_ttl = 600 -- seconds for logging in at a provider
local max_back = 400    -- bytes of a path to return to, which must fit in a cookie
local failure_limit = { name = "failed logins at a provider", max = common.max_failures, seconds = period }

-- Fails with a text for the visitor. The optional reason goes only to the log.
local function refuse(provider, status, key, reason)
  if reason then log.warning("cannot log in with " .. provider.name .. ": " .. reason) end
  fail(status, key, say(key, { provider = provider.label }))
end

-- Adds an account for an unknown identity if the site wants one. It never returns an existing account, whatever the claims say.
local function sign_up(provider, claims)
  if not provider.account then refuse(provider, 403, "provider_unknown", "the identity is not connected to an account") end
  if accounts.is_removed_identity(provider.issuer, claims.sub) then
    refuse(provider, 403, "provider_unknown", "the identity belongs to a removed account; release that account's name")
  end
  local name, role = provider.account(claims)
  if not name then
    local names = {} -- the values are personal data
    for claim, value in pairs(claims) do table.insert(names, claim .. " (" .. type(value) .. ")") end
    refuse(provider, 403, "provider_unknown", "the function account returned no name for the claims " .. table.concat(names, ", "))
  end
  local account, problem = accounts.new(name, role)
  if not account then refuse(provider, 403, "provider_unknown", problem) end
  accounts.connect(account, provider.issuer, claims.sub)
  accounts.add(account)
  return account
end

-- Fails unless the call comes from a recent login to an account. An identity can log in, so connecting one would make any session recent.
local function check_session(call, provider, name)
  if sessions.user(call) ~= name or not sessions.is_recent(sessions.current(call)) then refuse(provider, 401, "provider_failed") end
end

-- Returns the name of the account that verified claims log in to. The attempt's cookie is not signed, so its name proves nothing.
local function account_for(call, provider, attempt, claims)
  if attempt.token then return links.invited(attempt.name, attempt.token).name end
  if not attempt.name then return (accounts.owner_of(provider.issuer, claims.sub) or sign_up(provider, claims)).name end
  check_session(call, provider, attempt.name)
  return attempt.name
end

-- Connects the grant's identity if the user has a link or a session. Otherwise the identity must still belong to the account.
function finish.methods.provider(call, account, grant)
  local provider = grant.provider
  local owner = accounts.owner_of(provider.issuer, grant.subject)
  if owner and owner.name ~= account.name then refuse(provider, 409, "provider_taken") end
  if grant.link then
    finish.methods.link(call, account, grant)
  elseif grant.connects then
    check_session(call, provider, account.name)
  elseif not owner then
    refuse(provider, 401, "provider_failed")
  end
  local former = (account.identities or {})[provider.issuer]
  if former and former ~= grant.subject then -- or a user whom the provider has disabled could switch to a private identity
    refuse(provider, 409, "provider_failed", "the account already has another identity at this provider; a password link replaces it")
  end
  accounts.connect(account, provider.issuer, grant.subject)
  if not former then audit.change("provider connected", account.name, { provider = provider.name }) end
end

local function callback_url(call, provider)
  if call.instance and not provider.relay then error("login.provider needs the option relay in a script with instances") end
  return (provider.relay or common.settings.address or (call.secure and "https://" or "http://") .. call.host) .. provider.path .. "/done"
end

-- Sends the visitor to the provider. Only a POST can connect an account, because another site cannot send one with cookies.
local function start_attempt(provider, request, call)
  common.check_origin(call)
  local attempt = { seed = crypto.random_token(), back = #text(request.back) <= max_back and text(request.back) or nil }
  if call.method == "POST" and request.token then
    attempt.name, attempt.token = links.invited(request.name, request.token).name, text(request.token)
  elseif call.method == "POST" then
    attempt.name, attempt.back = sessions.user(call), "/login"
    if not attempt.name then return pages.login(call) end
    if not sessions.is_recent(sessions.current(call)) then return pages.login_again(call, attempt.name, "/login") end
  end
  local url, problem = oauth.start(call, provider, attempt.seed, callback_url(call, provider))
  if not url then refuse(provider, 502, "provider_down", problem) end
  call.cookies[provider.cookie] = { value = base64url(json.encode(attempt)), max_age = attempt_ttl }
  return nil, 303, { Location = url, ["Cache-Control"] = "no-store" }
end

local function finish_attempt(provider, request, call)
  -- An image in a visitor's Markdown must not be redirected to a tenant's own domain.
  if (call.headers or {})["sec-fetch-dest"] == "image" then refuse(provider, 403, "provider_failed") end
  local elsewhere = oauth.began_at(call, text(request.state))
  if elsewhere then
    local query = {}
    for _, name in ipairs{ "code", "state", "error", "error_description" } do query[name] = request[name] and text(request[name]) end
    return nil, 303, { Location = elsewhere .. provider.path .. "/done?" .. html.url(query), ["Cache-Control"] = "no-store" }
  end
  local attempt = json.decode(crypto.base64_decode(text(call.cookies[provider.cookie])) or "")
  local seed = type(attempt) == "table" and text(attempt.seed) or ""
  if seed == "" or request.state ~= oauth.state(call, provider, seed) then
    refuse(provider, 401, "provider_failed", "the attempt has expired, was replaced by a newer one, or began on another host name")
  end

  local own = "provider " .. common.client(call)
  local failures, seconds = audit.count(failure_limit, own, 0)
  if failures >= failure_limit.max then fail(429, "too_many_logins", common.try_again("too_many_logins", seconds)) end
  if common.bounded(request.code) == "" then
    audit.count(failure_limit, own, 1)
    local reason = text(request.error) .. " " .. text(request.error_description)
    refuse(provider, 401, "provider_failed", "the provider sent no code: " .. reason:sub(1, 500))
  end
  local claims, problem, is_down = oauth.finish(call, provider, seed, callback_url(call, provider), text(request.code))
  if is_down then refuse(provider, 502, "provider_down", problem) end
  if claims and count("used " .. seed, 1, attempt_ttl) > 0 then claims, problem = nil, "the callback was replayed" end
  if not claims then
    audit.count(failure_limit, own, 1)
    refuse(provider, 401, "provider_failed", problem)
  end

  local name = account_for(call, provider, attempt, claims)
  call.cookies[provider.cookie] = nil
  return finish.login(call, name, {
    method = "provider", back = attempt.back, fixed = true, subject = claims.sub, link = attempt.token, connects = attempt.name ~= nil,
    provider = { name = provider.name, label = provider.label, issuer = provider.issuer },
  })
end

local option_types = {
  issuer = "string", client_id = "string", secret = "string", label = "string", scope = "string", relay = "string", account = "function",
  authorize_url = "string", token_url = "string", user_url = "string", emails_url = "string",
}

local github = {
  authorize_url = "https://github.com/login/oauth/authorize", token_url = "https://github.com/login/oauth/access_token",
  user_url = "https://api.github.com/user", emails_url = "https://api.github.com/user/emails",
}

-- Raises an error at the script's call to login.provider.
local function expect(ok, problem) if not ok then error("login.provider: " .. problem, 4) end end

function providers.add(name, options)
  expect(type(name) == "string" and name:find("^%l[%l%d_-]*$"), 'the name must be a lowercase word, such as "google"')
  expect(type(options) == "table", "the second argument must be a table of options")
  local provider = { name = name, label = name:gsub("^.", string.upper), path = "/login/with/" .. name, cookie = "login_" .. name }
  for key, value in pairs(options) do
    expect(option_types[key], "there is no option '" .. tostring(key) .. "': see \"station docs login\"")
    expect(type(value) == option_types[key], key .. " must be a " .. option_types[key])
    provider[key] = value
  end
  expect(provider.client_id and provider.secret, "client_id and secret are required; secret is the name of one of the station's secrets")
  expect(not provider.relay or oauth.is_safe(provider.relay) and provider.relay:find("^%a+://[^/]+$"), "relay must be https://HOST")

  local has_urls = provider.authorize_url or provider.token_url or provider.user_url or provider.emails_url
  if provider.issuer then
    provider.scope = provider.scope or "openid email profile"
    expect((" " .. provider.scope .. " "):find(" openid "), 'scope must include openid, as in "openid email groups"')
    expect(oauth.is_safe(provider.issuer), "issuer must be an https URL")
    expect(not has_urls, "a provider with an issuer publishes its URLs; remove the options that end in _url")
  else
    expect(has_urls or name == "github", "set issuer for OpenID Connect, or authorize_url, token_url and user_url for OAuth 2")
    if name == "github" then provider.label, provider.scope = options.label or "GitHub", options.scope or "user:email" end
    for key, url in pairs(github) do
      if not has_urls then provider[key] = url end -- all or none, so that another server's tokens never go to github.com
      expect(oauth.is_safe(provider[key]) or key == "emails_url" and not provider[key], key .. " must be an https URL")
    end
    provider.issuer = provider.user_url -- which is what assigns the IDs
  end

  table.insert(pages.providers, provider)
  local path = provider.path
  pages.route({ "GET " .. path, "POST " .. path }, function(request, call) return start_attempt(provider, request, call) end)
  pages.route({ "GET " .. path .. "/done" }, function(request, call) return finish_attempt(provider, request, call) end)
end

return providers
