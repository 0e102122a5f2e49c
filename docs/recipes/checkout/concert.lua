-- scripts/concert.lua
object.instances = { max = 1000 }
object.access = { GET = "public" }

local validate = require "station.validate"

-- Sets the number of seats, and the price of a seat in cents.
function PUT(request)
  local concert, _, problem = validate(request, { seats = { type = "integer", min = 0 }, price = { type = "integer", min = 0 } })
  if not concert then
    fail(422, "bad_concert", problem)
  end
  state.set("seats", concert.seats)
  state.set("price", concert.price)
end

function GET()
  local seats = state.get("seats") or fail(404, "no_concert", "There is no such concert.")
  return { left = seats - state.get("reserved", 0), price = state.get("price") }
end

function reserve(order, call)
  if state.get("reserved", 0) + order.seats > state.get("seats", 0) then
    objects.send(call.sender, "sold_out")
  else
    state.incr("reserved", order.seats)
    objects.send(call.sender, "reserved", { total = order.seats * state.get("price") })
  end
end

function release(order)
  state.incr("reserved", -order.seats)
end
