-- A counter: GET increments it and POST resets it to 0. Changes to `state` are
-- written to disk before the response is sent, so they survive a restart.

object = {
  name = "counter",
  description = "Counts GET calls; POST resets the count to 0",
  version = "1.0.0",
  author = "dbbasic",
}

function GET(request, call)
  -- state.incr is atomic: concurrent calls never get the same number.
  local count = state.incr("count")
  log.info("Counter incremented", { count = count })
  return { status = "ok", count = count, message = "Counter is at " .. count }
end

function POST(request, call)
  local old = state.get("count", 0)
  state.set("count", 0)
  log.warning("Counter reset from " .. old .. " to 0", { old = old })
  return { status = "ok", count = 0, message = "Counter reset" }
end

-- Each test starts with an empty state and never sees the object's real state.
function test_counts(request, call)
  assert(GET(request, call).count == 1)
  assert(GET(request, call).count == 2)
  assert(state.get("count") == 2)
end

function test_reset(request, call)
  state.set("count", 41)
  assert(POST(request, call).count == 0)
  assert(GET(request, call).count == 1, "counting should restart from 0")
end
