local admin, web = require "station.admin", require "station.web"
object.access, object.instances = "public", { max = 10 }

admin.collection("goods", { fields = { "picture", "name" }, rules = { name = {}, picture = { format = "image" } } })
web.route("GET /me", { access = "user", output = { name = {} } }, function(_, call) return call.account end)
route("GET /openapi.json", web.openapi)
function GET() return "Welcome" end

-- Adds an account to the instance, as restoring a former site does.
function PUT()
  local login = require "station.login"
  login.add("cy", nil, "admin")
  return login.issue("cy")
end
