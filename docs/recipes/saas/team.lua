-- scripts/team.lua
object.instances = { max = 5000, create = "setup", index = "summary", domain = "domain" }
object.host = "*.teams.example.com"
object.access = { GET = "public", POST = "public" } -- object.before checks the login
object.mounts = { ["/lists"] = "checklist" }
object.redact = { "hash" } -- of an imported password

local login = require "station.login"
local plans = require "plans"
local stripe = require "stripe"
local validate = require "station.validate"
local web = require "station.web"
local page, settings = embed "page.html", embed "settings.html"
route("GET /site.css", embed "lib/site.css" .. embed "lib/team.css")

login.layout = embed "lib/team.html"
login.api_keys = true
login.send_emails = true -- for invitations and "I forgot my password"
login.roles = { "admin" } -- the menu on the page "Members"
login.texts.name = "Email address"
login.texts.accounts = "Members"
login.texts.no_role = "member"
login.texts.role_required = "Only admins can change the settings."
object.error_page = html.render(login.layout, {
  title = "Error", main = '<h1>{{message}}</h1><p><a href="/">Back to your team</a><p><small>Reference: {{request_id}}</small>',
})

-- Optional providers. They return to the sign-up site, which relays to the team.
local relay = env.get("SSO_RELAY") or "https://teams.example.com"
if env.get("GITHUB_CLIENT_ID") and env.secret("GITHUB_CLIENT_SECRET") then
  login.provider("github", { client_id = env.get("GITHUB_CLIENT_ID"), secret = "GITHUB_CLIENT_SECRET", relay = relay })
end
if env.get("SSO_ISSUER") then
  login.provider("sso", {
    label = "SSO", issuer = env.get("SSO_ISSUER"), client_id = env.get("SSO_CLIENT_ID"), secret = "SSO_SECRET", relay = relay,
  })
end

-- The hash covers the account's record, so any login or change to the account ends the ticket. A restore keeps that record.
local function ticket_hash(token, name)
  local account = state.get("login:user:" .. utf8.key(name))
  return account and crypto.sha256(token .. objects.url() .. json.encode(account))
end

-- Creates the team and its first admin, and returns a ticket for /welcome.
function setup(request)
  local ok, problem = login.add(request.name, request.password or "", "admin")
  if not ok then fail(422, "bad_account", problem) end
  state.set("summary", { id = crypto.uuid(), owner = request.name, notes = 0 }) -- unlike the team's name, the ID is permanent
  local token = crypto.random_token()
  state.set("ticket", { name = request.name, hash = assert(ticket_hash(token, request.name)) }, { ttl = 60 })
  return { token = token }
end

-- Logs the owner in, because the sign-up site cannot set a cookie for this host.
web.route("GET /welcome", { access = "public" }, function(request, call)
  local ticket = state.get("ticket")
  if ticket and ticket.hash == ticket_hash(tostring(request.token), ticket.name) then
    state.delete("ticket")
    login.enter(call, ticket.name)
  end
  return nil, 303, { Location = "/" }
end)

local open = { login = true, logout = true, welcome = true, ["site.css"] = true } -- by the first segment of the route

-- Guards every other route, and the checklists with their sockets. web.route and checklist.lua use call.account.
function object.before(_, call)
  local section = call.route:match("/([^/]*)")
  if open[section] then return end
  if section == "internal" then
    if call.sender == "teams" or call.roles[1] == "operator" then return end
    fail(403, "internal", "You don't have access to this page.")
  end
  -- Otherwise, a leaked key could change the team's domain or its subscription.
  if section ~= "api" and login.has_key(call) then fail(403, "api_only", "API keys work only under /api.") end

  local name, role = login.user(call)
  if not name and section == "api" then fail(401, "key_required", "Send a valid API key as a bearer token.") end
  if not name then return login.page(call) end
  call.account = { name = name, role = role }
end

-- teams.lua calls this daily. With a TTL, an undo skips the key, and a restore cannot revive it for long.
local set_subscription = route("POST /internal/subscription", function(subscription)
  local key = "subscription:" .. subscription.id
  if subscription.has_ended then return state.delete(key) end
  state.set(key, subscription, { ttl = 7 * 86400 })
end)

local grants_pro = { active = true, trialing = true, past_due = true } -- Stripe is still retrying a payment that is past due

local function current_plan()
  local plan = { name = "Free", notes = state.get("summary").notes, subscriptions = state.list{ prefix = "subscription:" } }
  for _, row in ipairs(plan.subscriptions) do
    row.status = row.value.status:gsub("_", " ")
    if grants_pro[row.value.status] then plan.name, plan.is_pro = "Pro", true end
  end
  if stripe.enabled and not plan.is_pro then plan.limit, plan.is_full = plans.free_notes, plan.notes >= plans.free_notes end
  return plan
