object.access = "public"

local invoices = require "invoices"
route("GET /invoices", invoices.list)
route("GET /invoices/{n}", invoices.read)
route("POST /invoices", invoices.insert)

route("POST /signup", function()
  objects.create("team:acme", {})
  return {}
end)
