object.instances = { max = 10, index = "owner" }

function GET() return { owner = state.get("owner"), indexed = state.count{ from = "cart" } } end
function POST(request) state.set("owner", request.name) end
