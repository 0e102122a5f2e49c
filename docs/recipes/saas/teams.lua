-- scripts/teams.lua
object.host = "teams.example.com"
object.access = { GET = "public", POST = "public" }

local validate = require "station.validate"
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

local TEAM = {
  team = { max = 40, pattern = "%w[%w-]*%w", message = "Use 2 to 40 letters, digits and hyphens for the team's name." },
  name = { type = "email", label = "Your email address" },
}

local relay = require "station.login.relay"
relay("team", "*.teams.example.com") -- passes single sign-on callbacks on to the teams

local function show_form(status, fields)
  for _, key in ipairs{ "team", "name" } do -- echoing a huge value would exceed the response limit
    if type(fields[key]) ~= "string" or #fields[key] > 1000 then fields[key] = nil end
  end
  return html.render(page, fields), status, "text/html"
end

-- On your own machine, teams.localhost leads to acme.team.localhost.
local function address_of(team, call)
  local port = call.host:match("^teams%.localhost(.*)")
  return port and "http://" .. team .. ".team.localhost" .. port or "https://" .. team .. "." .. object.host
end

function GET()
  return show_form(200, {})
end

function POST(request, call)
  local team = tostring(request.team or ""):lower()
  local fields = { team = team, name = request.name }
  local _, _, problem = validate(fields, TEAM)
  if problem or team == "www" then
    fields.error = problem or "That team name is taken."
    return show_form(422, fields)
  end

  local result, status = objects.create("team:" .. team, { name = request.name, password = request.password })
  if status == 201 then
    return nil, 303, { Location = address_of(team, call) }
  elseif result.code == "object_exists" or result.code == "name_retired" then -- a deleted team keeps its name
    fields.error = "That team name is taken."
  else
    fields.error = status == 422 and result.error or "We can't create your team right now. Please try again later."
  end
  return show_form(status, fields)
end

function test_long_input_is_refused()
  local long = ("&"):rep(250000)
  assert(test.request("POST /", { form = { team = long }, visitor = true }).status == 422)
  assert(test.request("POST /", { form = { team = "acme", name = long }, visitor = true }).status == 422)
end

function test_each_name_is_given_out_once()
  local function sign_up(password)
    return test.request("POST /", { form = { team = "Acme", name = "ada@example.com", password = password }, visitor = true })
  end
  assert(sign_up("short").status == 422)
  assert(not objects.exists("team:acme"))
  assert(sign_up("correct horse").status == 303)
  assert(sign_up("another horse").status == 409)
  objects.delete("team:acme")
  test.advance(0)
  assert(sign_up("another horse").body:find("That team name is taken."))
end
