-- scripts/members.lua
object.access = { GET = "public", POST = "public" } -- each handler checks that the user is logged in

local login = require "station.login"
local validate = require "station.validate"
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

function GET(_, call)
  local name = login.user(call)
  if not name then
    return login.page(call)
  end
  local notes = state.list{ prefix = "note:", reverse = true, limit = 50 }
  return html.render(page, { name = name, notes = notes }), 200, "text/html"
end

function POST(request, call)
  local name = login.user(call)
  if not name then
    return login.page(call)
  end
  local note, _, problem = validate(request, { text = { max = 3000, label = "Your note" } })
  if not note then fail(422, "bad_note", problem) end
  local key = string.format("note:%08d", state.incr("notes"))
  state.set(key, { from = name, text = note.text })
  return nil, 303, { Location = "/" }
end

function test_only_members_can_post()
  local note = { form = { text = "Tea at five" }, visitor = true }
  assert(test.request("POST /", note).status == 401)
  assert(state.get("notes") == nil)

  login.add("Ada", "correct horse")
  test.request("POST /login", { form = { name = "Ada", password = "correct horse" }, visitor = true })
  assert(test.request("POST /", note).status == 303)
  assert(test.request("GET /", { visitor = true }).body:find("Tea at five", 1, true))
end
