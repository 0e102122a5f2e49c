-- scripts/inventory.lua
object.access = { GET = "public", POST = "public" } -- web.route checks that the user is logged in

local categories = { "Coffee", "Equipment", "Tea" }
local separator, decimal_mark = ";", "," -- for exports; use "," and "." if Excel displays 2.50 rather than 2,50

local login = require "station.login"
local validate = require "station.validate"
local web = require "station.web"
local list_page = embed "list.html"
local form_page = embed "form.html"
route("GET /site.css", embed "lib/site.css")

local PREFIX = "item:"
local FIELDS = { "number", "name", "category", "price", "stock" }
local PAGE_SIZE = 50
local BOM = "\239\187\191" -- tells Excel that a file is encoded in UTF-8
local ITEM = {
  number = { max = 30, trim = true, label = "The item number" },
  name = { max = 150, trim = true, label = "The name" },
  category = { one_of = categories, trim = true, label = "The category" },
  price = { max = 10, trim = true, pattern = "%d+[.,]?%d?%d?", message = "Please enter a price such as 2.50." },
  stock = { type = "integer", min = 0, max = 999999999, label = "The stock" },
}

-- Converts any input to a trimmed string of at most 200 characters.
local function text(value)
  value = utf8.sub(tostring(value or ""), 1, 200)
  return value:match("%S.*%S") or value:match("%S") or ""
end

-- Returns value if the list contains it, or nil otherwise.
local function one_of(list, value)
  for _, allowed in ipairs(list) do
    if value == allowed then
      return value
    end
  end
end

local function format_price(cents)
  return string.format("%.2f", cents / 100)
end

local function new_key()
  return string.format("%s%08d", PREFIX, state.incr("last_id"))
end

-- Converts a form or a CSV row to an item. If the input is invalid, returns nil and an error message.
local function parse_item(input)
  local item, _, problem = validate(input, ITEM)
  if item then
    local price = item.price:gsub(",", ".")
    item.number = item.number:upper()
    item.price = math.floor(tonumber(price) * 100 + 0.5) -- in cents, so that queries can sort and sum prices
  end
  return item, problem
end

local function category_options(selected)
  local options = {}
  for i, category in ipairs(categories) do
    options[i] = { label = category, selected = category == selected }
  end
  return options
end

