object.instances = { max = 10 }
object.access = "public"

function GET(_, call) return { tenant = call.tenant, topic = state.get("topic") } end
function POST(request) state.set("topic", request.name) end