end

local function show(call, title, template, values, status)
  values.title = title
  values.user = call.account.name
  values.is_admin = call.account.role == "admin"
  values.plan = current_plan()
  values.main = html.render(template, values)
  return html.render(login.layout, values), status or 200, "text/html"
end

local function list_notes(request)
  local after = tostring(request.after):match("^note:%d+$")
  local rows, last = state.list{ prefix = "note:", reverse = true, limit = 20, after = after }
  local notes = json.array()
  for i, row in ipairs(rows) do notes[i] = row.value end
  return { notes = notes, after = last }
end

web.route("GET /api/notes", { access = "user" }, list_notes)

web.route("GET /{$}", { access = "user" }, function(request, call)
  local values = list_notes(request)
  for _, note in ipairs(values.notes) do note.initial = note.from:upper():match("%w") end
  values.lists = {}
  for i, id in ipairs(objects.list("checklist:team." .. call.instance .. ".")) do
    local name = id:match("[^.]+$")
    values.lists[i] = { name = name, label = name:gsub("-", " "):gsub("^%l", string.upper) }
  end
  return show(call, "Team " .. call.instance, page, values)
end)

local NOTE = { text = { max = 3000, label = "Your note" } }

local add_note = web.route("POST /{$}", { access = "user", input = NOTE }, function(note, call)
  if current_plan().is_full then
    fail(402, "plan_limit", "Your team has used its free notes. Upgrade to Pro to add more.")
  end
  local summary = state.get("summary")
  summary.notes = summary.notes + 1
  state.set("summary", summary)
  state.set(string.format("note:%08d", summary.notes), { from = call.account.name, text = note.text })
  return nil, 303, { Location = "/" }
end)

local LIST = { name = { max = 30, trim = true, pattern = "%w[%w -]*" } }

-- Opens a checklist, which exists from its first task.
web.route("GET /lists", { access = "user", input = LIST }, function(list)
  return nil, 303, { Location = "/lists/" .. list.name:lower():gsub(" +", "-") }
end)

local function origin(call) return (call.secure and "https://" or "http://") .. call.host end

local function show_settings(call, values, status)
  values.has_billing, values.price, values.origin = stripe.enabled, plans.pro_price, origin(call)
  values.host, values.domain = object.host:gsub("%*", call.instance), state.get("domain")
  values.works = values.domain and objects.url() == "https://" .. values.domain
  return show(call, "Settings", settings, values, status)
end

web.route("GET /settings", { access = { "admin" } }, function(request, call)
  return show_settings(call, { paid = request.paid ~= nil })
end)

web.route("POST /settings/checkout", { access = { "admin" } }, function(_, call)
  if current_plan().is_pro then return nil, 303, { Location = "/settings" } end
  local session = stripe.request("checkout/sessions", {
    mode = "subscription",
    ["line_items[0][price]"] = stripe.price,
    ["line_items[0][quantity]"] = "1",
    ["subscription_data[metadata][team_id]"] = assert(state.get("summary").id),
    success_url = origin(call) .. "/settings?paid=1",
    cancel_url = origin(call) .. "/settings",
  })
  return nil, 303, { Location = session.url }
end)

-- Opens Stripe's customer portal, where an admin can cancel, change the card and download invoices.
web.route("POST /settings/subscriptions/{id}", { access = { "admin" } }, function(request, call)
  local subscription = state.get("subscription:" .. request.id) or fail(404, "no_subscription", "This subscription has ended.")
  local session = stripe.request("billing_portal/sessions", { customer = subscription.customer, return_url = origin(call) .. "/settings" })
  return nil, 303, { Location = session.url }
end)

local DOMAIN = { domain = { trim = true, pattern = "%w[%w.-]*%.%a[%w-]+", message = "Enter a name such as team.your-company.com." } }

