-- A counter: GET increments it, POST sets its value and DELETE removes it.
--
--   curl …/objects/basics_counter
--   curl -d '{"value": 41}' …/objects/basics_counter
--   curl -X DELETE …/objects/basics_counter

object = {
  name = "counter",
  description = "Counts GET calls; POST sets the value, DELETE removes it",
  version = "1.0.0",
  author = "dbbasic",
}

local function error_response(message) return { status = "error", message = message } end

-- Lua numbers lose precision above 2^53, so stay well below that.
local max_value = 1e15

-- to_integer converts a client's value to an integer, or returns nil. JSON can contain numbers,
-- but query parameters and form fields are always strings.
local function to_integer(value)
  if type(value) == "string" and value:find("^%-?%d+$") then value = tonumber(value) end
  if type(value) ~= "number" or value % 1 ~= 0 or value < -max_value or value > max_value then return nil end
  return value
end

function GET(request, call)
  local count = state.get("count")
  if count == nil then
    count = 1 -- a fresh counter
  else
    count = count + 1
  end
  -- Calls are isolated, so no other call can have changed the count since state.get.
  state.set("count", count)
  log.info("Counter incremented", { count = count })
  return { status = "ok", count = count, message = "Counter is at " .. count }
end

function POST(request, call)
  local value = to_integer(request.value)
  if not value then return error_response("value must be a whole number from -10^15 to 10^15") end
  local old = state.get("count")
  state.set("count", value)
  log.info("Counter set", { old = old, count = value })
  return { status = "ok", count = value, message = "Counter set to " .. value }
end

function DELETE(request, call)
  local old = state.get("count")
  state.delete("count") -- deleting a missing key is not an error
  log.warning("Counter removed", { old = old })
  return { status = "ok", message = "Counter removed" }
end

function test_counts(request, call)
  assert(GET({}, call).count == 1)
  local response = GET({}, call)
  assert(response.status == "ok" and response.count == 2 and response.message == "Counter is at 2")
  assert(state.get("count") == 2)
end

function test_sets(request, call)
  assert(POST({ value = 41 }, call).count == 41)
  assert(GET({}, call).count == 42)
  assert(POST({ value = "-3" }, call).count == -3, "form fields are strings")
  assert(state.get("count") == -3, "the value should be stored as a number")
end

function test_rejects_non_integers(request, call)
  POST({ value = 7 }, call)
  for _, wrong in ipairs{ 1.5, 1e16, -1e300, "", "1.5", "1e3", "0x10", " 1", "one", ("9"):rep(400), true, {}, json.null, math.huge } do
    local response = POST({ value = wrong }, call)
    assert(response.status == "error" and response.message:find("value"), tostring(wrong))
  end
  assert(POST({}, call).status == "error")
  assert(state.get("count") == 7, "the counter should be unchanged")
end

function test_removes(request, call)
  POST({ value = 7 }, call)
  assert(DELETE({}, call).status == "ok")
  assert(state.get("count") == nil)
  assert(DELETE({}, call).status == "ok", "a second DELETE should succeed")
  assert(GET({}, call).count == 1, "counting should restart")
end
