-- Each instance is one tenant's shop. Every write has a unique ID, so that the test can look it up later.
local release = require "release" -- the release's number; the test generates this module

object.instances = { max = 1000, create = "open", index = "stock" }
object.host = "*.shops.example.com"
object.access = "public"
object.mounts = { ["/chats"] = "chat" }

-- Every second release adds a migration. Converting an order twice, or not at all, leaves it in the wrong format.
object.migrations = {}
for format = 1, math.floor(release / 2) do
  object.migrations[format] = "format" .. format
  _G["format" .. format] = function(cursor)
    local rows, next_cursor = state.list{ prefix = "order:", after = cursor, limit = 20 }
    for _, row in ipairs(rows) do
      row.value.format = row.value.format + 1
      state.set(row.key, row.value)
    end
    return next_cursor
  end
end

function open()
  state.set("stock", 200)
  state.set("guest:owner", true)
end

local function place(id, count)
  local number = state.incr("orders")
  state.set("order:" .. id, { number = number, count = count, format = #object.migrations })
  state.set("recent:" .. id, true, { ttl = 1 })
  schedule.after(0, "ship", { id = id })
  objects.send("ledger", "book", { count = count })
  return number
end

-- Writes come before this check, so a refusal must roll them back.
local function take(count)
  if state.incr("stock", -count) < 0 then fail(409, "sold_out", "Sold out.") end
end

route("POST /orders", function(order)
  local number = place(order.id, order.count)
  take(order.count)
  return { count = number }
end)

-- A cart sends this message. It cannot be refused, so the order gets what is left.
function checkout(cart)
  local count = math.min(cart.count, state.get("stock"))
  place(cart.id, count)
  take(count)
end

function ship(order)
  state.incr("shipped:" .. order.id)
end

route("POST /transfers", function(transfer)
  local number = state.incr("to:" .. transfer.to)
  state.set("sent:" .. transfer.id, transfer.count)
  objects.send(transfer.to, "receive", { id = transfer.id, count = transfer.count, number = number })
  take(transfer.count)
  return { count = number }
end)

function receive(transfer, call)
  state.incr("stock", transfer.count)
  state.incr("received:" .. transfer.id, transfer.count)
  if state.incr("from:" .. call.sender) ~= transfer.number then state.incr("misplaced") end
end

function object.before(_, call)
  if call.route ~= "/chats/{name}/" then return end
  call.guest = call.headers.guest
  if not state.get("guest:" .. call.guest) then fail(403, "banned", "You are banned.") end
end

route("PUT /guests/{id}", function(guest) state.set("guest:" .. guest.id, true) end)
route("DELETE /guests/{id}", function(guest) state.delete("guest:" .. guest.id) end)

function asked(question)
  state.incr("asked:" .. question.id)
end

function answered(answer)
  answer.times = state.get("answer:" .. answer.id, { times = 0 }).times + 1
  state.set("answer:" .. answer.id, answer)
end

-- Each page reads its revision in another way, and therefore depends on another invalidation.
local function revision(kind)
  if kind == "key" then return state.get("page:key", 0) end
  if kind == "file" then return tonumber(files.get("page") or "0") end
  local row = state.list{ prefix = "page:pre" }[1]
  return row and row.value or 0
end

route("GET /pages/{kind}", function(page, call)
  return { shop = call.object, count = revision(page.kind) }
end)

route("PUT /pages/{kind}", function(page)
  if page.revision < revision(page.kind) then return end -- its client has given up on it
  if page.kind == "file" then
    files.put("page", tostring(page.revision))
  else
    state.set("page:" .. page.kind, page.revision)
  end
end)

function GET()
  local function by_id(prefix)
    local values = {}
    for _, key in ipairs(state.keys(prefix)) do values[key:sub(#prefix + 1)] = state.get(key) end
    return next(values) and values or nil
  end
  return {
    release = release,
    stock = state.get("stock"),
    last_number = state.get("orders", 0),
    misplaced = state.get("misplaced", 0),
    orders = by_id("order:"),
    shipped = by_id("shipped:"),
    sent = by_id("sent:"),
    received = by_id("received:"),
    asked = by_id("asked:"),
    answers = by_id("answer:"),
  }
end
