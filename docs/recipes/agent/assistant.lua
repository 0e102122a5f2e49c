-- scripts/assistant.lua
object.access = "public" -- object.before checks the login
object.mounts = { ["/c"] = "conversation" }

local login = require "station.login"
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")
route("GET /chat.css", embed "chat.css")
route("GET /chat.js", embed "chat.js")

local daily_questions = 50 -- for each user
local open = { login = true, logout = true, ["site.css"] = true } -- by the first segment of the route

-- A conversation's name is hexadecimal, and starts with its owner's prefix.
local function prefix_of(user)
  return crypto.sha256(user):sub(1, 24)
end

local function questions_key(user)
  return "questions:" .. time.format(time.now(), "%Y-%m-%d") .. ":" .. user
end

-- Guards every other route, and the conversations.
function object.before(request, call)
  local section = call.route:match("/([^/]*)")
  if open[section] then return end
  call.member = login.user(call)
  if not call.member then return login.page(call) end

  if call.route:find("{name}", 1, true) and not request.name:find("^" .. prefix_of(call.member) .. "%x+$") then
    fail(404, "no_conversation", "There is no such conversation.")
  end
  if section == "c" and call.method == "POST" then
    call.questions_left = daily_questions - state.incr(questions_key(call.member), 1, { ttl = 86400 })
    if call.questions_left < 0 then fail(429, "no_questions_left", "You've used today's questions. Please come back tomorrow.") end
  end
end

-- Opens a new conversation, which exists from its first question.
function GET(_, call)
  return nil, 303, { Location = "/chat/" .. prefix_of(call.member) .. crypto.random_hex(8) }
end

route("GET /chat/{name}", function(request, call)
  local rows = state.find{ from = "conversation", prefix = prefix_of(call.member), sort = "asked", reverse = true, limit = 30 }
  for _, row in ipairs(rows) do row.is_open = row.key == request.name end
  local left = daily_questions - state.get(questions_key(call.member), 0)
  return html.render(page, { name = request.name, user = call.member, rows = rows, left = left }), 200, "text/html"
end)

local function visit(user, target, body) return test.request(target, { visitor = true, browser = user, json = body }) end

-- Logs a user in, and returns the path of a new conversation.
local function start(user)
  login.add(user, "correct horse")
  visit(user, "POST /login", { name = user, password = "correct horse" })
  return "/c/" .. visit(user, "GET /").headers.location:match("[^/]+$")
end

function test_only_the_owner_opens_a_conversation()
  local ada, bob = start("ada"), start("bob")
  assert(visit("ada", "POST " .. ada, { text = "Hello!" }).status == 202)
  assert(visit("ada", "GET " .. ada .. "/events").status == 200)
  assert(visit("bob", "GET " .. ada .. "/events?name=" .. bob:sub(4)).status == 404)
  assert(visit("bob", "POST " .. ada, { text = "Hello!" }).status == 404)
  assert(visit("ada", "GET /chat/" .. ada:sub(4) .. "%2F..%2Flogout").status == 404)
  assert(visit("eve", "GET " .. ada .. "/events").status == 401)
end

function test_counts_the_questions_of_all_conversations()
  test.answer(function() return { status = 400 } end)
  local ada = start("ada")
  state.set(questions_key("ada"), daily_questions - 1)
  assert(visit("ada", "POST " .. ada .. "1", { text = "Hello!" }).json.left == 0)
  assert(visit("ada", "POST " .. ada .. "2", { text = "Hello!" }).status == 429)
  test.advance(86400)
  assert(visit("ada", "POST " .. ada .. "2", { text = "Hello!" }).status == 202)
end
