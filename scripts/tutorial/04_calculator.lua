-- A calculator that validates its input. Try:
--
--   /objects/tutorial_04_calculator?a=10&b=5&operation=add
--
-- A POST request returns the number of calculations so far.

object = {
  name = "calculator",
  description = "Adds, subtracts, multiplies or divides a and b; POST returns the usage count",
  version = "1.0.0",
  author = "dbbasic",
}

-- A table of functions replaces a chain of if statements.
local operations = {
  add = { sign = "+", apply = function(a, b) return a + b end },
  subtract = { sign = "-", apply = function(a, b) return a - b end },
  multiply = { sign = "*", apply = function(a, b) return a * b end },
  divide = { sign = "/", apply = function(a, b) return a / b end },
}

-- This object reports invalid input in a normal response, with status = "error".
-- The alternative is `fail(422, "bad_number", …)`, which ends the call immediately
-- with that HTTP status.
local function error_response(message) return { status = "error", message = message } end

-- Query parameters are strings, but a JSON body can contain numbers. tonumber accepts
-- both, and returns nil for a string that is not a number.
local function number(value)
  if type(value) ~= "number" and type(value) ~= "string" then return nil end
  return tonumber(value)
end

function GET(request)
  local a, b = number(request.a), number(request.b)
  if not a then return error_response("a must be a number, such as a=10") end
  if not b then return error_response("b must be a number, such as b=5") end

  -- A client can send any JSON value, even a table, so check the type first.
  local name = request.operation
  local operation = type(name) == "string" and operations[name]
  if not operation then return error_response("operation must be add, subtract, multiply or divide") end
  if name == "divide" and b == 0 then return error_response("b must not be 0: cannot divide by zero") end

  local result = operation.apply(a, b)
  if result ~= result or math.abs(result) == math.huge then
    return error_response("the result is too large")
  end

  -- Count only successful calculations.
  state.incr("usage_count")
  return {
    status = "ok",
    result = result,
    operation = a .. " " .. operation.sign .. " " .. b .. " = " .. result,
  }
end

function POST()
  return { status = "ok", usage_count = state.get("usage_count", 0) }
end

function test_calculates()
  local response = GET({ a = 10, b = 5, operation = "add" })
  assert(response.status == "ok" and response.result == 15)
  assert(response.operation == "10 + 5 = 15", response.operation)
  assert(GET({ a = 10, b = 5, operation = "subtract" }).result == 5)
  assert(GET({ a = 10, b = 5, operation = "multiply" }).result == 50)
  assert(GET({ a = 10, b = 4, operation = "divide" }).operation == "10 / 4 = 2.5")
end

function test_accepts_numeric_strings()
  assert(GET({ a = "1.5", b = "-2", operation = "add" }).result == -0.5)
end

function test_rejects_invalid_input()
  local calls = {
    { { b = 5, operation = "add" }, "a must be a number" },
    { { a = 10, operation = "add" }, "b must be a number" },
    { { a = {}, b = 5, operation = "add" }, "a must be a number" },
    { { a = 10, b = "five", operation = "add" }, "b must be a number" },
    { { a = 10, b = true, operation = "add" }, "b must be a number" },
    { { a = 10, b = 5 }, "operation must be" },
    { { a = 10, b = 5, operation = "power" }, "operation must be" },
    { { a = 10, b = 5, operation = {} }, "operation must be" },
    { { a = 10, b = 0, operation = "divide" }, "divide by zero" },
    { { a = 1e308, b = 10, operation = "multiply" }, "too large" },
  }
  for _, call in ipairs(calls) do
    local response = GET(call[1])
    assert(response.status == "error" and response.message:find(call[2], 1, true), response.message)
  end
  assert(POST().usage_count == 0, "failed calculations should not be counted")
end

function test_counts_uses()
  for _ = 1, 3 do GET({ a = 1, b = 2, operation = "add" }) end
  assert(POST().usage_count == 3)
end
