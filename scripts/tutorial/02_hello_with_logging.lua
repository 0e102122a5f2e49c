-- Greets a user by name and records the greeting in the object's log. Try:
--
--   /objects/tutorial_02_hello_with_logging?user_id=ada   for a greeting
--   /api/objects/tutorial_02_hello_with_logging/logs     for the log

object = {
  name = "hello with logging",
  description = "Greets user_id and logs the greeting",
  version = "1.0.0",
  author = "dbbasic",
}

function GET(request, call)
  -- Query parameters are strings. A missing parameter is nil.
  local user = request.user_id or "anonymous"

  -- Keep the message constant and put values in fields, so that you can search
  -- the log by field.
  log.info("Greeted a user", { user_id = user })

  return { status = "ok", message = "Hello, " .. tostring(user) .. "!" }
end

-- A test can call a handler with any request. Entries logged during a test are not
-- added to the object's log, but are shown if the test fails.
function test_greets_by_name(request, call)
  assert(GET({ user_id = "ada" }, call).message == "Hello, ada!")
end

function test_greets_anonymous_users(request, call)
  assert(GET({}, call).message == "Hello, anonymous!")
end
