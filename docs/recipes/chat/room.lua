-- scripts/room.lua
object.instances = { max = 10000, expire = 7 * 86400 }
object.access = "public"

local validate = require "station.validate"

local keep = 50 -- the number of messages that are stored and shown
local max_users = 100

local function key(number)
  return string.format("message:%010d", number)
end

-- Returns the sorted names of the connected users. One user can have several connections.
local function users(newcomer)
  local seen, names = {}, json.array()
  if newcomer then seen[newcomer] = true end
  for _, listener in ipairs(events.listeners("room")) do
    seen[listener.data.name] = true
  end
  for name in pairs(seen) do table.insert(names, name) end
  table.sort(names)
  return names
end

-- Every connection starts with the stored messages and the users, and then receives each change.
route("GET /events", function(request)
  local user, _, problem = validate(request, { name = { max = 100 } })
  if not user then fail(422, "bad_name", problem) end
  local present = users(user.name)
  if #present > max_users then fail(409, "room_full", "This room is full.") end
  events.publish("room", { users = present })

  local messages = json.array()
  for _, row in ipairs(state.list{ prefix = "message:", reverse = true, limit = keep }) do
    table.insert(messages, 1, row.value)
  end
  return events.subscribe("room", { messages = messages, keep = keep, users = present },
    { data = user, message = "said", close = "left" })
end)

function said(request, call)
  local input, _, problem = validate(request, { text = { max = 2000, label = "Your message" } })
  if not input then
    fail(422, "bad_message", problem)
  elseif state.incr("sent:" .. tostring(call.ip), 1, { ttl = 60 }) > 20 then
    fail(429, "too_many_messages", "You've sent too many messages. Please wait a minute.")
  end

  local message = { number = state.incr("total"), name = call.listener.data.name, text = input.text }
  state.set(key(message.number), message)
  state.delete(key(message.number - keep))
  events.publish("room", message)
end

function left()
  events.publish("room", { users = users() })
end

function test_shows_who_comes_and_goes()
  local ada, bob = test.connect("/events?name=Ada"), test.connect("/events?name=Bob")
  assert(table.concat(ada:events()[1].users, " ") == "Ada Bob")
  ada:close()
  assert(table.concat(bob:events()[1].users, " ") == "Bob")
end

function test_stores_the_newest_messages()
  local ada = test.connect("/events?name=Ada")
  for i = 1, keep + 1 do
    ada:send{ text = "Message " .. i }
    test.advance(10)
  end
  assert(ada:events()[1].text == "Message 1")
  local stored = test.connect("/events?name=Bob").start.messages
  assert(#stored == keep and stored[1].text == "Message 2")
end

function test_limits_messages_per_ip()
  local ada = test.connect("/events?name=Ada")
  for _ = 1, 20 do ada:send{ text = "Hello!" } end
  local _, err = ada:send{ text = "Hello!" }
  assert(err.code == "too_many_messages" and #ada:events() == 20)
end
