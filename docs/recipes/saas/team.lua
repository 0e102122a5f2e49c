-- scripts/team.lua
object.instances = { max = 5000, create = "setup", index = "summary", domain = "domain" }
object.host = "*.teams.example.com"
object.access = { GET = "public", POST = "public" } -- object.before checks the login
object.mounts = { ["/lists"] = "checklist" }

local login = require "station.login"
local validate = require "station.validate"
local page, settings = embed "page.html", embed "settings.html"
route("GET /site.css", embed "lib/site.css")

login.layout = embed "layout.html"
login.send_emails = true -- for invitations and "I forgot my password"
login.texts.name = "Email address"

-- Optional single sign-on. The provider returns to the sign-up site, which relays to the team.
if env.get("SSO_ISSUER") then
  login.provider("sso", {
    label = "SSO", issuer = env.get("SSO_ISSUER"), client_id = env.get("SSO_CLIENT_ID"), secret = "SSO_SECRET",
    relay = env.get("SSO_RELAY") or "https://teams.example.com",
  })
end

-- Creates the team and its first admin.
function setup(request)
  local ok, problem = login.add(request.name, request.password or "", "admin")
  if not ok then
    fail(422, "bad_account", problem)
  end
  state.set("summary", { owner = request.name, notes = 0 })
end

local open = { login = true, logout = true, ["site.css"] = true } -- by the first segment of the route

-- Guards every other route, and the checklists with their sockets.
function object.before(_, call)
  local section = call.route:match("/([^/]*)")
  if open[section] then return end
  call.member, call.role = login.user(call)
  if not call.member then return login.page(call) end
  if section == "settings" and call.role ~= "admin" then fail(403, "admins_only", "Only admins can change the settings.") end
end

local function show(call, title, template, values, status)
  values.title, values.user, values.is_admin = title, call.member, call.role == "admin"
  values.main = html.render(template, values)
  return html.render(login.layout, values), status or 200, "text/html"
end

function GET(_, call)
  local lists = {}
  for i, id in ipairs(objects.list("checklist:team." .. call.instance .. ".")) do
    lists[i] = { name = id:match("[^.]+$") }
  end
  return show(call, "Team " .. call.instance, page, { lists = lists, notes = state.list{ prefix = "note:", reverse = true, limit = 50 } })
end

function POST(request, call)
  local note, _, problem = validate(request, { text = { max = 3000, label = "Your note" } })
  if not note then fail(422, "bad_note", problem) end
  local summary = state.get("summary")
  summary.notes = summary.notes + 1
  state.set("summary", summary)
  state.set(string.format("note:%08d", summary.notes), { from = call.member, text = note.text })
  return nil, 303, { Location = "/" }
end

-- Opens a checklist, which exists from its first task.
route("GET /lists", function(request)
  local list, _, problem = validate(request, { name = { max = 30, trim = true, pattern = "%w[%w -]*" } })
  if not list then fail(422, "bad_name", problem) end
  return nil, 303, { Location = "/lists/" .. list.name:lower():gsub(" +", "-") }
end)

local function show_settings(call, values, status)
  values.host, values.domain = object.host:gsub("%*", call.instance), state.get("domain")
  values.works = values.domain and objects.url() == "https://" .. values.domain
  return show(call, "Settings", settings, values, status)
end

route("GET /settings", function(_, call) return show_settings(call, {}) end)

local DOMAIN = { domain = { trim = true, pattern = "%w[%w.-]*%.%a[%w-]+", message = "Enter a name such as team.your-company.com." } }

route("POST /settings/domain", function(request, call)
  local input, _, problem = validate(request, DOMAIN)
  local domain, ours = input and input.domain:lower(), object.host:sub(2)
  if domain and (domain:find("%.[.-]") or domain:find("%.localhost$")) then problem = DOMAIN.domain.message end
  if domain and ("." .. domain):sub(-#ours) == ours then problem = "Enter a domain that you own." end
  if problem then return show_settings(call, { error = problem, typed = tostring(request.domain or "") }, 422) end
  state.set("domain", domain)
  return nil, 303, { Location = "/settings" }
end)

route("POST /settings/domain/remove", function(_, call)
  local is_in_use = call.host == state.get("domain")
  state.delete("domain")
  return nil, 303, { Location = (is_in_use and "https://" .. object.host:gsub("%*", call.instance) or "") .. "/settings" }
end)

local ada = { name = "ada@example.com", password = "correct horse" }
local function visit(target, form) return test.request(target, { form = form, visitor = true }) end

function test_only_members_can_post()
  setup(ada)
  assert(visit("POST /", { text = "Tea at five" }).status == 401)
  visit("POST /login", ada)
  assert(visit("POST /", { text = "Tea at five" }).status == 303)
  assert(state.get("summary").notes == 1)
end

function test_a_logout_closes_the_checklist()
  setup(ada)
  visit("POST /login", ada)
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
  assert(sent.text:find(objects.url() .. "/login/", 1, true))
end

function test_only_admins_set_the_domain()
  setup(ada)
  visit("POST /login", ada)
  assert(visit("POST /settings/domain", { domain = "https://acme.com/" }).status == 422)
  assert(visit("POST /settings/domain", { domain = "other.teams.example.com" }).status == 422)
  visit("POST /settings/domain", { domain = "Team.Acme.com" })
  assert(visit("GET /settings").body:find("_station.team.acme.com", 1, true))
  login.add("bob@example.com", nil, "admin")
  login.set_role(ada.name, "member")
  assert(visit("POST /settings/domain/remove").status == 403)
end
