-- scripts/inventory.lua
object.access = { GET = "public", POST = "public" } -- each handler checks that the user is logged in

-- The field separator for exports. Use "," if your copy of Excel displays numbers as 2.50 rather than 2,50.
local separator = ";"

local login = require "login"
local list_page = embed "list.html"
local form_page = embed "form.html"
route("GET /site.css", embed "lib/site.css")

local PREFIX = "article:" -- an item's key is this prefix followed by the item number
local BOM = "\239\187\191" -- tells Excel that a file is encoded in UTF-8

-- Returns the column names. Importing a file replaces these names. An item is a list with one string
-- per column, starting with the item number.
local function columns()
  return state.get("columns", { "Number", "Name", "Price", "Stock" })
end

local function as_string(value)
  return tostring(value or "")
end

-- Wraps a handler so that only logged-in users can call it.
local function require_login(handler)
  return function(request, call)
    if not login.user(call) then
      return login.page(call)
    end
    return handler(request, call)
  end
end

-- Calls visit for each item after the given key. If visit returns a value, scan stops and returns that value.
local function scan(after, visit)
  repeat
    local rows, cursor = state.list{ prefix = PREFIX, after = after, limit = 500 }
    for _, row in ipairs(rows) do
      local result = visit(row.value, row.key)
      if result then
        return result
      end
    end
    after = cursor
  until not cursor
end

-- Reports whether the item contains every word in the query, ignoring case.
local function matches(item, query)
  local text = table.concat(item, " "):lower()
  for word in query:lower():gmatch("%S+") do
    if not text:find(word, 1, true) then
      return false
    end
  end
  return true
end

GET = require_login(function(request)
  local query = as_string(request.q)
  local items = {}
  local last_key
  local cursor = scan(request.after, function(item, key)
    if not matches(item, query) then
      return
    end
    if #items == 50 then
      return last_key -- this match belongs on the next page
    end
    last_key = key
    local number = table.remove(item, 1)
    table.insert(items, { link = html.url{ number = number }, number = number, cells = item })
  end)

  local next_page = cursor and html.url{ q = query, after = cursor }
  local values = { q = query, columns = columns(), items = items, next_page = next_page }
  return html.render(list_page, values), 200, "text/html"
end)

local function render_form(request, err)
  local item = state.get(PREFIX .. as_string(request.number), {})
  local fields = {}
  for i, name in ipairs(columns()) do
    fields[i] = { index = i, name = name, value = as_string(request["field" .. i] or item[i]) }
  end
  local values = { fields = fields, number = item[1], error = err }
  return html.render(form_page, values), err and 422 or 200, "text/html"
end

route("GET /edit", require_login(function(request)
  return render_form(request)
end))

route("POST /edit", require_login(function(request)
  local item = {}
  for i in ipairs(columns()) do
    item[i] = as_string(request["field" .. i])
  end
  if #item[1] > 100 or #table.concat(item) > 2000 then
    return render_form(request, "Some fields are too long. Please shorten them.")
  end

  local old_key = PREFIX .. as_string(request.number)
  local new_key = PREFIX .. item[1]
  if item[1] == "" or (new_key ~= old_key and state.get(new_key)) then
    return render_form(request, "Please enter a unique item number.")
  end

  state.delete(old_key)
  if not request.remove then
    state.set(new_key, item)
  end
  return nil, 303, { Location = "/" }
end))

route("POST /articles.csv", require_login(function(_, call)
  if not call.files.file then
    fail(422, "no_file", "Please choose a file to upload.")
  end
  files.put("articles.csv", call.files.file)
  local rows, err = csv.parse(files.get("articles.csv"), { header = false })
  if not rows or #rows < 2 then
    fail(422, "bad_csv", err or "The file doesn't contain any items.")
  end

  for _, key in ipairs(state.keys(PREFIX)) do
    state.delete(key)
  end
  state.set("columns", rows[1])
  for i = 2, #rows do
    local number = rows[i][1]
    if number == "" or state.get(PREFIX .. number) then
      fail(422, "bad_number", "Row " .. i .. " has a missing or duplicate item number.")
    end
    state.set(PREFIX .. number, rows[i])
  end
  return nil, 303, { Location = "/" }
end))

route("GET /articles.csv", require_login(function()
  local rows = { columns() }
  scan(nil, function(item)
    table.insert(rows, item)
  end)
  -- Serve the export as a file, because the CSV data might exceed the size limit for a string response.
  files.put("articles.csv", BOM .. csv.format(rows, { separator = separator }), "text/csv")
  return files.response("articles.csv")
end))

function test_imports_excel_csv(_, call)
  login.add("Ada", "correct horse")
  login.enter(call, "Ada")

  local file = "Number;Name\r\nA&B;T\252r\r\n" -- \252 is "ü" in Windows-1252
  local upload_call = setmetatable({ files = { file = file } }, { __index = call })
  local import = route("POST /articles.csv")
  import({}, upload_call)

  local body = GET({ q = "TÜR" }, call)
  assert(body:find("?number=A%26B", 1, true))
end
