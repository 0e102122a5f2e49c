-- scripts/purchase.lua
object.instances = { max = 100000, index = "order" }
object.access = { GET = "public", PUT = "public" }

local validate = require "station.validate"
local api_key = assert(env.secret("PAYMENT_KEY"))

local ORDER = { concert = { max = 60, pattern = "%w[%w-]*" }, seats = { type = "integer", min = 1, max = 10 }, card = {} }

local function set_status(status)
  local order = state.get("order")
  order.status = status
  state.set("order", order)
  return order
end

function GET()
  return state.get("order") or fail(404, "no_purchase", "There is no such purchase.")
end

-- Starts the purchase. Repeating the request changes nothing.
function PUT(request)
  if not state.get("order") then
    local input, _, problem = validate(request, ORDER)
    if not input then fail(422, "bad_order", problem) end
    local concert = "concert:" .. input.concert
    if not objects.exists(concert) then fail(404, "no_concert", "There is no such concert.") end
    state.set("order", { concert = concert, seats = input.seats, status = "reserving" })
    state.set("card", input.card)
    objects.send(concert, "reserve", { seats = input.seats })
  end
  return GET(), 202
end

-- The concert replies with one of the next two messages.
function sold_out()
  set_status("sold out")
end

function reserved(offer)
  set_status("paying")
  http.send{
    url = "https://payments.example.com/charges",
    headers = { Authorization = "Bearer " .. api_key },
    json = { amount = offer.total, card = state.get("card") },
    done = "charged",
  }
end

function charged(response)
  if response.error or response.status >= 500 then
    set_status("payment unknown") -- the card may have been charged, so keep the seats
  elseif response.status < 300 then
    set_status("paid")
  else
    local order = set_status("declined")
    objects.send(order.concert, "release", { seats = order.seats })
  end
end

function test_a_declined_card_releases_the_seats()
  test.answer(function(request) return { status = request.json.card == "good" and 200 or 402 } end)
  objects.call("concert:jazz", "PUT", { seats = 3, price = 2500 })
  for i, card in ipairs{ "bad", "good", "good" } do
    objects.call("purchase:" .. i, "PUT", { concert = "jazz", seats = 2, card = card })
    test.advance(0)
  end
  assert(objects.call("purchase:1", "GET").status == "declined")
  assert(objects.call("purchase:2", "GET").status == "paid")
  assert(objects.call("purchase:3", "GET").status == "sold out")
  assert(objects.call("concert:jazz", "GET").left == 1)
end
