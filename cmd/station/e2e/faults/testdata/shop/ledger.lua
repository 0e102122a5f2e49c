-- The ledger adds up the orders of all shops.
function book(order)
  state.incr("orders")
  state.incr("sold", order.count)
end

function POST(request)
  return objects.create(request.to)
end

function GET()
  local stock = {}
  for _, row in ipairs(state.find{ from = "shop", limit = 1000 }) do stock["shop:" .. row.key] = row.value end
  return {
    orders = state.get("orders", 0),
    sold = state.get("sold", 0),
    index = next(stock) and stock or nil,
    shops = json.array(objects.list("shop:")),
    carts = #objects.list("cart:"),
    chats = #objects.list("chat:"),
  }
end
