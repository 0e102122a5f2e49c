function GET() return { last = state.get("last") } end
function POST(request) state.set("last", request.name) end