web.route("POST /settings/domain", { access = { "admin" } }, function(request, call)
  local input, _, problem = validate(request, DOMAIN) -- here, so that the page can show the problem in its form
  local domain, ours = input and input.domain:lower(), object.host:sub(2)
  if domain and (domain:find("%.[.-]") or domain:find("%.localhost$")) then problem = DOMAIN.domain.message end
  if domain and ("." .. domain):sub(-#ours) == ours then problem = "Enter a domain that you own." end
  if problem then return show_settings(call, { error = problem, typed = tostring(request.domain or "") }, 422) end
  state.set("domain", domain)
  return nil, 303, { Location = "/settings" }
end)

web.route("POST /settings/domain/remove", { access = { "admin" } }, function(_, call)
  local is_in_use = call.host == state.get("domain")
  state.delete("domain")
  return nil, 303, { Location = (is_in_use and "https://" .. object.host:gsub("%*", call.instance) or "") .. "/settings" }
end)

-- Adds users with their existing password hashes. If one is refused, none is added.
route("POST /internal/import", function(request)
  if type(request.users) ~= "table" then fail(422, "bad_users", "Send a list of users, each with a name and a hash.") end
  for i, user in ipairs(request.users) do
    local ok, problem = login.import(user.name, user.hash, user.role)
    if not ok then fail(422, "bad_user", ("User %d: %s"):format(i, problem)) end
  end
  return { imported = #request.users }
end)

local ada = { name = "ada@example.com", password = "correct horse" }
local function visit(target, form) return test.request(target, { form = form, visitor = true }) end

local function enters(token)
  visit("POST /logout")
  visit("GET /welcome?token=" .. token)
  return visit("GET /login/factor").status == 200
end

-- Creates the team and logs its owner in, with a second factor in case you require one.
local function sign_up()
  assert(enters(setup(ada).token))
  local seed = visit("GET /login/factor").body:match("<code.->(.-)</code>")
  assert(visit("POST /login/factor", { action = "enable", otp = crypto.totp(seed, time.now()) }).status == 200)
end

function test_a_ticket_works_once()
  local token = setup(ada).token
  local backup = state.get("ticket")
  assert(not enters("guess") and enters(token) and not enters(token))
  state.set("ticket", backup)
  assert(not enters(token))
end

function test_a_ticket_lasts_a_minute()
  local token = setup(ada).token
  test.advance(61)
  assert(not enters(token))
end

function test_a_ticket_ends_when_the_account_changes(_, call)
  local token = setup(ada).token
  login.set_password(call, ada.name, "another horse")
  assert(not enters(token))
  login.remove(ada.name)
  assert(not enters(token))
end

function test_pro_lifts_the_note_limit()
  setup(ada)
  stripe.enabled, plans.free_notes = true, 1
  local function can_post() return (pcall(add_note, { text = "Tea" }, { account = ada, body = "", form = {} })) end
  assert(can_post() and not can_post())
  set_subscription{ id = "sub_1", status = "active" }
  assert(can_post())
  test.advance(8 * 86400) -- without the daily call
  assert(not can_post())
end

function test_a_key_opens_only_the_api()
  sign_up()
  visit("POST /", { text = "Tea at five" })
  local key = visit("POST /login/keys", { action = "create", name = "Reports" }).body:match("key_[%w_.-]+")
  local program = { headers = { Authorization = "Bearer " .. key }, visitor = true, browser = "none" }
  assert(test.request("GET /api/notes", program).json.notes[1].text == "Tea at five")
  assert(test.request("GET /settings", program).status == 403)
  visit("POST /logout")
  assert(visit("GET /api/notes").json.code == "key_required")
end

function test_only_the_operator_imports_users()
  sign_up()
  local body = { users = { { name = "bob@example.com", hash = crypto.hash_password("old password") } } }
  assert(test.request("POST /internal/import", { json = body, visitor = true }).status == 403)
  assert(test.request("POST /internal/import", { json = body }).json.imported == 1)
  assert(visit("POST /login", { name = "bob@example.com", password = "old password" }).status == 303)
end

function test_only_members_can_post()
  sign_up()
  assert(visit("POST /", { text = "Tea at five" }).status == 303)
  visit("POST /logout")
  assert(visit("POST /", { text = "Tea at five" }).status == 401)
  assert(state.get("summary").notes == 1)
end

function test_a_logout_closes_the_checklist()
  sign_up()
  local list = test.connect("/lists/launch/live", { visitor = true })
  list:send{ add = "Order the cake" }
  list:send{ id = 1, done = true }
  assert(list:events()[2][1].done_by == ada.name and visit("GET /").body:find("/lists/launch"))
  visit("POST /logout")
  assert(not list:is_open() and visit("GET /lists/launch/live").status == 401)
end

function test_emails_a_password_link()
  setup(ada)
  local sent
  test.answer(function(email) sent = email end)
  visit("POST /login/forgotten", { name = ada.name })
  test.advance(0)
  assert(sent.text:find(".teams.example.com/login/ada%40example.com/", 1, true))
end

function test_only_admins_set_the_domain()
  sign_up()
  assert(visit("POST /settings/domain", { domain = "https://acme.com/" }).status == 422)
  assert(visit("POST /settings/domain", { domain = "other.teams.example.com" }).status == 422)
  visit("POST /settings/domain", { domain = "Team.Acme.com" })
  assert(visit("GET /settings").body:find("_station.team.acme.com", 1, true))
  login.add("bob@example.com", nil, "admin")
  login.set_role(ada.name, "member")
  for _, path in ipairs{ "domain", "domain/remove", "checkout", "subscriptions/sub_1" } do
    assert(visit("POST /settings/" .. path).status == 403)
  end
  assert(visit("GET /settings").status == 403)
end
