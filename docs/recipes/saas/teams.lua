-- scripts/teams.lua
object.host = "teams.example.com"
object.access = { GET = "public", POST = "public" }

local verify_emails = false -- if true, a team is created only after its owner has followed an emailed link

local login = require "station.login"
local plans = require "plans"
local stripe = require "stripe"
local validate = require "station.validate"
local web = require "station.web"
local page, team_form = embed "page.html", embed "login.html"
route("GET /site.css", embed "lib/site.css" .. embed "lib/team.css")

-- This site has no accounts, so its page /login asks for a team.
login.layout = embed "lib/team.html"
login.templates.form = team_form
login.templates.password = embed "confirm.html"

local TEAM = {
  team = { max = 40, pattern = "%w[%w-]*%w", message = "Use 2 to 40 letters, digits and hyphens for the team's name." },
  name = { type = "email", label = "Your email address" },
}
local name_taken = "That team name is taken."

local relay = require "station.login.relay"
relay("team", "*.teams.example.com") -- passes the callbacks of GitHub and other providers on to the teams

local function show_form(status, fields)
  for _, key in ipairs{ "team", "name" } do -- echoing a huge value would exceed the response limit
    if type(fields[key]) ~= "string" or #fields[key] > 1000 then fields[key] = nil end
  end
  fields.plans = plans
  fields.verify_emails = verify_emails
  return html.render(page, fields), status, "text/html"
end

-- On your own machine, teams.localhost leads to acme.team.localhost.
local function address_of(team, call)
  local port = call.host:match("^teams%.localhost(.*)")
  return port and "http://" .. team .. ".team.localhost" .. port or "https://" .. team .. "." .. object.host
end

-- Returns the reason why a team's name or its owner's address is refused, or nil.
local function input_problem(team, address)
  if team == "www" then return name_taken end
  return (select(3, validate({ team = team, name = address }, TEAM)))
end

-- Creates a team, and returns the URL that logs its owner in. Otherwise returns nil, a message and a status.
local function create_team(team, owner, call)
  local result, status = objects.create("team:" .. team, { name = owner.name, password = owner.password })
  if status == 201 then return address_of(team, call) .. "/welcome?token=" .. result.token end
  if status == 422 then return nil, result.error, status end
  local is_taken = result.code == "object_exists" or result.code == "name_retired" -- a deleted team keeps its name
  return nil, is_taken and name_taken or "We can't create your team right now. Please try again later.", status
end

web.route("GET /{$}", { access = "public" }, function() return show_form(200, {}) end)

web.route("POST /{$}", { access = "public" }, function(request, call)
  local team = tostring(request.team or ""):lower()
  local function refuse(status, problem)
    return show_form(status, { team = team, name = request.name, error = problem })
  end
  local invalid = input_problem(team, request.name)
  if invalid then return refuse(422, invalid) end

  if verify_emails then
    if objects.exists("team:" .. team) then return refuse(409, name_taken) end
    local is_sent, problem, status = login.sign_up(call, request.name, { team = team })
    if not is_sent then return refuse(status, problem) end
    return show_form(200, { name = request.name, is_sent = true })
  end

  local url, problem, status = create_team(team, request, call)
  if not url then return refuse(status, problem) end
  return nil, 303, { Location = url }
end)

-- Handles confirm.html. The owner can change the team's name there, because it was not reserved.
function login.on_sign_up(request, call)
  local team = call.form.team and call.form.team[1]:lower() or request.team
  local invalid = input_problem(team, request.name)
  if invalid then return nil, invalid end
  local url, problem = create_team(team, request, call)
  if not url then return nil, problem end
  return nil, 303, { Location = url }
end

-- Sends a member to the team's own site, which asks for the password.
web.route("GET /find", { access = "public" }, function(request, call)
  local input = validate(request, { team = { max = 40, trim = true, pattern = "%w[%w-]*%w" } })
  local team = input and input.team:lower()
  if team and objects.exists("team:" .. team) then return nil, 303, { Location = address_of(team, call) } end
  local main = html.render(team_form, { wrong = "There is no team with that name." })
  return html.render(login.layout, { title = "Log in", main = main }), 404, "text/html"
end)

-- Events can arrive twice or out of order, so an event only says which subscription to look up.
route("POST /stripe", function(_, call)
  if not stripe.is_signed(call) then fail(400, "bad_signature", "The Stripe signature is missing, invalid or too old.") end
  local subject = call.json.data.object
  if subject.object == "subscription" and subject.metadata.team_id then
    local job = { id = subject.id, team_id = subject.metadata.team_id }
    schedule.after(0, "sync_subscription", job, { name = job.id }) -- jobs with the same name never overlap
  end
  return { received = true }
end)

-- Sends a subscription's current status to its team, and repeats daily until the subscription has ended.
function sync_subscription(job)
  local current = stripe.request("subscriptions/" .. job.id)
  local has_ended = current.status == "canceled" or current.status == "incomplete_expired"
  local teams = state.find{ from = "team", where = { "id", "=", job.team_id } }
  for _, team in ipairs(teams) do -- a restored copy has the same ID
    local result, status = objects.call("team:" .. team.key, "POST /internal/subscription", {
      id = job.id, customer = current.customer, status = current.status, has_ended = has_ended,
      ends = type(current.cancel_at) == "number" and time.format(current.cancel_at, "%-d %b %Y"),
    })
    if status >= 400 then error(result.error) end -- the job is retried
  end
  if has_ended then return end
  if #teams == 0 then log.warning("This subscription has no team. Cancel it at Stripe.", job) end
  schedule.after(86400, "sync_subscription", job, { name = job.id })
end

function test_long_input_is_refused()
  local long = ("&"):rep(250000)
  assert(test.request("POST /", { form = { team = long }, visitor = true }).status == 422)
  assert(test.request("POST /", { form = { team = "acme", name = long }, visitor = true }).status == 422)
end

-- Signs up, and follows the emailed link if there is one. Returns the last response.
local function sign_up(password)
  local link
  test.answer(function(email) link = email.text:match("/login/%S+") end)
  local form = { team = "Acme", name = "ada@example.com", password = password }
  local response = test.request("POST /", { form = form, visitor = true })
  test.advance(0)
  return link and test.request("POST " .. link, { form = form, visitor = true }) or response
end

function test_members_find_their_team()
  assert(test.request("GET /find?team=acme", { visitor = true }).status == 404)
  sign_up("correct horse")
  assert(test.request("GET /find?team=Acme", { visitor = true }).headers.location:find("//acme%."))
end

function test_each_name_is_given_out_once()
  assert(sign_up("short").status == 422)
  assert(not objects.exists("team:acme"))
  assert(sign_up("correct horse").status == 303)
  assert(sign_up("another horse").status == 409)
  objects.delete("team:acme")
  test.advance(0)
  assert(sign_up("another horse").body:find("That team name is taken."))
end

function test_webhooks_need_a_recent_signature()
  local function accepts(secret, age)
    local timestamp = math.floor(time.now()) - age
    local header = ("t=%d,v1=00,v1=%s"):format(timestamp, crypto.hmac_sha256(secret, timestamp .. ".{}"))
    return stripe.is_signed{ headers = { ["Stripe-Signature"] = header }, body = "{}" }
  end
  stripe.enabled, stripe.webhook_secret = true, "right"
  assert(accepts("right", 0) and not accepts("wrong", 0) and not accepts("right", 400) and not accepts("right", -400))
  stripe.enabled = false
  assert(not accepts("right", 0))
  assert(test.request("POST /stripe", { json = {}, visitor = true }).status == 400)
end
