-- The script of the simulated object. script_test.go describes the requests, and sets `object.migrations` for each release.
object.history = { except = { "write ", "booking " } }

-- converter returns a migration that appends its name to each item, one item per batch.
local function converter(name)
  return function(cursor)
    local rows, next_cursor = state.list{ prefix = "item ", after = cursor, limit = 1 }
    for _, row in ipairs(rows) do
      state.set(row.key, row.value .. " " .. name)
    end
    return next_cursor
  end
end

first, second = converter("first"), converter("second")

-- view returns what a listener displays.
local function view()
  return state.count{ prefix = "write " } .. " writes, a = " .. state.get("a", "")
end

-- check_sessions fails if a list returns an expired value, or if a query, which uses the column cache, disagrees with the list.
local function check_sessions()
  local listed, found = {}, {}
  for _, row in ipairs(state.list{ prefix = "session " }) do
    local expires = tonumber(row.value:match("^expires (%d+)"))
    assert(not expires or expires + 2 > time.now() * 1000, "a call reads an expired value")
    table.insert(listed, row.value)
  end
  for _, row in ipairs(state.find{ prefix = "session ", where = { ".", "!=", "" }, sort = "." }) do
    table.insert(found, row.value)
  end
  table.sort(listed)
  assert(table.concat(found, ",") == table.concat(listed, ","), "a query disagrees with the state")
end

-- value_of returns the value that a call writes to a key. The checker can tell from a value how it must be stored.
local function value_of(key, change)
  if change.ttl then
    return string.format("expires %d", math.floor((time.now() + change.ttl) * 1000))
  elseif key == "secret" then
    return "secret " .. change.call
  elseif key:match("^item ") then -- in the format of this release
    return table.concat({ change.call, unpack(object.migrations) }, " ")
  end
  return tostring(change.call)
end

-- book books the seat that is on sale, unless it is taken. Each booking has its own key, so only this check prevents a second one.
local function book(number)
  local seat = string.format("booking %d by ", math.floor(time.now() / 10))
  if state.count{ prefix = seat } == 0 then
    state.set(seat .. number, true)
  end
end

function GET()
  return events.subscribe("calls", { after = view() })
end

function POST(_, call)
  local change, before = call.json, view()
  check_sessions()
  state.set("write " .. change.call, change.call)
  book(change.call)
  if change.erase then
    state.erase("secret")
  end
  for _, key in ipairs(change.set or {}) do
    state.set(key, value_of(key, change), change.ttl and { ttl = change.ttl })
  end
  for _, key in ipairs(change.delete or {}) do
    state.delete(key)
  end
  for _, name in ipairs(change.files or {}) do
    files.put(name, tostring(change.call), "text/plain")
  end
  check_sessions()
  events.publish("calls", { call = change.call, before = before, after = view() })
  if change.fail then
    fail(409, "requested", "The call fails on request.")
  end
  local name = "call " .. change.call
  log.info(name)
  schedule.after(change.call % 6 + change.call % 1000 * 0.00137, "job", nil, { name = name }) -- at a unique instant
  return "ok"
end

function job(_, call)
  log.info("job of " .. call.job.name)
end
