-- Tests for resets, weak passwords, the age of sessions, the menu of roles and the log. TestLoginModule runs them.

object = { access = "public", host = "gardening.example" }

local login, authenticator = require "station.login", require "authenticator"
login.api_keys, login.roles = true, { "Editor", "viewer" }

route("GET /me", function(_, call) return login.user(call) or "nobody" end)
route("POST /enter", function(request, call) login.enter(call, request.name or login.user(call), "correct horse") end)
route("POST /promote", function(request)
  login.set_role(request.name, "admin")
  if request.rollback then fail(409, "rolled_back", "Rolled back.") end
end)

local day = 24 * 3600
local function send(browser, line, form) return test.request(line, { browser = browser, form = form, visitor = true }) end
local function me(browser) return send(browser, "GET /me").body end
local function log_in(browser, name, password)
  return send(browser, "POST /login", { name = name, password = password or "correct horse" })
end
local function manage(browser, action, name, role)
  return send(browser, "POST /login/accounts", { action = action, name = name, role = role })
end
local function link_in(response) return response.body:match('href="https?://[^/]+(/login/[^"]+)') end

local function join(name, role)
  assert(login.add(name, "correct horse", role))
  return send(name, "POST /enter", { name = name })
end

-- Turns on the second factor, and returns the first recovery code.
local function enroll(browser)
  local seed = authenticator.seed(send(browser, "GET /login/factor").body)
  return send(browser, "POST /login/factor", { action = "enable", otp = authenticator.code(seed) }).body:match("<pre.->([%w-]+)")
end

local function new_key(browser) return send(browser, "POST /login/keys", { action = "create", name = "ci" }).body:match("key_[%w_.-]+") end

-- Returns the log's entries that have an account, as "MESSAGE: ACCOUNT by ACTOR".
local function changes()
  local lines = {}
  for _, entry in ipairs(log.query{ order = "asc" }) do
    if entry.account then table.insert(lines, entry.message .. ": " .. entry.account .. " by " .. entry.by) end
  end
  return table.concat(lines, "\n")
end

function test_a_reset_ends_every_credential()
  join("ada", "admin")
  join("bob", "admin")
  local recovery, key = enroll("bob"), new_key("bob")
  local own_link, link_for_ada = link_in(manage("bob", "link", "bob")), link_in(manage("bob", "link", "ada"))
  assert(log_in("pending", "bob").headers.location == "/login/code")

  local link = link_in(manage("ada", "reset", "bob"))
  assert(me("bob") == "nobody" and log_in("bob", "bob").status == 401 and log_in("new", "bob").status == 401)
  assert(send("pending", "POST /login/code", { otp = recovery }).status == 401)
  assert(test.request("GET /me", { headers = { Authorization = "Bearer " .. key }, visitor = true }).body == "nobody")
  assert(send("bob", "GET " .. own_link).status == 410 and send("bob", "GET " .. link_for_ada).status == 410)

  assert(send("owner", "POST " .. link, { password = "another horse" }).headers.location == "/")
  assert(me("owner") == "bob" and login.account("bob").role == "admin")
end

function test_admins_cannot_reset_themselves()
  join("ada", "admin")
  assert(manage("ada", "reset", " ADA").status == 422 and me("ada") == "ada")
  assert(not send("ada", "GET /login/accounts").body:find('value="reset"'))
end

function test_refuses_weak_passwords()
  local function problem(password) return select(2, login.add("Ada.Lovelace@analytical.org", password)) or "" end
  for _, common in ipairs{ "password", "12345678", "QwertyUiop" } do assert(problem(common):find("too common"), common) end
  for _, name in ipairs{ "ada.lovelace@analytical.org", "ADA.LOVELACE", "Lovelace", "gardening.example", "Gardening", "accounts" } do
    assert(problem(name) ~= "", name)
  end
  assert(problem("password gardening") == "")

  join("adalovelace", "admin")
  for _, weak in ipairs{ "password", "AdaLovelace" } do
    assert(send("adalovelace", "POST /login/password", { current_password = "correct horse", new_password = weak }).status == 422)
    assert(send("other", "POST " .. link_in(manage("adalovelace", "link", "adalovelace")), { password = weak }).status == 422)
    assert(not login.set_password({ cookies = {} }, "adalovelace", weak))
  end
  login.allow_weak_passwords = true
  assert(login.add("bob", "password") and not login.add("eve", "short"))
  assert(log_in("bob", "bob", "password").status == 303)
end

