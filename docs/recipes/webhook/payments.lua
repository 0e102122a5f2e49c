-- scripts/payments.lua
object.access = { POST = "public" }
object.schedules = { { cron = "0 3 * * *", run = "delete_old_events" } }

local secret = assert(env.get("WEBHOOK_SECRET"))
local encoded_key = secret:gsub("^whsec_", "")
local key = assert(crypto.base64_decode(encoded_key))

local function has_valid_signature(call, id, timestamp)
  local message = id .. "." .. timestamp .. "." .. call.body
  local expected = "v1," .. crypto.hmac{ key = key, message = message, as = "base64" }
  for signature in (call.headers["Webhook-Signature"] or ""):gmatch("%S+") do
    if crypto.constant_time_equal(expected, signature) then
      return true
    end
  end
  return false
end

function POST(_, call)
  local id = call.headers["Webhook-Id"] or ""
  local timestamp = call.headers["Webhook-Timestamp"] or ""
  if not has_valid_signature(call, id, timestamp) then
    fail(401, "bad_signature", "The signature is missing or invalid.")
  end
  if math.abs(time.now() - tonumber(timestamp)) > 300 then
    fail(401, "too_old", "The request timestamp must be within five minutes of the current time.")
  end

  if state.get("event:" .. id) then
    return { status = "known" } -- already processed
  end
  state.set("event:" .. id, time.now())

  local event = call.json
  if event.type == "payment.succeeded" then
    state.incr("paid:" .. event.data.customer, event.data.amount)
  end
  return { status = "ok" }
end

-- Deletes old event IDs in batches of 1,000, because incoming payments have to wait while a batch runs.
function delete_old_events(request)
  local cutoff = time.now() - 30 * 24 * 3600
  local rows, cursor = state.list{ prefix = "event:", after = request.after, limit = 1000 }
  for _, row in ipairs(rows) do
    if row.value < cutoff then
      state.delete(row.key)
    end
  end
  if cursor then
    schedule.after(0, "delete_old_events", { after = cursor })
  end
end

function test_deletes_old_events()
  for n = 1, 2500 do
    state.set("event:" .. n, 0)
  end
  state.set("event:new", time.now())
  test.advance(24 * 3600)
  assert(state.keys("event:")[1] == "event:new")
end
