-- scripts/contact.lua
object.access = {
  GET = "public",
  POST = "public",
  ["GET /messages"] = "operator",
  ["POST /messages"] = "operator",
}

local owner = "you@example.com" -- receives the messages
local zone = "Europe/Berlin" -- time zone for the message list

local validate = require "station.validate"
local page = embed "page.html"
local messages_page = embed "messages.html"
route("GET /site.css", embed "lib/site.css")

local MESSAGE = {
  email = { type = "email", label = "Your email" },
  text = { max = 10000, label = "Your message" },
}

function GET(request)
  return html.render(page, { sent = request.sent }), 200, "text/html"
end

function POST(request, call)
  local message, _, problem = validate(request, MESSAGE)
  if message and state.incr("sent:" .. tostring(call.ip), 1, { ttl = 3600 }) > 5 then -- five messages per hour
    problem = "You've sent too many messages. Please try again in an hour."
  end
  if problem then
    local values = { error = problem, email = tostring(request.email or ""), text = tostring(request.text or "") }
    return html.render(page, values), 422, "text/html"
  end

  message.time = time.now()
  state.set(string.format("message:%08d", state.incr("total")), message)
  mail.send{ to = owner, reply_to = message.email, subject = "New message from your website", text = message.text }

  -- Redirect so that reloading the page does not send the message again.
  return nil, 303, { Location = "?sent=yes" }
end

route("GET /messages", function(request)
  local after = request.after and tostring(request.after)
  local rows, cursor = state.list{ prefix = "message:", reverse = true, after = after, limit = 10 }
  for _, row in ipairs(rows) do
    row.date = time.format(row.value.time, "%-d %b %Y, %H:%M", zone)
  end
  return html.render(messages_page, { messages = rows, cursor = cursor }), 200, "text/html"
end)

route("POST /messages", function(request)
  state.delete(tostring(request.remove))
  return nil, 303, { Location = "/messages" }
end)

function test_emails_the_owner()
  local sent
  test.answer(function(email) sent = email end)
  test.request("POST /", { form = { email = "ada@example.com", text = "Hello!" }, visitor = true })
  test.advance(0)
  assert(sent.to[1] == owner)
  assert(sent.reply_to == "ada@example.com")
  assert(sent.text == "Hello!")
end

function test_visitors_cannot_read_messages()
  assert(test.request("GET /messages").status == 200)
  assert(test.request("GET /messages", { visitor = true }).status == 404)
end

function test_limits_messages_per_ip()
  local function submit(ip)
    local _, status = POST({ email = "ada@example.com", text = "Hello!" }, { ip = ip })
    return status
  end
  for _ = 1, 5 do
    assert(submit("192.0.2.1") == 303)
  end
  assert(submit("192.0.2.1") == 422)
  assert(submit("192.0.2.2") == 303)

  test.answer(function() end)
  test.advance(3600)
  assert(submit("192.0.2.1") == 303)
end
