local admin, web = require "station.admin", require "station.web"
object.access, object.instances = "public", { max = 10 }

admin.collection("goods", { fields = { "picture", "name" }, rules = { name = {}, picture = { format = "image" } } })
web.route("GET /me", { access = "user", output = { name = {} } }, function(_, call) return call.account end)
route("GET /openapi.json", web.openapi)
function GET() return "Welcome" end
