-- scripts/concert.lua
object.instances = { max = 1000 }
object.access = { GET = "public" }

-- Sets the number of seats, and the price of a seat in cents.
function PUT(request)
  local seats, price = tonumber(request.seats), tonumber(request.price)
  if not seats or not price then
    fail(422, "bad_concert", "The fields seats and price must be numbers.")
  end
  state.set("seats", seats)
  state.set("price", price)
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
