-- scripts/slack.lua
object.access = { POST = "public" }

local secret = assert(env.get("SLACK_SECRET"))

function POST(_, call)
  local timestamp = call.headers["X-Slack-Request-Timestamp"] or ""
  local expected = "v0=" .. crypto.hmac{ key = secret, message = "v0:" .. timestamp .. ":" .. call.body }
  if not crypto.constant_time_equal(expected, call.headers["X-Slack-Signature"] or "") then
    fail(401, "bad_signature", "The Slack signature is missing or invalid.")
  end
  if math.abs(time.now() - tonumber(timestamp)) > 300 then
    fail(401, "too_old", "The request timestamp must be within five minutes of the current time.")
  end
  return { text = call.form.user_name[1] .. " said " .. call.form.text[1] }
end
