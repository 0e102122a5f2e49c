object = { description = "Orders of an earlier station", access = "staff" }

function GET() return { orders = state.get("orders", 0) } end

function POST(request, call)
  if call.files.receipt then files.put("receipt", call.files.receipt) end
  log.info("order", { of = request.of })
  return { orders = state.incr("orders") }
end
