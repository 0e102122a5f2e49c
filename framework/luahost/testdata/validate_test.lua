-- Tests for station/validate.lua. TestValidate runs them.
local validate = require "station.validate"

local function same(got, want)
  got, want = json.encode{ value = got }, json.encode{ value = want }
  if got ~= want then error("got " .. got .. ", want " .. want, 2) end
end

-- Returns the converted value of one field, or its message.
local function one(value, rule, options)
  local result, errors = validate({ x = value }, { x = rule }, options)
  if result then return result.x end
  return errors.x
end

local function refuses(rule, message, values)
  for i, value in ipairs(values) do
    local got = one(value, rule)
    if got ~= message then error("value " .. i .. ": got " .. tostring(got) .. ", want " .. message, 2) end
  end
end

function test_copies_only_the_listed_fields()
  local input = { name = "Ada", admin = true, home = { city = "Bath", owner = "me" }, tags = { "a" } }
  local result = validate(input, { name = {}, home = { type = "table", fields = { city = {} } }, tags = { type = "list", each = {} } })
  same(result, { name = "Ada", home = { city = "Bath" }, tags = { "a" } })
  assert(result.tags ~= input.tags and input.admin and input.home.owner)
end

function test_reports_every_field()
  local rules = { first_name = {}, email = { type = "email", label = "Your address" }, age = { type = "integer", message = "Age?" } }
  local result, errors, summary = validate({ email = "ada" }, rules)
  assert(result == nil)
  same(errors, { first_name = "First name can't be blank.", email = "Your address must be a valid email address.", age = "Age?" })
  same(summary, "Age? Your address must be a valid email address. First name can't be blank.")
end

function test_blank_values()
  for _, kind in ipairs{ "string", "email", "number", "integer", "boolean", "date" } do
    same(one(nil, { type = kind }), "X can't be blank.")
    for _, blank in ipairs{ "", " \r\n", "\194\160 \226\128\131\227\128\128", json.null } do
      same(one(blank, { type = kind }), "X can't be blank.")
      same(one(blank, { type = kind, optional = true }), nil)
      same(one(blank, { type = kind, default = false }), false)
    end
  end
  same(one(nil, { default = "" }), "")
  same(one(false, { optional = true }), "X must be text.")
end

function test_partial_mode()
  local rules = { name = {}, city = { optional = true }, done = { type = "boolean", default = false } }
  local partial = { partial = true }
  same(validate({}, rules, partial), {})
  same(validate({ city = "", done = false }, rules, partial), { city = json.null, done = false })
  same(validate({ city = json.null }, rules, partial), { city = json.null })
  local _, errors = validate({ name = "", done = json.null }, rules, partial)
  same(errors, { name = "Name can't be blank.", done = "Done can't be blank." })
  _, errors = validate({ home = {} }, { home = { type = "table", fields = rules } }, partial)
  same(errors, { ["home.name"] = "Name can't be blank." })
end

function test_strings()
  same(one(" a\tb\r\n", {}), " a\tb\r\n")
  same(one(" a b ", { trim = true, max = 3 }), "a b")
  same(one("\194\160à\194\160à\227\128\128", { trim = true }), "à\194\160à")
  same(one("abc\r\nd", { max = 5 }), "abc\r\nd")
  same(one("né😀", { min = 3, max = 3 }), "né😀")
  same(one("éé", { min = 3 }), "X must be at least 3 characters long.")
  same(one(("a"):rep(201), {}), "X must be at most 200 characters long.")
  same(one("a" .. (" "):rep(200000) .. "b ", { trim = true }), "X must be at most 200 characters long.")
  refuses({}, "X must be text.", { 5, true, {}, { "a" } })
  refuses({}, "X can't contain unreadable characters.", { "\255", "a\195", "\237\160\128", "a\0", "\27[0m", "\194\155" })
end

function test_patterns_match_the_whole_string()
  for _, pattern in ipairs{ "%d+", "^%d+", "%d+$", "^%d+$", "%d-" } do
    same(one("12", { pattern = pattern }), "12")
    refuses({ pattern = pattern }, "X must be in the right format.", { "a12", "12a", "12\n" })
  end
  same(one("5$", { pattern = "%d%$" }), "5$")
  same(one("5%", { pattern = "%d%%$" }), "5%")
  same(one("5$5", { pattern = "%d%$" }), "X must be in the right format.")
end

function test_emails()
  same(one(" O'Neil+tea@mail.Example.org ", { type = "email" }), "O'Neil+tea@mail.Example.org")
  same(one("a-.-b@xn--bcher-kva.k12.de\194\160", { type = "email" }), "a-.-b@xn--bcher-kva.k12.de")
  refuses({ type = "email" }, "X must be a valid email address.", {
    "ada", "ada@example", "@example.org", ".a@example.org", "a.@example.org", "a..b@example.org", "a@example..org", "a@example.org.",
    "a@-example.org", "a@b@example.org", "a b@example.org", "Ada <a@example.org>", "a@example.org,b@example.org",
    "a@example.org\nBcc: b@example.org", "é@example.org", "a@mail.-example.org", "a@example-.org", 5, {},
  })
  same(one(("a"):rep(250) .. "@b.co", { type = "email" }), "X must be at most 254 characters long.")
end

