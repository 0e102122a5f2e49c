object.access = "public"
object.instances = { max = 10, create = "setup" }
object.host = "*.teams.example"
object.mounts = { ["/books"] = "book" }

local login = require "station.login"
require "api"

-- After logging in, ada has one session and bob has 50.
function setup()
  assert(login.add("ada", "correct horse", "member"))
  assert(login.add("bob", "correct horse", "member"))
  for _ = 1, 49 do login.enter({ cookies = {} }, "bob", "correct horse") end
end

function object.before(_, call)
  if call.route ~= "/books/{name}/" then return end
  call.account = login.account(login.user(call)) or fail(401, "login_required", "Please log in.")
end
