-- A site with every feature of station.login. Its routes let any visitor call the module's functions. SERVER is a fake GitHub.
object.access, object.host = "public", "club.example"
local login = require "station.login"
login.api_keys, login.send_emails = true, true
login.provider("github", {
  client_id = "club", secret = "CLIENT_SECRET", account = function(claims) return claims.email, "newcomer" end,
  authorize_url = "SERVER/authorize", token_url = "SERVER/token", user_url = "SERVER/user", emails_url = "SERVER/emails",
})

function object.before(request, call)
  if not call.headers["x-crash"] then return end
  log.info("about to crash", { request = request, headers = call.headers })
  error("crash")
end

local function respond(ok, problem) return problem or "ok", ok and 200 or 422 end

function GET(_, call) return table.concat({ login.user(call) }, " ") end
route("POST /add", function(request) return respond(login.add(request.name, request.password, request.role)) end)
route("POST /import", function(request) return respond(login.import(request.name, request.hash, request.role)) end)
route("POST /enter", function(request, call) login.enter(call, request.name, request.password) end)
route("POST /issue", function(request) return login.issue(request.name) end)
route("POST /link", function(request, call) return (login.link(call, request.name)) end)
route("POST /record", function(request) return json.encode(state.get("login:user:" .. request.name, false)) end)

route("POST /signup", function(request, call) return respond(login.sign_up(call, request.name)) end)
function login.on_sign_up(request, call)
  assert(login.add(request.name, request.password, "newcomer"))
  login.enter(call, request.name)
end

route("POST /check", function(request, call)
  local name, _, status, reason = login.check(call, request.name, request.password, request.otp)
  if not name then return reason or "refused", status end
  return login.issue(name)
end)

-- Stores a note and returns the previous one.
route("POST /note", function(request)
  local previous = state.get("note", "")
  state.set("note", request.text)
  return previous
end)

-- Writes an account with each kind of credential, in the format of release 0.2.0.
route("POST /old", function(request)
  local ends = time.now() + 86400
  state.set("login:identity:" .. crypto.sha256("SERVER/user 7"), "Ada")
  state.set("login:user:ada", {
    name = "Ada", role = "admin", password = crypto.hash_password(request.password), identities = { ["SERVER/user"] = "7" },
    link = { hash = crypto.sha256("old-link"), ends = ends },
    browsers = {
      [crypto.sha256("old-cookie")] = { ends = ends, proof = crypto.hmac_sha256("old-cookie", request.password) },
      [crypto.sha256("old-provider")] = { ends = ends, fixed = true },
      [crypto.sha256("old-token")] = { ends = ends, api = true },
    },
  })
end)
