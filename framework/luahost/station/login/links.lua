-- The password links of station.login, and the emails that carry them.

local accounts = require "station.login.accounts"
local audit = require "station.login.audit"
local common = require "station.login.common"
local finish = require "station.login.finish"
local pages = require "station.login.pages"
local passwords = require "station.login.passwords"
local sessions = require "station.login.sessions"
local signup = require "station.login.signup"
local urls = require "station.login.urls"
local say, text = common.say, common.text

local links = {}

local hour = 60 * 60
local link_ttl = 7 * 24 * hour
local request_limit = { name = "password links for an IP address", max = 10, seconds = hour }
-- Keep this below half of the station's emails_per_hour.
local email_limit = { name = "password links for the site", max = 40, seconds = hour }

-- Returns the random ID of a user's time in their role. It does not come back if the role or the name does.
local function term_of(name)
  local account = accounts.existing(name)
  if not account.term then
    account.term = crypto.random_token(12)
    accounts.save(account)
  end
  return account.term
end

-- Works like login.link, but the new link replaces the previous one only when the caller saves the account.
local function new_link(call, account, creator)
  urls.check(call)
  local token = crypto.random_token()
  account.link = { hash = crypto.sha256(token), ends = time.now() + link_ttl }
  if creator and creator ~= account.name then
    account.link.by, account.link.term = crypto.encrypt(token, creator), term_of(creator) -- a removed name must not stay readable
  end
  local base, is_guess = urls.base(call, creator ~= nil)
  return urls.link(base, account.name, token), is_guess
end

-- Saves an account with a new link, and records the event in the audit log. Returns the results of new_link.
local function issue(call, account, creator, event)
  local link, is_guess = new_link(call, account, creator)
  accounts.save(account)
  audit.change(event, account.name)
  return link, is_guess
end

function links.create(call, name)
  local creator = sessions.user(call)
  return issue(call, accounts.existing(name), creator, "password link created")
end

-- Ends all of an account's credentials, and returns a new link as links.create does.
function links.reset(call, name)
  local creator = sessions.user(call)
  local account = accounts.existing(name)
  account.factor = nil -- also ends its pending logins
  accounts.end_credentials(account)
  return issue(call, account, creator, "account reset")
end

-- Emails a link to the account's owner if that is possible, and reports whether the email was queued.
function links.mail(account, link)
  if not (common.settings.send_emails and account.name:find("@", 1, true)) then return false end
  return mail.send{ to = account.name, subject = say "email_subject", text = say("email_text", { link = link }) }
end

-- Any visitor can request a link, at most once an hour per account. The response does not reveal whether the account exists.
pages.route({ "POST /login/forgotten" }, function(request, call)
  if not common.settings.passwords then fail(403, "no_passwords", say "no_passwords") end -- or a mailbox could replace the provider
  urls.check(call) -- first, so that the response is the same for every name
  if text(request.name) == "" then
    return pages.form(call, 422, { wrong = say "enter_email", back = request.back })
  end
  local own = "resets " .. common.client(call)
  for key, limit in pairs{ [own] = request_limit, resets = email_limit } do
    local requests, seconds = audit.count(limit, key, 0)
    if requests >= limit.max then
      return pages.form(call, 429, { wrong = common.try_again("too_many_links", seconds), name = request.name, back = request.back })
    end
  end
  audit.count(request_limit, own, 1)

  local account, now = accounts.find(request.name), time.now()
  if account and (account.asked or 0) < now - hour and links.mail(account, (new_link(call, account))) then
    account.asked = now
    accounts.save(account)
    audit.change("password link requested", account.name)
    audit.count(email_limit, "resets", 1)
  end
  local asked = say("asked", { name = common.bounded(request.name) })
  return pages.form(call, 200, { asked = asked, name = request.name, back = request.back })
end)

local function is_valid(link, token)
  if not link or link.ends < time.now() or link.hash ~= crypto.sha256(token) then return false end
  if not link.by then return true end
  local creator = accounts.peek((crypto.decrypt(token, link.by)))
  return creator and creator.term == link.term
end

-- Returns the account that a password link belongs to, and fails unless the link is valid.
function links.invited(name, token)
  local account = accounts.find(name)
  if not is_valid(account and account.link, text(token)) then fail(410, "link_over", say "link_over") end
  return account
end

-- Uses up the link in grant.link, and stores the password in grant.hash, if there is one. The second factor stays.
function finish.methods.link(_, account, grant)
  links.invited(account.name, grant.link)
  accounts.end_credentials(account, grant.hash)
  audit.change("password link used", account.name)
end

pages.route({ "GET /login/{name}/{token}", "POST /login/{name}/{token}" }, function(request, call)
  common.check_origin(call)
  local name = urls.from_segment(request.name)
  local pending = signup.find(name, request.token)
  if pending then return signup.serve(pending, request, call) end

  local account, wrong = links.invited(name, request.token), nil
  if call.method == "POST" then
    wrong = passwords.problem(request.password, account.name)
    if not wrong then
      local grant = { method = "link", link = request.token, hash = passwords.hash(request.password) }
      return finish.login(call, account.name, passwords.with_proof(request.password, grant))
    end
  end
  local values = { name = account.name, wrong = wrong, token = request.token, providers = pages.provider_buttons() }
  return pages.show(call, "password", say "choose_title", values, wrong and 422)
end)

return links
