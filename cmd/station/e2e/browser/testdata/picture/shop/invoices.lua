object.description = "Sends an invoice a day after each order"

function GET() return { sent = state.get("sent", 0) } end
