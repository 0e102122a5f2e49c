-- scripts/payments.lua
object.access = { POST = "public" }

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
  state.set("event:" .. id, true, { ttl = 30 * 24 * 3600 })

  local event = call.json
  if event.type == "payment.succeeded" then
    state.incr("paid:" .. event.data.customer, event.data.amount)
  end
  return { status = "ok" }
end

function test_remembers_events_for_30_days()
  local function deliver()
    local timestamp = tostring(math.floor(time.now()))
    local signature = crypto.hmac{ key = key, message = "msg_1." .. timestamp .. ".{}", as = "base64" }
    local headers = {
      ["Webhook-Id"] = "msg_1",
      ["Webhook-Timestamp"] = timestamp,
      ["Webhook-Signature"] = "v1," .. signature,
    }
    return POST({}, { headers = headers, body = "{}", json = {} }).status
  end
  assert(deliver() == "ok")
  test.advance(29 * 24 * 3600)
  assert(deliver() == "known")
  test.advance(24 * 3600)
  assert(deliver() == "ok")
end
