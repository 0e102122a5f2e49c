object.description = "Accepts and stores orders"
object.access = { POST = "public" }

local prices = { tea = 4.5, mug = 12, kettle = 39 }

function GET(request)
  return { orders = state.list{ prefix = "order:", limit = 20 } }
end

-- A separate object tracks the stock and may reject the order.
function POST(request)
  local item, count = request.item, request.count or 1
  objects.call("shop_stock", "POST", { item = item, count = count })
  local order = {
    customer = request.customer,
    item = item,
    count = count,
    total = prices[item] * count,
    status = "new",
  }
  local n = state.incr("total")
  state.set(string.format("order:%06d", n), order)
  log.info("order taken", { order = n, total = order.total })
  return { order = n, total = order.total }, 201
end
