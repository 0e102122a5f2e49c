-- scripts/twilio.lua
object.access = { POST = "public" }

local token = assert(env.get("TWILIO_TOKEN"))
local reply = "<Response><Message>You said: {{text}}</Message></Response>"

-- Returns the string that Twilio signs: the URL, followed by the name and value of each form field.
local function signed_message(call)
  local message = "https://" .. call.host .. call.path
  if call.raw_query ~= "" then
    message = message .. "?" .. call.raw_query
  end

  local names = {}
  for name in pairs(call.form) do
    table.insert(names, name)
  end
  table.sort(names)
  for _, name in ipairs(names) do
    message = message .. name .. call.form[name][1]
  end
  return message
end

function POST(_, call)
  local expected = crypto.hmac{ hash = "sha1", key = token, message = signed_message(call), as = "base64" }
  if not crypto.constant_time_equal(expected, call.headers["X-Twilio-Signature"] or "") then
    fail(401, "bad_signature", "The Twilio signature is missing or invalid.")
  end
  return html.render(reply, { text = call.form.Body[1] }), 200, "text/xml"
end
