-- scripts/chat.lua
object.access = "public"

local keep = 50 -- the number of messages that are stored and shown

route("GET /{$}", embed "page.html")
route("GET /site.css", embed "lib/site.css")

local function key(number)
  return string.format("message:%010d", number)
end

-- Every connection starts with the stored messages, and then receives each new one.
route("GET /events", function()
  local messages = json.array()
  for _, row in ipairs(state.list{ prefix = "message:", reverse = true, limit = keep }) do
    table.insert(messages, 1, row.value)
  end
  return events.subscribe("messages", { messages = messages, keep = keep })
end)

function POST(request, call)
  local name = tostring(request.name or "")
  local text = tostring(request.text or "")
  if not name:match("%S") or not text:match("%S") then
    fail(422, "empty_message", "Please enter your name and a message.")
  elseif #name > 200 or #text > 2000 then
    fail(422, "long_message", "Your name or message is too long. Please shorten it.")
  elseif state.incr("sent:" .. tostring(call.ip), 1, { ttl = 60 }) > 20 then
    fail(429, "too_many_messages", "You've sent too many messages. Please wait a minute.")
  end

  local message = { number = state.incr("total"), name = name, text = text }
  state.set(key(message.number), message)
  state.delete(key(message.number - keep))
  events.publish("messages", message)
end

function test_publishes_and_stores_the_newest_messages()
  for i = 1, keep + 1 do
    POST({ name = "Ada", text = "Message " .. i }, { ip = "192.0.2." .. i })
  end
  assert(test.events()[1].data.text == "Message 1")
  local stored = route "GET /events"().start.messages
  assert(#stored == keep and stored[1].text == "Message 2")
end

function test_limits_messages_per_ip()
  local message, call = { name = "Ada", text = "Hello!" }, { ip = "192.0.2.1" }
  for _ = 1, 20 do
    POST(message, call)
  end
  local ok, err = pcall(POST, message, call)
  assert(not ok and err.status == 429)
  test.advance(61)
  POST(message, call)
end