function test_numbers()
  for text, number in pairs{ ["2.5"] = 2.5, [" -3 "] = -3, [".5"] = 0.5, ["1e3"] = 1000, ["010"] = 10 } do
    same(one(text, { type = "number" }), number)
  end
  refuses({ type = "number" }, "X must be a number.", { "0x10", "nan", "inf", "1e999", "1,5", "1 2", "-", "e", 0 / 0, -1 / 0, true, {} })
  refuses({ type = "integer" }, "X must be a whole number.", { 1.5, "1.5", "0x10", 0 / 0, 1 / 0 })
  refuses({ type = "integer" }, "X must be at most 9007199254740991.", { "9007199254740993", 1e300 })
  local seats = { type = "integer", min = 0, max = 10 }
  same({ one("0", seats), one(10, seats), one(-1, seats), one("11", seats) }, { 0, 10, "X must be at least 0.", "X must be at most 10." })
end

function test_booleans()
  local checkbox = { type = "boolean", default = false }
  same({ one("on", checkbox), one("Yes", checkbox), one(true, checkbox) }, { true, true, true })
  same({ one(nil, checkbox), one("0", checkbox), one("false", checkbox) }, { false, false, false })
  same(one(false, { type = "boolean", default = true }), false)
  refuses(checkbox, "X must be yes or no.", { "maybe", 1, {} })
  same(one(false, { type = "boolean", one_of = { true } }), "X must be one of: true.")
end

function test_dates()
  same(one("2028-02-29", { type = "date" }), "2028-02-29")
  refuses({ type = "date" }, "X must be a date such as 2030-12-31.",
    { "2027-02-29", "2100-02-29", "2027-04-31", "2027-13-01", "2027-01-00", "2027-1-1", "2027-01-01T10:00", 20270101 })
  local year = { type = "date", min = "2027-01-01", max = "2027-12-31" }
  same({ one("2026-12-31", year), one("2028-01-01", year) }, { "X must be 2027-01-01 or later.", "X must be 2027-12-31 or earlier." })
end

function test_choices()
  same(one("2", { type = "integer", one_of = { 1, 2 } }), 2)
  same(one("tea", { one_of = { "Tea", "100%" } }), "X must be one of: Tea, 100%.")
end

function test_lists()
  local numbers = { type = "list", each = { type = "integer" }, max = 2, default = {} }
  same(one({ "1", 2 }, numbers), { 1, 2 })
  table.insert(one(nil, numbers), 1)
  same(one(nil, numbers), json.array())
  same(one({ 1, 2, 3 }, numbers), "X must have 2 or fewer items.")
  same(one({ 1, json.null }, numbers), "X, item 2: Value can't be blank.")
  refuses(numbers, "X must be a list.", { "1", 1, { a = 1 } })
  same(one({}, { type = "list", each = {}, min = 1 }), "X must have 1 or more items.")
  same(one({ ("a"):rep(101):byte(1, -1) }, { type = "list", each = { type = "integer" } }), "X must have 100 or fewer items.")
  same(one({ false, true }, { type = "list", each = { type = "boolean" } }), { false, true })
  local lines = { type = "list", each = { type = "table", fields = { item = {}, count = { type = "integer" } } } }
  same(one({ { item = "Tea", count = 1 }, { count = "x" } }, lines), "X, item 2: Count must be a whole number. Item can't be blank.")
end

function test_input_that_is_not_a_table()
  refuses({ type = "table", fields = {} }, "X must be a group of fields.", { "a", { 1 } })
  for _, input in ipairs{ "a", json.null, { 1 }, false } do
    local result, errors = validate(input, {}, { partial = true })
    assert(result == nil and errors.body)
  end
end

function test_replaces_texts()
  same(one("abc", { max = 2, label = "Größe" }, { texts = { too_long = "{label}: höchstens {max}" } }), "Größe: höchstens 2")
end

function test_mistakes_name_the_callers_line()
  local function mistake(part, rules, options)
    local ok, message = pcall(function() local _ = validate({}, rules, options) end)
    if ok or not message:find("^script.lua:%d+: validate: ") or not message:find(part, 1, true) then error(tostring(message), 2) end
  end
  mistake("expected a table of rules", nil)
  mistake("must be field names", { "email" })
  mistake("x: expected a table such as", { x = "email" })
  mistake("x: unknown type 'int'", { x = { type = "int" } })
  mistake("x: unknown option 'required'", { x = { required = true } })
  mistake("x: unknown option 'pattern'", { x = { type = "integer", pattern = "%d" } })
  mistake("x: max must be a number", { x = { max = "5" } })
  mistake("x: min is greater than max, which is 200", { x = { min = 300 } })
  mistake("x: min and max must be dates", { x = { type = "date", min = "soon" } })
  mistake("x: the pattern is malformed", { x = { pattern = "a[" } })
  mistake("x: one_of must be a list", { x = { one_of = { a = true } } })
  mistake("x: one_of contains '1'", { x = { one_of = { 1 } } })
  mistake("x: a list needs the option each", { x = { type = "list" } })
  mistake("x: the items of a list cannot be optional", { x = { type = "list", each = { optional = true } } })
  mistake("x: a table needs the option fields", { x = { type = "table" } })
  mistake("x: each: y: unknown option", { x = { type = "list", optional = true, each = { type = "table", fields = { y = { 1 } } } } })
  mistake("the options must be a table", {}, true)
  mistake("unknown option 'strict'", {}, { strict = true })
  mistake("texts: 'empty' is unknown", {}, { texts = { empty = "Empty" } })
end
