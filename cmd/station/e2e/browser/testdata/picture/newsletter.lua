object.description = "Counts newsletter subscribers"

function GET() return { readers = state.get("readers", 0) } end

function POST() return { readers = state.incr("readers") } end
