-- The API with a login, input rules and output rules.
local web, invoices = require "station.web", require "invoices"

local INPUT = {
  title = { max = 100 }, customer = { max = 100 }, email = { type = "email" }, status = { one_of = { "open", "paid" } },
  due = { type = "date" }, total = { type = "integer", min = 0 }, note = { max = 1000, optional = true },
}
local INVOICE = { n = { type = "integer" } }
for name, rule in pairs(INPUT) do INVOICE[name] = rule end

web.route("GET /invoices", { access = "user", output = { INVOICE } }, invoices.list)
web.route("GET /invoices/{n}", { access = "user", output = INVOICE }, invoices.read)
web.route("POST /invoices", { access = "user", input = INPUT, output = INVOICE }, invoices.insert)
