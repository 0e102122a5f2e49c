-- scripts/tickets.lua
object.access = "public"
object.mounts = { ["/concerts"] = "concert", ["/purchases"] = "purchase" }

function test_visitors_buy_seats_but_cannot_add_them()
  local concert = { seats = 3, price = 2500 }
  assert(test.request("PUT /concerts/jazz", { json = concert, visitor = true }).status == 405)
  test.request("PUT /concerts/jazz", { json = concert })
  local order = { concert = "jazz", seats = 2, card = "good" }
  assert(test.request("PUT /purchases/6f1c0d52", { json = order, visitor = true }).status == 202)
end
