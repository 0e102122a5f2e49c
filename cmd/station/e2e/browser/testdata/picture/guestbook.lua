object.description = "Stores visitor messages"

function GET() return { entries = json.array(state.list{ limit = 20 }) } end
