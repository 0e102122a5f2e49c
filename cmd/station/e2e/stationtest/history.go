package stationtest

// OrdersScript is a script whose history becomes large in a few calls. POST ?status=WORD overwrites 20 orders, which
// adds about 0.6 MiB to the history, and GET returns the number of orders with each status. PUT ?key=KEY&value=VALUE
// sets another key.
const OrdersScript = `
function POST(request)
  for n = 1, 20 do state.set("order:" .. n, { status = request.status, notes = ("x"):rep(32000) }) end
end

function PUT(request) state.set(request.key, request.value) end

function GET()
  local counts = {}
  for _, key in ipairs(state.keys("order:")) do
    local status = state.get(key).status
    counts[status] = (counts[status] or 0) + 1
  end
  return counts
end`
