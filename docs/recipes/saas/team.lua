-- scripts/team.lua
object.instances = { max = 5000, create = "setup", index = "summary" }
object.host = "*.teams.example.com"
object.access = { GET = "public", POST = "public" } -- each handler checks that the user is logged in

local login = require "station.login"
local validate = require "station.validate"
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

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

function GET(_, call)
  local name, role = login.user(call)
  if not name then
    return login.page(call)
  end
  local notes = state.list{ prefix = "note:", reverse = true, limit = 50 }
  return html.render(page, { team = call.instance, name = name, is_admin = role == "admin", notes = notes }), 200, "text/html"
end

function POST(request, call)
  local name = login.user(call)
  if not name then
    return login.page(call)
  end
  local note, _, problem = validate(request, { text = { max = 3000, label = "Your note" } })
  if not note then fail(422, "bad_note", problem) end
  local summary = state.get("summary")
  summary.notes = summary.notes + 1
  state.set("summary", summary)
  state.set(string.format("note:%08d", summary.notes), { from = name, text = note.text })
  return nil, 303, { Location = "/" }
end

function test_only_members_can_post()
  setup{ name = "Ada", password = "correct horse" }
  local note = { form = { text = "Tea at five" }, visitor = true }
  assert(test.request("POST /", note).status == 401)
  test.request("POST /login", { form = { name = "Ada", password = "correct horse" }, visitor = true })
  assert(test.request("POST /", note).status == 303)
  assert(state.get("summary").notes == 1)
end
