function GET() return { booked = state.get("booked") } end
function book(name) state.set("booked", state.get("booked", "") .. name .. ";") end
