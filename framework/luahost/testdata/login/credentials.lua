-- Tests for the second factor, API keys, imported passwords and removal. TestLoginModule runs them.

object = { access = "public", host = "club.example" }

local login, authenticator = require "station.login", require "authenticator"
login.api_keys, login.require_factor = true, { "Treasurer" }

route("GET /me", function(_, call) return login.user(call) or "nobody" end)
route("GET /notes", function(_, call) if not login.user(call) then return login.page(call) end end)
route("GET /live", function(_, call) return login.user(call) and events.subscribe("news", nil, { message = "on_message" }) end)
function on_message() return login.issue("ada") end
route("POST /enter", function(request, call) login.enter(call, request.name or login.user(call), "correct horse") end)
route("DELETE /session", function(_, call) login.revoke(call) end)
route("POST /check", function(request, call)
  local name, problem, status, reason = login.check(call, "ada", request.password or "correct horse", request.otp)
  if not name then fail(status, reason or "login_failed", problem) end
  if request.rollback then fail(409, "rolled_back", "Rolled back.") end
end)
route("POST /use/{name}", function(request, call)
  if request.takes_call then return login[request.name](call, "ada", "another horse") end
  return login[request.name]("ada")
end)

local function send(browser, line, form) return test.request(line, { browser = browser, form = form, visitor = true }) end
local function me(browser) return send(browser, "GET /me").body end
local function record() return json.encode(state.get("login:user:ada")) end
local function log_in(browser, back) return send(browser, "POST /login", { name = "ada", password = "correct horse", back = back }) end
local function enter_code(browser, code) return send(browser, "POST /login/code", { otp = code }) end
local function manage(browser, action, name) return send(browser, "POST /login/accounts", { action = action, name = name }) end
local function link_from(browser, name) return manage(browser, "link", name).body:match('href="https?://[^/]+(/login/[^"]+)') end

-- Adds an account, and logs it in on the browser of the same name.
local function join(name, role)
  assert(login.add(name, name == "ada" and "correct horse" or nil, role))
  send(name, "POST /enter", { name = name })
end

local function recovery_codes(page)
  local list = {}
  for code in page:match("<pre.*</pre>"):gmatch("%w+%-[%w-]+") do table.insert(list, code) end
  return list
end

-- Sets up an app, and moves on to the start of a later time step. Returns the seed and the recovery codes.
local function enroll(browser)
  local seed = authenticator.seed(send(browser, "POST /login/factor", { action = "replace" }).body)
  local page = send(browser, "POST /login/factor", { action = "enable", otp = authenticator.code(seed) }).body
  test.advance(120.1 - time.now() % 30)
  return seed, recovery_codes(page)
end