function test_another_accounts_login_ends_the_browsers_session()
  local copy = { cookies = join("ada").cookies, browser = "thief", visitor = true }
  assert(login.add("bob", "correct horse") and test.request("GET /me", copy).body == "ada")
  log_in("ada", "bob")
  assert(me("ada") == "bob" and test.request("GET /me", copy).body == "nobody")
end

-- Visits every 28 days for 364 days.
local function keep_visiting(visit)
  for _ = 1, 13 do
    test.advance(28 * day)
    visit()
    assert(me("ada") == "ada")
  end
end

function test_a_session_lasts_at_most_a_year()
  join("ada")
  keep_visiting(function() send("ada", "POST /enter") end) -- not even a renewal starts the year again
  test.advance(2 * day)
  assert(me("ada") == "nobody")
  assert(log_in("ada", "ada").status == 303 and me("ada") == "ada")
end

function test_an_older_session_lasts_a_year_from_its_next_use()
  join("ada", "admin")
  local account = state.get("login:user:ada")
  for _, session in pairs(account.browsers) do session.since = nil end
  state.set("login:user:ada", account)
  test.advance(3600)
  assert(me("ada") == "ada" and manage("ada", "add", "eve").status == 401) -- the use is not a recent login
  keep_visiting(function() end)
  test.advance(2 * day)
  assert(me("ada") == "nobody")
end

function test_recovery_codes_of_both_lengths_work()
  join("ada")
  assert(#enroll("ada"):gsub("-", "") == 24)
  local account = state.get("login:user:ada")
  account.factor.recovery = crypto.hmac_sha256(account.factor.secret, "ABCDEFGHIJKLMNOP"):sub(1, 32) .. " "
  state.set("login:user:ada", account)
  log_in("phone", "ada")
  assert(send("phone", "POST /login/code", { otp = "abcd-efgh-ijk1-mn0p" }).status == 303)
end

function test_the_menu_keeps_an_unlisted_role()
  login.add("ada", nil, "cook")
  local menus = {}
  for menu in test.request("GET /login/accounts").body:gmatch("<select.-</select>") do
    table.insert(menus, (menu:gsub("<option selected>", "*"):gsub("%b<>", " "):gsub("%s+", " ")))
  end
  assert(menus[1] == " No role editor viewer admin " and menus[2] == " No role editor viewer admin *cook ", json.encode(menus))
end

function test_the_log_names_each_change_and_its_actor()
  local link = link_in(test.request("POST /login/accounts", { form = { action = "add", name = "ada", role = "admin" } }))
  send("ada", "POST " .. link, { password = "correct horse" })
  send("ada", "POST /login/password", { current_password = "correct horse", new_password = "another horse" })
  local recovery, key = enroll("ada"), new_key("ada")
  log_in("phone", "ada", "another horse")
  send("phone", "POST /login/code", { otp = recovery })
  send("ada", "POST /login/keys", { action = "revoke", id = next(state.get("login:user:ada").keys) })
  send("ada", "POST /login/factor", { action = "codes" })
  send("ada", "POST /login/factor", { action = "disable" })
  manage("ada", "add", "bob")
  send("eve", "POST /promote", { name = "bob", rollback = "yes" })
  send("eve", "POST /promote", { name = "bob" })
  for action in ("role role reset remove release"):gmatch("%S+") do manage("ada", action, "bob", "cook") end

  assert(changes() == [[
account added: ada by operator
password link created: ada by operator
password link used: ada by user ada
password changed: ada by user ada
second factor set up: ada by user ada
API key created: ada by user ada
recovery code used: ada by user ada
API key revoked: ada by user ada
recovery codes replaced: ada by user ada
second factor turned off: ada by user ada
account added: bob by user ada
password link created: bob by user ada
role changed: bob by visitor
role changed: bob by user ada
account reset: bob by user ada
account removed: bob by user ada
name released: bob by user ada]], changes())
  local all = json.encode(log.query{})
  for _, secret in ipairs{ "horse", recovery, key:sub(5, 20), link:match("[^/]+$"), "argon2" } do
    assert(not all:find(secret, 1, true), secret)
  end
end

function test_the_log_names_each_limit_once()
  join("ada")
  enroll("ada")
  log_in("eve", "ada")
  for _ = 1, 8 do send("eve", "POST /login/code", { otp = "000000" }) end
  for _ = 1, 12 do log_in("mallory", "correct horse", "ada") end -- the fields are swapped
  local limits = log.query{ text = "limit reached", order = "asc" }
  assert(#limits == 2 and limits[1].message:find("incorrect codes") and limits[1].account == "ada", json.encode(limits))
  assert(limits[2].message:find("failed logins") and limits[2].ip and not json.encode(limits):find("horse"))
end
