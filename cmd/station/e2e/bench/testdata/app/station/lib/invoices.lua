-- The handlers that all variants of the API share.
local invoices = {}

local function key(n) return ("invoice:%08d"):format(n) end

route("POST /seed", function(request)
  for _, invoice in ipairs(request.items) do state.set(key(invoice.n), invoice) end
  state.set("last", #request.items)
  return {}
end)

function invoices.list()
  local items = {}
  for i, row in ipairs(state.list{ prefix = "invoice:", reverse = true, limit = 100 }) do items[i] = row.value end
  return items
end

function invoices.read(request) return state.get(key(request.n)) or fail(404, "not_found", "There is no such invoice.") end

function invoices.insert(invoice)
  invoice.n = state.incr("last")
  state.set(key(invoice.n), invoice)
  return invoice
end

return invoices
