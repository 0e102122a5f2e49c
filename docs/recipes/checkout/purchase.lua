-- scripts/purchase.lua
object.instances = { max = 100000, index = "order" }
object.access = { GET = "public", PUT = "public" }

local api_key = assert(env.secret("PAYMENT_KEY"))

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
    local concert, seats, card = "concert:" .. tostring(request.concert), tonumber(request.seats), request.card
    if not concert:match("^concert:%w[%w-]*$") or not objects.exists(concert) then
      fail(404, "no_concert", "There is no such concert.")
    elseif not seats or seats % 1 ~= 0 or seats < 1 or seats > 10 or type(card) ~= "string" or #card > 200 then
      fail(422, "bad_order", "Choose 1 to 10 seats and a card.")
    end
    state.set("order", { concert = concert, seats = seats, status = "reserving" })
    state.set("card", card)
    objects.send(concert, "reserve", { seats = seats })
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
