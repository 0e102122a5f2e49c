object.description = "Keeps who wants our letters"

function GET() return { readers = state.get("readers", 0) } end

function POST() return { readers = state.incr("readers") } end
