-- A user registry: POST creates a user, GET returns one user or lists users, PUT updates
-- a user and DELETE removes a user.
--
--   curl -d '{"user_id": "ada", "email": "ada@example.com", "name": "Ada"}' …/objects/tutorial_05_user_registry
--   curl '…/objects/tutorial_05_user_registry?user_id=ada'
--
-- Each user is stored under its own key, such as `user:ada`.

object = {
  name = "user registry",
  description = "Creates, reads, updates and deletes users by user_id",
  version = "1.0.0",
  author = "dbbasic",
}

local function error_response(message) return { status = "error", message = message } end

-- One validation rule per field. Each returns nil for a valid value, or an error message.
local rules = {
  user_id = function(v)
    if type(v) ~= "string" or #v > 64 or not v:find("^[%w_.-]+$") then
      return "user_id must be 1 to 64 letters, digits, _, . or -"
    end
  end,
  email = function(v)
    if type(v) ~= "string" or #v > 254 or not v:find("^[^@%s%c]+@[^@%s%c]+$") then
      return "email must be an address such as ada@example.com"
    end
  end,
  name = function(v)
    if type(v) ~= "string" or #v > 200 or not v:find("%S") or v:find("%c") then
      return "name must be a string of at most 200 bytes"
    end
  end,
}

function POST(request)
  for _, field in ipairs{ "user_id", "email", "name" } do
    local problem = rules[field](request[field])
    if problem then return error_response(problem) end
  end
  local key = "user:" .. request.user_id
  -- Calls are isolated, so no other call can create the user between this check and state.set.
  if state.get(key) then return error_response("user " .. request.user_id .. " already exists") end

  -- Copy the fields one by one. Storing `request` itself would also store anything
  -- else that the client sent.
  local user = { user_id = request.user_id, email = request.email, name = request.name, created_at = time.iso() }
  state.set(key, user)
  log.info("User created", { user_id = user.user_id })
  return { status = "ok", message = "User created", user = user }
end

-- find returns the key and user for request.user_id, or nil, nil and an error response.
local function find(request)
  local problem = rules.user_id(request.user_id)
  if problem then return nil, nil, error_response(problem) end
  local key = "user:" .. request.user_id
  local user = state.get(key)
  if not user then return nil, nil, error_response("user " .. request.user_id .. " not found") end
  return key, user
end

-- With user_id, GET returns that user. Otherwise it returns up to 100 users, ordered by ID.
-- If there are more, the response includes `next`. Pass that value as `after` to get the next page.
function GET(request)
  if request.user_id ~= nil then
    local _, user, err = find(request)
    return err or { status = "ok", user = user }
  end
  local after = request.after
  if after ~= nil and rules.user_id(after) then return error_response("after must be the next value from a previous response") end

  local rows, last = state.list{ prefix = "user:", after = after and "user:" .. after, limit = 100 }
  local users = {}
  for _, row in ipairs(rows) do users[row.value.user_id] = row.value end
  return { status = "ok", users = users, count = state.count{ prefix = "user:" }, next = last and last:sub(#"user:" + 1) }
end

function PUT(request)
  local key, user, err = find(request)
  if err then return err end
  if request.email == nil and request.name == nil then return error_response("send an email or a name to change") end
  for _, field in ipairs{ "email", "name" } do
    if request[field] ~= nil then
      local problem = rules[field](request[field])
      if problem then return error_response(problem) end
      user[field] = request[field]
    end
  end
  -- state.get returns a copy, so changes are not stored until you call state.set.
  user.updated_at = time.iso()
  state.set(key, user)
  log.info("User updated", { user_id = user.user_id })
  return { status = "ok", message = "User updated", user = user }
end

function DELETE(request)
  local key, user, err = find(request)
  if err then return err end
  state.delete(key)
  log.info("User deleted", { user_id = user.user_id })
  return { status = "ok", message = "User deleted", user_id = user.user_id }
end

local function ada() return { user_id = "ada", email = "ada@example.com", name = "Ada" } end

local function assert_error(response, message)
  assert(response.status == "error" and response.message:find(message, 1, true), response.message)
end

function test_creates_and_shows()
  assert(POST(ada()).user.user_id == "ada")
  POST({ user_id = "bob", email = "bob@example.com", name = "Bob" })
  assert(GET({ user_id = "ada" }).user.email == "ada@example.com")
  local all = GET({})
  assert(all.count == 2 and all.users.ada.name == "Ada" and all.users.bob.name == "Bob" and not all.next)
end

function test_paginates()
  for i = 1, 101 do POST({ user_id = ("u%03d"):format(i), email = "u@example.com", name = "U" }) end
  local first = GET({})
  assert(first.count == 101 and first.users.u100 and not first.users.u101 and first.next == "u100")
  local second = GET({ after = first.next })
  assert(second.users.u101 and not second.users.u100 and not second.next)
end

function test_rejects_a_duplicate()
  POST(ada())
  assert_error(POST({ user_id = "ada", email = "other@example.com", name = "Other" }), "already exists")
  assert(GET({ user_id = "ada" }).user.name == "Ada" and GET({}).count == 1)
end

function test_changes_one_field()
  POST(ada())
  assert(PUT({ user_id = "ada", name = "Ada L." }).user.name == "Ada L.")
  local user = GET({ user_id = "ada" }).user
  assert(user.name == "Ada L." and user.email == "ada@example.com" and user.updated_at)
  assert_error(PUT({ user_id = "ada" }), "to change")
  assert_error(PUT({ user_id = "ada", name = "", email = "new@example.com" }), "name must be")
  assert(GET({ user_id = "ada" }).user.email == "ada@example.com", "a rejected update should store nothing")
end

function test_removes()
  POST(ada())
  assert(DELETE({ user_id = "ada" }).status == "ok")
  assert(GET({}).count == 0)
  assert_error(GET({ user_id = "ada" }), "not found")
  assert_error(PUT({ user_id = "ada", name = "Ada" }), "not found")
  assert_error(DELETE({ user_id = "ada" }), "not found")
end

function test_rejects_invalid_input()
  for _, field in ipairs{ "user_id", "email", "name" } do
    local value = ada()
    value[field] = nil
    assert_error(POST(value), field .. " must be")
    for _, wrong in ipairs{ "", 7, true, {}, json.null, "a\0b", ("x"):rep(300) } do
      value[field] = wrong
      assert_error(POST(value), field .. " must be")
    end
  end
  assert(#state.keys() == 0, "nothing should be stored")
end
