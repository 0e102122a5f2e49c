-- scripts/queue.lua
object.access = { GET = "public" } -- only the operator can change the number

local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

function GET(_, call)
  local values = { number = state.get("number", 0), operator = call.roles[1] }
  return html.render(page, values), 200, "text/html"
end

function POST(request)
  local step = request.step == "-1" and -1 or 1
  state.incr("number", step)
  return nil, 303, { Location = "/" }
end

route("GET /number", function()
  return state.get("number", 0)
end)

function test_steps_forward_and_back()
  local phone = test.connect("/number", { visitor = true })
  POST{ step = "1" }
  POST{ step = "1" }
  POST{ step = "-1" }
  local body = GET({}, { roles = {} })
  assert(body:find("<output>1</output>", 1, true))
  assert(phone.start == 0 and phone:events()[1] == 1)
end
