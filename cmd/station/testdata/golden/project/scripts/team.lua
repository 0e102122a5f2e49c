object.instances = { max = 10, create = "setup", domain = "domain" }
object.host, object.access = "*.teams.example", "public"
object.mounts = { ["/rooms"] = "room" }

function setup(request) state.set("domain", request.domain) end
function GET() return { url = objects.url() } end
