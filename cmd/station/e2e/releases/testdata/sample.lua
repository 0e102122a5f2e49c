-- Uses Penlight, dkjson and inspect, and returns one line for each result. It runs both in a station and in lua5.1.
local dkjson, inspect = require "dkjson", require "inspect"
local class, Date, List, Map = require "pl.class", require "pl.Date", require "pl.List", require "pl.Map"
local OrderedMap, Set, seq = require "pl.OrderedMap", require "pl.Set", require "pl.seq"
local pretty, stringx, tablex = require "pl.pretty", require "pl.stringx", require "pl.tablex"
local url, utils, xml = require "pl.url", require "pl.utils", require "pl.xml"

stringx.import() -- adds methods to strings

local Animal = class()
function Animal:_init(name) self.name = name end
function Animal:__tostring() return self.name .. " says " .. self:sound() end
local Cat = class(Animal)
function Cat:sound() return "meow" end

return function()
  local lines = {}
  local function show(...) lines[#lines + 1] = inspect({ ... }, { newline = " ", indent = "", process = function(item, path)
    if path[#path] ~= inspect.METATABLE then return item end
  end }) end

  local order = { id = 7, items = { { name = "Tea \"é\"", price = 2.5 }, { name = "Cup\n", price = 1e21 } }, paid = false }
  local text = dkjson.encode(order, { keyorder = { "id", "items", "name", "price", "paid" }, indent = true })
  show(text, dkjson.decode(text))
  show(dkjson.decode('{"a": [1, 2,, ]'))
  show(dkjson.decode('["\\ud83d\\ude00", null, -1.5e-3]', 1, "null"))
  show(dkjson.encode({}), dkjson.encode((dkjson.decode("{}"))), (pcall(dkjson.use_lpeg)))

  local loop = { 1, "two", [false] = { x = 0.1 } }
  loop.self = loop
  show(inspect(loop), inspect(setmetatable({}, { __index = { a = 1 } })))

  show(tostring(List { 3, 1, 2 }:sort():map(function(n) return n * n end):append(16):slice(2, -1)))
  show(Map { a = 1, b = 2 }:keys():sort():join("+"), tostring(OrderedMap():set("z", 1):set("a", 2)))
  show(Set.values(Set { 1, 2, 3 } * Set { 2, 3, 4 }):sort(), #tablex.keys(order))
  show(tablex.deepcompare(order, tablex.deepcopy(order)), tablex.reduce("+", tablex.range(1, 100)))
  show(seq.copy(seq.filter(seq.list { 1, 5, 9 }, seq.greater_than(2))))
  show(("a, b,c"):split(","), ("  hello world "):strip():title(), stringx.wrap("one two three four five", 10))
  show(stringx.Template("$a and ${b}"):substitute { a = 1, b = "two" }, table.pack(1, nil, 3).n)
  show(pretty.write({ 1, { a = "x" } }), pretty.number(1234567, "T"), url.quote("a b&c/é"))
  show(tostring(Cat("Tom")), Cat("Tom"):is_a(Animal), utils.split("a b  c"))
  show(xml.tostring(xml.parse("<a x='1'><b>t &amp; u</b></a>", false, true)))

  local day = Date { year = 2024, month = 2, day = 28, hour = 9 }:add { day = 2 }
  show(Date.Format("yyyy-mm-dd HH:MM"):tostring(day), day:weekday_name(true), day:yday(), day.time)
  show(os.date("*t", 1709283600), os.date("!%c|%x|%X|%j|%p|%b", 0), os.time { year = 2023, month = 14, day = "30" })
  return table.concat(lines, "\n")
end