web.route("GET /{$}", { access = "user" }, function(request)
  local q = text(request.q)
  local category = one_of(categories, request.category)
  local sort = one_of(FIELDS, request.sort) or "name"
  local order = request.order == "descending" and "descending" or "ascending"

  -- All three queries select the same rows.
  local where = category and { "category", "=", category }
  local within = { "number", "name" }
  local count, stock = state.count{ prefix = PREFIX, where = where, search = q, within = within, sum = "stock" }
  local groups = state.group{
    prefix = PREFIX, where = where, search = q, within = within,
    by = "category", sum = "stock",
  }
  local pages = math.max(1, math.ceil(count / PAGE_SIZE))
  local page = math.max(1, math.min(pages, math.floor(tonumber(request.page) or 1)))
  local rows = state.find{
    prefix = PREFIX, where = where, search = q, within = within,
    sort = sort, reverse = order == "descending", offset = (page - 1) * PAGE_SIZE, limit = PAGE_SIZE,
  }

  for _, row in ipairs(rows) do
    row.id = row.key:sub(#PREFIX + 1)
    row.price = format_price(row.value.price)
  end
  local headings = {}
  for i, field in ipairs(FIELDS) do
    headings[i] = {
      field = field,
      label = field:gsub("^.", string.upper),
      is_sorted = field == sort,
      next_order = field == sort and order == "ascending" and "descending" or "ascending",
    }
  end
  local values = {
    q = q, options = category_options(category), filter = html.url{ q = q, category = category },
    headings = headings, sort = sort, order = order, rows = rows,
    page = page, pages = pages, previous = page > 1 and page - 1, next = page < pages and page + 1,
    groups = groups, count = count, stock = stock,
  }
  return html.render(list_page, values), 200, "text/html"
end)

-- Returns the key and the item for request.id, or nothing if the request is for a new item.
local function requested_item(request)
  if text(request.id) ~= "" then
    local key = PREFIX .. text(request.id)
    return key, state.get(key) or fail(404, "no_such_item", "This item doesn't exist. It may have been removed.")
  end
end

local function render_form(id, input, err)
  local values = { id = text(id), options = category_options(input.category), error = err }
  for _, field in ipairs(FIELDS) do
    values[field] = text(input[field])
  end
  return html.render(form_page, values), err and 422 or 200, "text/html"
end

web.route("GET /edit", { access = "user" }, function(request)
  local _, item = requested_item(request)
  if item then
    item.price = format_price(item.price)
  end
  return render_form(request.id, item or {})
end)

web.route("POST /edit", { access = "user" }, function(request)
  local key = requested_item(request)
  if key and request.remove then
    state.delete(key)
    return nil, 303, { Location = "/" }
  end

  local item, err = parse_item(request)
  if not item then
    return render_form(request.id, request, err)
  end
  -- The call is a transaction, so no other call can take the number between this check and state.set.
  local owner = state.find{ prefix = PREFIX, where = { "number", "=", item.number }, limit = 1 }[1]
  if owner and owner.key ~= key then
    return render_form(request.id, request, "Another item already has this number.")
  end
  state.set(key or new_key(), item)
  return nil, 303, { Location = "/" }
end)

-- Calls visit with the key and value of every item, reading 1,000 items into memory at a time.
local function each_item(visit)
  local rows, cursor
  repeat
    rows, cursor = state.list{ prefix = PREFIX, after = cursor, limit = 1000 }
    for _, row in ipairs(rows) do
      visit(row.key, row.value)
    end
  until not cursor
end

web.route("GET /items.csv", { access = "user" }, function()
  local options = { separator = separator }
  local lines = { BOM, csv.format({ FIELDS }, options) }
  each_item(function(_, item)
    local price = format_price(item.price):gsub("%.", decimal_mark)
    table.insert(lines, csv.format({ { item.number, item.name, item.category, price, item.stock } }, options))
  end)
  -- Serve the export as a file, because the CSV data might exceed the size limit for a string response.
  files.put("export.csv", table.concat(lines), "text/csv")
  return files.response("export.csv")
end)

web.route("POST /items.csv", { access = "user" }, function(_, call)
  local upload = call.files.file
  if not upload or upload.size > 1000000 then
    fail(422, "bad_file", "Please choose a CSV file of up to 1 MB.")
  end
  files.put("import.csv", upload)
  local data = files.get("import.csv")
  local _, line_count = data:gsub("[^\r\n]+", "")
  if line_count > 10001 then -- more rows could exceed the memory and write limits of a call
    fail(422, "too_many_rows", "Please split the list into files of up to 10,000 items.")
  end
  local rows, err = csv.parse(data)
  if not rows then
    fail(422, "bad_csv", "The file isn't valid CSV: " .. err .. ".")
  end

  -- Look up numbers in a table, because a query for each of thousands of rows would be too slow.
  local keys, imported = {}, {}
  each_item(function(key, item) keys[item.number] = key end)
  for i, row in ipairs(rows) do
    local item, problem = parse_item(row)
    if not item or imported[item.number] then
      fail(422, "bad_row", "Row " .. i + 1 .. ": " .. (problem or "An earlier row has the same item number."))
    end
    imported[item.number] = true
    state.set(keys[item.number] or new_key(), item)
  end
  return nil, 303, { Location = "/" }
end)

function test_keeps_numbers_unique(_, call)
  login.add("Ada", "correct horse")
  login.enter(call, "Ada")
  local function save(id, number, name)
    local form = { id = id, number = number, name = name, category = "Coffee", price = "2,50", stock = "3" }
    local _, status = route("POST /edit")(form, call)
    return status
  end
  assert(save("", "C1", "Mocha") == 303)
  assert(save("", "c1", "Espresso") == 422)
  assert(save("00000001", "C1", "Café crème") == 303) -- an item can keep its own number
  assert(route("GET /{$}")({ q = "CREME cafe" }, call):find("Café crème", 1, true))
end
