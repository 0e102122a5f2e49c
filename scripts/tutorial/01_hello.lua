-- Your first object. The file scripts/tutorial/01_hello.lua is served at
-- http://tutorial_01_hello.localhost:8001. Change the message below and save the
-- file: the new version goes live, and the old one stays in the history.

-- The optional `object` table describes the object.
object = {
  name = "hello",
  description = "Returns a greeting with the names of the object and the station",
  version = "1.0.0",
  author = "dbbasic",
}

-- A global function named after an HTTP method handles requests with that method.
-- `request` holds the client's parameters, and `call` holds details about the call.
function GET(request, call)
  -- A returned table is sent as JSON.
  return {
    status = "ok",
    message = "Hello from " .. call.object .. " on " .. call.station,
  }
end

-- Global functions whose names start with test_ are tests. Run them with
-- `station test`. A test fails if it raises an error, for example through assert.
function test_says_where_it_runs(request, call)
  local response = GET(request, call)
  assert(response.status == "ok")
  assert(response.message == "Hello from " .. call.object .. " on " .. call.station)
end