function test_setup_needs_a_code_and_ends_other_sessions()
  join("ada")
  log_in("phone")
  local before, seed = record(), authenticator.seed(send("ada", "GET /login/factor").body)
  assert(authenticator.seed(send("phone", "GET /login/factor").body) ~= seed)
  local refused = send("ada", "POST /login/factor", { action = "enable", otp = "wrong" })
  assert(refused.status == 422 and authenticator.seed(refused.body) == seed and record() == before)

  local form = { action = "enable", otp = authenticator.code(seed) }
  local recovery = recovery_codes(send("ada", "POST /login/factor", form).body)
  assert(#recovery == 10 and me("ada") == "ada" and me("phone") == "nobody" and login.account("ada").has_factor)
  assert(not record():lower():find((recovery[1]:gsub("-", ""))))
  assert(send("ada", "POST /login/factor", form).body:find("recovery codes: 10"), "a reload should change nothing")
  assert(send("ada", "POST /check", form).json.code == "wrong_code", "the code of the setup should be used up")
end

function test_nothing_changes_until_the_code_is_accepted()
  join("ada")
  join("root", "admin")
  local seed = enroll("ada")
  for _, step in ipairs{
    { "/login", { name = "ada", password = "correct horse", back = "/notes" }, "/notes" },
    { link_from("root", "ada"), { password = "second horse" }, "/" },
    { "/login/password", { current_password = "second horse", new_password = "third horse" }, "/login/password?changed=yes" },
  } do
    local before = record()
    assert(send("phone", "POST " .. step[1], step[2]).headers.location == "/login/code")
    assert(enter_code("phone", "wrong").status == 401 and enter_code("other", authenticator.code(seed)).status == 401)
    assert(record() == before and me("other") == "nobody")
    assert(enter_code("phone", authenticator.code(seed)).headers.location == step[3] and me("phone") == "ada")
    test.advance(30)
  end
  assert(send("new", "POST /check", { password = "third horse" }).json.code == "code_required")
end

function test_a_pending_login_ends()
  join("ada")
  for _, ending in ipairs{
    function() test.advance(601) end,
    function() enroll("ada") end,
    function() login.set_password({ cookies = {} }, "ada", "another horse") end,
  } do
    send("ada", "POST /enter", { name = "ada" })
    enroll("ada")
    log_in("phone")
    assert(send("phone", "GET /login/code").status == 200 and me("phone") == "nobody")
    ending()
    assert(send("phone", "GET /login/code").status == 401)
  end
end

function test_a_code_works_once()
  join("ada")
  local seed, recovery = enroll("ada")
  local function check(code, rollback) return send("ada", "POST /check", { otp = code, rollback = rollback }).status end
  local code = authenticator.code(seed)
  assert(check(authenticator.code(seed, -2)) == 401 and check(authenticator.code(seed, 3)) == 401)
  assert(check(code, "yes") == 409 and check(code) == 401)
  code = authenticator.code(seed, 1)
  assert(check(code:sub(1, 3) .. " " .. code:sub(4)) == 204 and check(code) == 401)
  assert(check((recovery[3]:upper():gsub("[OL]", { O = "0", L = "1" }))) == 204 and check(recovery[3]) == 401)
  assert(check(recovery[5], "yes") == 409 and check(recovery[5]) == 401)
  local new = recovery_codes(send("ada", "POST /login/factor", { action = "codes" }).body)
  assert(check(recovery[4]) == 401 and check(new[4]) == 204)
end

function test_wrong_codes_count_per_account()
  join("ada")
  local seed, recovery = enroll("ada")
  send("ada", "POST /enter") -- a known browser needs no slow hash
  for _ = 1, 6 do assert(send("ada", "POST /check", { password = "wrong", otp = "1" }).json.code == "login_failed") end
  for _ = 1, 4 do
    for _ = 1, 5 do assert(send("ada", "POST /check", { otp = "1" }).status == 401) end
    log_in("phone")
    assert(enter_code("phone", authenticator.code(seed)).status == 429)
    test.advance(15 * 60)
  end
  log_in("phone")
  assert(enter_code("phone", authenticator.code(seed)).body:find("in 23 hours"))
  assert(enter_code("phone", recovery[1]).status == 303)
  assert(send("ada", "POST /check", { otp = authenticator.code(seed) }).status == 204)
end

function test_pending_logins_are_limited_per_client()
  join("ada")
  enroll("ada")
  send("phone", "POST /enter", { name = "ada" })
  for i = 1, 21 do assert(log_in("phone").status == (i <= 20 and 303 or 429)) end
  assert(log_in("ada").status == 303)
end

function test_a_code_can_be_a_json_number()
  join("ada")
  local seed = enroll("ada")
  while authenticator.code(seed):sub(1, 1) ~= "0" do test.advance(30) end
  assert(test.request("POST /check", { json = { otp = tonumber(authenticator.code(seed), 10) } }).status == 204)
end

function test_changes_need_a_recent_login()
  join("ada", "admin")
  join("bob")
  local seed = enroll("ada")
  enroll("bob")
  test.advance(15 * 60)
  send("ada", "POST /enter") -- renewing a session does not make it recent
  local before = record()
  for _, action in ipairs{ "disable", "codes", "replace", "enable" } do
    assert(send("ada", "POST /login/factor", { action = action }).status == 401)
  end
  assert(send("ada", "POST /login/keys", { action = "create", name = "ci" }).status == 401 and record() == before)
  for action in ("add role link reset reset_factor remove release"):gmatch("%S+") do assert(manage("ada", action, "bob").status == 401) end

  log_in("ada")
  enter_code("ada", authenticator.code(seed))
  assert(manage("ada", "reset_factor", "ada").body:find("ask another admin") and login.account("ada").has_factor)
  local link = link_from("ada", "bob")
  manage("ada", "reset_factor", "bob")
  assert(send("bob", "GET " .. link).status == 410)
  send("ada", "POST /login/factor", { action = "disable" })
  assert(not login.account("bob").has_factor and me("bob") == "nobody" and not login.account("ada").has_factor)
end

local function new_key(name) return send("ada", "POST /login/keys", { action = "create", name = name }).body:match(">(key_[^<]+)<") end
local function with(key, form) return { headers = { Authorization = "Bearer " .. key }, form = form, visitor = true } end
local function owner(key) return test.request("GET /me", with(key)).body end

function test_a_role_requires_the_factor()
  join("ada")
  local key, token = new_key("ci"), login.issue("ada")
  login.set_role("ada", "treasurer")
  assert(me("ada") == "nobody" and owner(key) == "nobody" and owner(token) == "nobody")
  for _, path in ipairs{ "/notes", "/login", "/login/keys", "/login/password" } do assert(send("ada", "GET " .. path).status == 403) end
  assert(send("ada", "POST /check").json.code == "factor_required")
  assert(log_in("ada", "/notes").headers.location == "/login/factor?back=%2Fnotes")
  enroll("ada")
  assert(me("ada") == "ada" and send("ada", "POST /login/factor", { action = "disable" }).status == 403)
end

function test_a_mistyped_requirement_is_an_error()
  local call = { cookies = {} }
  login.add("ada")
  login.enter(call, "ada")
  for _, value in ipairs{ "admin", { admin = true } } do
    login.require_factor = value
    assert(select(2, pcall(login.user, call)):find("a list of roles"))
  end
end

function test_a_key_lasts_until_it_is_revoked()
  join("ada", "admin")
  local first, second, third = new_key("a"), new_key("b"), new_key("c")
  local page, secret = send("ada", "GET /login/keys").body, first:match("_(.*)%.")
  assert(not new_key("a") and not page:find(secret, 1, true) and not record():find(secret, 1, true))
  assert(owner((first:gsub("^key", "login"))) == "nobody")

  local socket = assert(test.connect("/live", with(first)))
  send("ada", "POST /login/keys", { action = "revoke", id = page:match('name="id" value="(%x+)') })
  test.request("DELETE /session", with(second))
  assert(owner(first) == "nobody" and not socket:is_open() and owner(second) == "nobody")
  for i = 2, 21 do assert((new_key("key " .. i) ~= nil) == (i <= 20)) end

  test.advance(400 * 24 * 3600)
  assert(owner(third) == "ada")
  log_in("ada")
  send("ada", "POST " .. link_from("ada", "ada"), { password = "another horse" })
  assert(owner(third) == "nobody")
end

function test_a_key_manages_nothing()
  join("ada", "admin")
  local key = new_key("ci")
  local function refused(path, form) assert(test.request("POST " .. path, with(key, form)).json.code == "key_not_allowed", path) end
  for name in ("issue add import set_role reset_factor remove release"):gmatch("%S+") do refused("/use/" .. name) end
  for name in ("enter set_password link reset sign_up"):gmatch("%S+") do refused("/use/" .. name, { takes_call = "yes" }) end
  for name in ("accounts keys factor password code forgotten"):gmatch("%S+") do refused("/login/" .. name) end
  assert(select(2, test.connect("/live", with(key)):send{}).code == "key_not_allowed")
  login.api_keys = false
  assert(not login.user{ cookies = {}, headers = { authorization = "Bearer " .. key } })
end

function test_the_first_login_replaces_an_imported_hash()
  for password, hash in pairs{ -- test vectors of crypt_blowfish and of Argon2's reference implementation, reordered
    ["U*U"] = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW",
    password = "$argon2id$v=19$m=256,p=1,t=2$c29tZXNhbHQ$nf65EOgLrQMR/uIPnA4rEsF5h7TKyQwu9U1bMCHGi/4",
  } do
    for _, path in ipairs{ "/login", "/check" } do
      assert(login.import("Ada", hash, "cook") and not login.import("ada", hash))
      assert(send("a", "POST " .. path, { name = "ada", password = hash }).status == 401 and record():find(hash, 1, true))
      assert(send("a", "POST " .. path, { name = "ada", password = password }).status < 400 and record():find("m=19456"))
      assert(send("b", "POST /check", { password = password }).status == 204)
      login.remove("ada")
      assert(not login.import("ada", hash) and login.release("ada"))
    end
  end
end

function test_a_typo_that_bcrypt_ignores_is_not_stored()
  assert(login.import("ada", "$2b$04$CCCCCCCCCCCCCCCCCCCCC.ug0A3dTXhy5U.dFjx/qguZ8I4CB77BC"))
  for _, tail in ipairs{ "typo", "tail" } do assert(send("ada", "POST /check", { password = ("x"):rep(72) .. tail }).status == 204) end
end

function test_import_refuses_unusable_hashes()
  local rest = "$CCCCCCCCCCCCCCCCCCCCC.7uG0VCzI2bS7j6ymqJi9CdcdxiRTWNy" -- of the empty password
  for _, hash in ipairs{ "", {}, "plain", "$2a$15" .. rest, "$2a$03" .. rest, "$2x$05" .. rest, "$2a$05" .. rest .. "\n" } do
    assert(select(2, login.import("ada", hash)):find("bcrypt") and not login.account("ada"))
  end
  assert(crypto.verify_password("", "$2y$05" .. rest) and login.import("ada", "$2y$05" .. rest))
  assert(send("ada", "POST /login", { name = "ada", password = "" }).status == 401)
end

function test_a_link_ends_with_its_creators_role()
  join("owner", "admin")
  join("mallory", "admin")
  local link = link_from("mallory", "owner")
  login.set_role("mallory", "admin")
  assert(send("other", "GET " .. link).status == 200)
  login.set_role("mallory", "cook")
  login.set_role("mallory", "admin")
  assert(link_from("mallory", "mallory") and send("other", "GET " .. link).status == 410)

  link = link_from("mallory", "owner")
  send("mallory", "POST " .. link_from("mallory", "mallory"), { password = "correct horse" })
  assert(send("other", "GET " .. link).status == 410)

  link = link_from("mallory", "owner")
  login.remove("mallory\r\n")
  assert(not json.encode(state.all()):find("mallory") and not login.add(" MALLORY"))
  login.release("mallory")
  join("mallory", "admin")
  assert(manage("mallory", "add", "eve").status == 200 and send("other", "GET " .. link).status == 410)
end

function test_a_new_session_drops_ended_tokens_but_not_browsers()
  join("ada")
  send("ada", "POST /logout")
  for _ = 1, 5 do test.request("DELETE /session", with(login.issue("ada"))) end
  assert(select(2, record():gsub('"ends"', "")) == 2 and record():find('"proof"'))
end

function test_the_accounts_page_searches_names_and_roles()
  join("ada", "admin")
  for i = 101, 250 do login.add(i .. "@Example.com") end
  local function search(query) return test.request("GET /login/accounts", { query = query }).body end
  local function rows(page) return (select(2, page:gsub("<article", ""))) end
  local page = search{ search = "example" }
  assert(rows(page) == 100 and rows(search{ search = "example", after = page:match('name="after" value="([^"]+)') }) == 50)
  assert(rows(search{ search = "ADMIN" }) == 1 and search{ search = "argon2id" }:find("No accounts found"))
end
