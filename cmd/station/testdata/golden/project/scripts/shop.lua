-- version two
local prices = require "prices"

object.schedules = { { cron = "15 3 29 2 *", run = "leap" } }
object.migrations = { "number" }

function number() state.incr("migrated") end

function GET()
  local all = {}
  for _, row in ipairs(state.list{}) do all[row.key] = row.value end
  return { total = prices.total(state.get("orders", 0)), state = all, expires = state.ttl("coupon") ~= nil }
end

function POST(request)
  log.info("order\tof " .. request.name, { name = request.name })
  return { orders = state.incr("orders") }
end

function PUT()
  state.set("..", 1)
  state.set("tab\tline\n\\", { 1, "two" })
  state.set("ü/ %", true)
  state.set("deleted", 1)
  state.set("coupon", "valid", { ttl = 99 * 365 * 86400 })
  files.put("docs/receipt.txt", "paid")
  schedule.at("2099-01-01T00:00:00Z", "remind", { order = 7 }, { name = "pending" })
  schedule.after(0, "broken", {}, { name = "failing", retries = 0 })
end

function DELETE()
  state.delete("deleted")
  files.put("late.txt", "in the journal")
end

function leap() end
function remind() end
function broken() error("out of stock") end
