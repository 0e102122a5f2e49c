local function key(n) return ("order:%08d"):format(n) end

route("POST /orders", function(request)
  for n = request.first, request.last do
    local who = n * 7919 % 50021
    local note = "Please leave the parcel next door."
    if request.random then note = crypto.sha256("a" .. n) .. crypto.sha256("b" .. n) end
    state.set(key(n), {
      customer = "Customer " .. who, email = "customer" .. who .. "@example.com", status = request.status, total = n * 31 % 9973,
      created = 1750000000 + n * 60, address = who .. " Long Street, 10115 Berlin", note = note,
      items = { { sku = "SKU-" .. n % 977, n = 1 }, { sku = "SKU-" .. n % 499, n = 2 } },
    })
  end
  return {}
end)

route("GET /orders", function() return json.array(state.list{ prefix = "order:", reverse = true, limit = 20 }) end)

-- The benchmark appends migrations that call this function.
function add_field(name, cursor)
  local rows, after = state.list{ prefix = "order:", after = cursor, limit = 500 }
  for _, row in ipairs(rows) do
    row.value[name] = "EUR"
    state.set(row.key, row.value)
  end
  return after
end

function remind() state.incr("reminded") end

route("POST /reminders", function(request)
  for n = request.first, request.last do schedule.after(864000 + n, "remind", { order = n }, { name = "remind " .. n }) end
  return {}
end)
