object.description = "What visitors write"

function GET() return { entries = json.array(state.list{ limit = 20 }) } end
