-- A single user profile: POST creates it, GET returns it, PUT updates it and DELETE
-- removes it.
--
--   curl -d '{"username": "ada", "email": "ada@example.com"}' …/objects/basics_user_profile
--   curl -X PUT -d '{"bio": "Writes programs for machines that do not exist yet."}' …/objects/basics_user_profile
--
-- Every field is validated before it is stored.

object = {
  name = "user profile",
  description = "Creates, reads, updates and deletes one profile, with field validation",
  version = "1.0.0",
  author = "dbbasic",
}

local function error_response(message) return { status = "error", message = message } end

-- text returns a validation rule for a string of at most n bytes. If lines is true, the
-- string may contain line breaks.
local function text(name, n, lines)
  return function(v)
    if type(v) ~= "string" or #v > n then return name .. " must be a string of at most " .. n .. " bytes" end
    if v:find(lines and "[^%C\t\r\n]" or "%c") then return name .. " must not contain control characters" end
  end
end

-- One validation rule per field. Each returns nil for a valid value, or an error message.
local rules = {
  username = function(v)
    if type(v) ~= "string" or #v < 3 or #v > 30 or not v:find("^[%w_.-]+$") then
      return "username must be 3 to 30 letters, digits, _, . or -"
    end
  end,
  email = function(v)
    if type(v) ~= "string" or #v > 254 or not v:find("^[^@%s%c]+@[^@%s%c]+$") then
      return "email must be an address such as ada@example.com"
    end
  end,
  full_name = text("full_name", 100),
  bio = text("bio", 500, true),
  location = text("location", 100),
  website = function(v)
    -- Pages will link to this URL, so reject schemes such as javascript:, which would run code.
    if type(v) ~= "string" or #v > 200 or v ~= "" and not v:find("^https?://[^%s%c\"'<>]+$") then
      return "website must be a URL that starts with http:// or https://"
    end
  end,
}

-- Fields are checked in a fixed order, so the same request always produces the same error.
local fields = { "username", "email", "full_name", "bio", "location", "website" }

-- read validates the request's fields and copies them into profile. It returns the number
-- of fields copied, or nil and an error response. Only known fields are copied: storing
-- `request` itself would also store anything else that the client sent.
local function read(request, profile)
  local n = 0
  for _, field in ipairs(fields) do
    local value = request[field]
    if value ~= nil then
      local problem = rules[field](value)
      if problem then return nil, error_response(problem) end
      profile[field], n = value, n + 1
    end
  end
  return n
end

local function absent() return error_response("there is no profile yet; create it with POST") end

function GET(request, call)
  local profile = state.get("profile")
  if not profile then return absent() end
  return { status = "ok", profile = profile }
end

function POST(request, call)
  if state.get("profile") then return error_response("a profile already exists; change it with PUT") end
  for _, field in ipairs{ "username", "email" } do
    if request[field] == nil then return error_response(field .. " is required") end
  end
  local profile = { created_at = time.iso() }
  profile.updated_at = profile.created_at
  local n, err = read(request, profile)
  if not n then return err end
  state.set("profile", profile)
  log.info("Profile created", { username = profile.username })
  return { status = "ok", message = "Profile created", profile = profile }
end

function PUT(request, call)
  local profile = state.get("profile") -- a copy: a rejected update leaves the state unchanged
  if not profile then return absent() end
  local n, err = read(request, profile)
  if not n then return err end
  if n == 0 then return error_response("send at least one of " .. table.concat(fields, ", ")) end
  profile.updated_at = time.iso()
  state.set("profile", profile)
  log.info("Profile changed", { username = profile.username })
  return { status = "ok", message = "Profile changed", profile = profile }
end

function DELETE(request, call)
  local profile = state.get("profile")
  if not profile then return absent() end
  state.delete("profile")
  log.warning("Profile removed", { username = profile.username })
  return { status = "ok", message = "Profile removed" }
end

local ada = { username = "ada", email = "ada@example.com" }

function test_lifecycle(request, call)
  assert(GET({}, call).message:find("no profile"))
  assert(PUT(ada, call).status == "error" and DELETE({}, call).status == "error")
  assert(POST(ada, call).profile.username == "ada")
  assert(POST(ada, call).message:find("already exists"))
  assert(PUT({ bio = "one\ntwo", website = "https://example.com/ada" }, call).status == "ok")
  local profile = GET({}, call).profile
  assert(profile.email == "ada@example.com" and profile.bio == "one\ntwo" and profile.created_at <= profile.updated_at)
  assert(PUT({ full_name = "Ådå Løvelace ✓", bio = "naïve" }, call).profile.full_name == "Ådå Løvelace ✓")
  assert(PUT({ bio = "" }, call).profile.bio == "", "an empty string should be accepted")
  assert(DELETE({}, call).status == "ok" and GET({}, call).status == "error")
end

function test_checks_each_field(request, call)
  POST(ada, call)
  for field, values in pairs{
    username = { "", "ab", ("a"):rep(31), "a b c", "<script>", "ada\n", 123, true, {}, json.null },
    email = { "", "ada", "@", "a@b@c", "a b@c", "ada@example.com\r\nBcc: eve", ("a"):rep(251) .. "@b.c", 1, json.null },
    full_name = { ("x"):rep(101), "a\nb", 1, {} },
    bio = { ("x"):rep(10000), "a\0b", false, json.null },
    location = { ("é"):rep(51), "\27[31m" },
    website = { "example.com", "javascript:alert(1)", "https://", "https://a b", 'http://"onload=x', ("https://a/"):rep(30), 1 },
  } do
    for _, value in ipairs(values) do
      local response = PUT({ [field] = value }, call)
      assert(response.status == "error" and response.message:find("^" .. field), field .. " accepted " .. tostring(value))
    end
  end
  assert(PUT({}, call).status == "error" and PUT({ admin = true }, call).status == "error")
  assert(json.encode(state.get("profile").username) == '"ada"' and state.get("profile").bio == nil)
end

function test_needs_the_required_fields(request, call)
  assert(POST({ username = "ada" }, call).message == "email is required")
  assert(POST({ email = "ada@example.com" }, call).message == "username is required")
  assert(state.get("profile") == nil)
end

function test_ignores_unknown_fields(request, call)
  local profile = POST({ username = "ada", email = "a@b", is_admin = true, created_at = "never" }, call).profile
  assert(profile.is_admin == nil and profile.created_at ~= "never")
end
