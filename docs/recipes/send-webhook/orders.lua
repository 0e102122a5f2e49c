-- scripts/orders.lua
object.access = { POST = "public" }

local validate = require "station.validate"
local api_key = assert(env.secret("WAREHOUSE_KEY"))

function POST(request)
  local order, _, problem = validate(request, { item = { max = 200 } })
  if not order then fail(422, "bad_item", problem) end

  local id = string.format("order-%06d", state.incr("total"))
  state.set(id, { item = order.item, status = "sent" })
  http.send{
    url = "https://warehouse.example.com/orders",
    headers = { Authorization = "Bearer " .. api_key },
    json = { order = id, item = order.item },
    name = id,
    done = "record_result",
  }
  return { order = id }, 201
end

-- Runs after the final delivery attempt. The job's name is the order ID.
function record_result(response, call)
  local order = state.get(call.job.name)
  if response.error then
    order.status = response.error
  elseif response.status < 300 then
    order.status = "accepted"
  else
    order.status = "rejected with status " .. response.status
  end
  state.set(call.job.name, order)
end

function GET()
  return json.array(state.list{ prefix = "order-", reverse = true })
end

function test_retries_until_accepted()
  local status, attempts = 503, 0
  test.answer(function()
    attempts = attempts + 1
    return { status = status }
  end)

  POST{ item = "tea" }
  test.advance(3600)
  assert(attempts > 5)
  assert(GET()[1].value.status == "sent")

  status = 200
  test.advance(3600)
  assert(GET()[1].value.status == "accepted")
end
