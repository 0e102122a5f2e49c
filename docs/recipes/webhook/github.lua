-- scripts/github.lua
object.access = { POST = "public" } -- only the operator can open the event list

local secret = assert(env.get("GITHUB_SECRET"))
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

function POST(_, call)
  local expected = "sha256=" .. crypto.hmac{ key = secret, message = call.body }
  if not crypto.constant_time_equal(expected, call.headers["X-Hub-Signature-256"] or "") then
    fail(401, "bad_signature", "The GitHub signature is missing or invalid.")
  end

  -- GitHub sends either JSON or a form, depending on the webhook's settings.
  local event = call.json or json.decode(call.form.payload[1])
  log.info("event", {
    name = call.headers["X-GitHub-Event"],
    action = event.action,
    user = event.sender.login,
  })
end

function GET()
  local events = log.query{ level = "info", limit = 50 }
  for _, event in ipairs(events) do
    event.date = time.format(time.parse(event.timestamp), "%-d %b %Y, %H:%M UTC")
  end
  return html.render(page, { events = events }), 200, "text/html"
end

function test_rejects_unsigned_request(_, call)
  local ok, err = pcall(POST, {}, call)
  assert(not ok and err.code == "bad_signature")
end
