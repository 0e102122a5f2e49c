-- The tests of login.lua, which `station test` runs.

object = { access = "public", host = { "club.example", "www.club.example" } }

local login = require "login"

-- A browser. Handlers take any table for their `call`.
local function visitor(roles)
  return { method = "GET", path = "/notes", raw_query = "page=2", host = "club.localhost", ip = "10.0.0.7", cookies = {}, roles = roles or {} }
end

local function post(path, request, call)
  call.method = "POST"
  return route("POST " .. path)(request, call)
end

local function enter(call, name, password, back)
  local page, status, headers = post("/login", { name = name, password = password, back = back }, call)
  return status, status == 303 and headers.Location or page
end

function test_a_member_logs_in_and_out()
  local call = visitor()
  local page, status = login.page(call)
  assert(status == 401 and page:find('value="/notes?page=2"', 1, true) and not login.user(call))

  assert(login.add(" Ada Löve ", "correct horse"))
  assert(enter(call, "Ada Löve", "wrong") == 401 and not login.user(call))
  status, page = enter(call, "eve<", "correct horse")
  assert(status == 401 and page:find('role="alert"', 1, true) and page:find('value="eve&lt;"', 1, true))
  assert(enter(call, "ADA  löve", "correct horse") == 303 and login.user(call) == "Ada Löve")

  post("/logout", {}, call)
  assert(not login.user(call) and not login.user(visitor()))
end

function test_leads_back_to_this_site_only()
  login.add("ada", "correct horse")
  local call = visitor()
  login.enter(call, "ada", "correct horse")
  for back, to in pairs{
    ["/"] = "/", ["/notes?page=2&q=//x"] = "/notes?page=2&q=//x", [""] = "/", ["notes"] = "/", ["https://evil.example"] = "/", ["//evil.example"] = "/",
    ["/\\evil.example"] = "/", ["\\\\evil.example"] = "/", ["/\t/evil.example"] = "/", ["/\r\nSet-Cookie: a=b"] = "/", [" //evil.example"] = "/",
  } do
    local status, location = enter(call, "ada", "correct horse", back)
    assert(status == 303 and location == to, back)
  end
end

function test_a_link_gives_a_new_password_once()
  login.add("Jo/é", "correct horse")
  local old, new = visitor(), visitor()
  login.enter(old, "jo/é", "correct horse")
  local first, link = login.link(new, "jo/é"), login.link(new, "jo/é")
  local token = link:match("^https://club.example/login/Jo~2F%%C3%%A9/([%w_-]+)$")
  local request = { name = "Jo~2Fé", token = token, password = "1234567" }
  assert(select(2, post("/login/{name}/{token}", request, new)) == 422 and login.user(old))
  request.password = "ééééééé8"
  assert(select(2, post("/login/{name}/{token}", request, new)) == 303)
  assert(login.user(new) == "Jo/é" and not login.user(old), "others are logged out")
  for _, used in ipairs{ token, first:match("[^/]+$") } do
    request.token = used
    local ok, refusal = pcall(route "GET /login/{name}/{token}", request, visitor())
    assert(not ok and refusal.code == "link_over")
  end
end

function test_an_attempt_is_counted_before_the_password_is_checked()
  login.add("ada", "correct horse")
  login.layout = "{{#broken}}"
  for _, password in ipairs{ "wrong horse", "correct horse" } do
    local call = visitor()
    assert(not pcall(enter, call, "ada", password) and not login.user(call), "both must fail alike")
  end
end

function test_a_correct_password_is_not_counted()
  login.add("ada", "correct horse")
  assert(enter(visitor(), "ada", "correct horse") == 303 and #state.keys("login:wrong:") == 0)
end

function test_passwords_are_normalized()
  local composed, decomposed = "gr\195\188ne wiese", "gru\204\136ne wiese"
  for name, stored in pairs{ ada = composed, bob = decomposed } do
    login.add(name, stored)
    for _, first in ipairs{ composed, decomposed } do
      local call = visitor()
      assert(enter(call, name, first) == 303, "in a new browser")
      assert(enter(call, name, composed) == 303 and enter(call, name, decomposed) == 303, "in a known browser")
    end
  end
  assert(enter(visitor(), "ada", "grune wiese") == 401)
  assert(not login.add("cem", ("u\204\136"):rep(7)), "that is 7 characters")

  state.set("login:user:old", { name = "old", password = crypto.hash_password(decomposed), browsers = {} })
  assert(enter(visitor(), "old", decomposed) == 303, "a password that was stored without normalization")
end

function test_a_known_browser_has_tries_of_its_own()
  login.add("ada", "correct horse")
  local known, tries, status = visitor(), 0, nil
  login.enter(known, "ada", "correct horse")
  post("/logout", {}, known)
  for _ = 1, 200 do assert(enter(known, "ada", "correct horse") == 303) end -- without a hash, of which no call can compute so many
  repeat
    tries, status = tries + 1, enter(known, "ada", "wrong")
  until status ~= 401
  assert(status == 429 and tries > 10 and tries < 22, tries) -- 20 where a new period begins meanwhile
  assert(enter(known, "ada", "correct horse") == 429)
  assert(enter(visitor(), "ada", "correct horse") == 303)
end

function test_waiting_costs_no_effort()
  login.add("ada", "correct horse")
  local period = time.now() / 900
  for i = 0, 1 do state.set(("login:wrong:%d:10.0.0.7"):format(period + i), 10) end -- the next one may begin meanwhile
  local before = json.encode(state.all())
  for _ = 1, 200 do assert(enter(visitor(), "ada", "correct horse") == 429) end -- no call can compute so many hashes
  assert(json.encode(state.all()) == before)

  for i = 0, 1 do
    state.set(("login:wrong:%d"):format(period + i), 200) -- many strangers are at it
    state.set(("login:wrong:%d:10.0.0.8"):format(period + i), 1)
  end
  local second, first = visitor(), visitor()
  second.ip, first.ip = "10.0.0.8", "10.0.0.9"
  assert(enter(second, "ada", "correct horse") == 429 and enter(first, "ada", "correct horse") == 303)
end

function test_a_login_lasts_thirty_days_from_the_last_visit()
  local call, day = visitor(), 24 * 60 * 60
  login.add("ada", "correct horse")
  login.enter(call, "ada", "correct horse")
  local function ends(time) -- sets it, if there is one
    local account = state.get("login:user:ada")
    local _, browser = next(account.browsers)
    browser.ends = time or browser.ends
    state.set("login:user:ada", account)
    return browser.ends
  end
  ends(time.now() + 60)
  assert(login.user(call) == "ada" and ends() > time.now() + 29 * day)
  ends(time.now() - 1)
  assert(not login.user(call))
end

function test_the_state_lets_nobody_in()
  login.add("ada", "correct horse")
  local call = visitor()
  login.enter(call, "ada", "correct horse")
  local link, stored = login.link(call, "ada"), json.encode(state.all())
  for _, secret in ipairs{ "correct horse", call.cookies.login:match("^%S+"), link:match("[^/]+$") } do
    assert(not stored:find(secret, 1, true))
  end
  state.set("note", { name = "eve", browsers = { [crypto.sha256("x")] = { ends = 1e12 } } }) -- what a visitor may have sent
  call.cookies.login = "x note"
  assert(not login.user(call))
end

function test_the_operator_and_admins_manage_accounts()
  login.add("Ada", "correct horse", " Admin")
  login.add("Tina", "correct horse", "trainer")
  local operator, admin, trainer, stranger = visitor{ "operator" }, visitor(), visitor(), visitor()
  login.enter(admin, "ada")
  login.enter(trainer, "tina")
  local function ask(call, action, name, role)
    return post("/login/accounts", { action = action, name = name, role = role }, call)
  end

  for _, call in ipairs{ operator, admin } do
    assert(ask(call, "add", "Bob", "Cook"):find("https://club.example/login/Bob/", 1, true))
    assert(ask(call, "add", " bob"):find("There is an account bob already.", 1, true))
    assert(enter(visitor(), "bob", "") == 401, "without a password nobody gets in")
    ask(call, "role", "bob", "")
    assert(login.list()[2].name == "Bob" and not login.list()[2].role)
    ask(call, "remove", "bob")
    for _, action in ipairs{ "link", "role", "remove" } do
      assert(ask(call, action, "bob"):find("There is no account bob any more.", 1, true), "another tab has it still")
    end
  end

  local before = json.encode(state.all())
  local ok, refusal = pcall(ask, trainer, "role", "tina", "admin")
  assert(not ok and refusal.status == 403)
  local page, status = ask(stranger, "add", "eve", "admin")
  assert(status == 401 and page:find('type="password"', 1, true) and not page:find("Tina", 1, true))
  assert(json.encode(state.all()) == before)

  ask(admin, "remove", "ada")
  assert(select(2, ask(admin, "add", "eve")) == 401 and ask(operator):find("Tina", 1, true))
end

function test_a_role_goes_with_the_account()
  login.add("Tina", "correct horse", "Trainer")
  local call = visitor()
  login.enter(call, "tina")
  local function role() return select(2, login.user(call)) end
  assert(role() == "trainer")
  local token = login.link(call, "tina"):match("[^/]+$")
  post("/login/{name}/{token}", { name = "Tina", token = token, password = "correct horse" }, call)
  assert(role() == "trainer", "a new password keeps it")
  login.set_role("tina", "cook")
  assert(role() == "cook")
  login.remove("tina")
  login.add("Tina", "correct horse")
  login.enter(call, "tina")
  assert(login.user(call) == "Tina" and not role())
  local ok, refusal = pcall(login.set_role, "tina", ("x"):rep(101))
  assert(not ok and refusal.code == "wrong_role")
end

function test_pages_have_the_layout_of_the_site()
  login.layout = "<title>{{title}}</title><nav>{{user}}</nav>{{{main}}}"
  login.add("<Ada>", nil, "admin")
  local call = visitor()
  assert(login.page(call):find("^<title>Log in</title><nav></nav><h1>Log in</h1>"))
  local token = login.link(call, "<ada>"):match("[^/]+$")
  assert(route "GET /login/{name}/{token}"({ name = "<ada>", token = token }, call):find("^<title>Choose a password</title>"))
  login.enter(call, "<ada>")
  assert(route "GET /login/accounts"({}, call):find("^<title>Accounts</title><nav>&lt;Ada&gt;</nav><h1>Accounts</h1>"))
end

function test_lists_accounts()
  for _, name in ipairs{ "Cem", "ada", "Bob" } do login.add(name, nil, "cook") end
  local rows, more = login.list{ limit = 2 }
  assert(#rows == 2 and rows[1].name == "ada" and rows[2].name == "Bob" and rows[2].role == "cook")
  rows, more = login.list{ after = more }
  assert(#rows == 1 and rows[1].name == "Cem" and not more)
end

function test_links_lead_to_where_visitors_are()
  login.add("ada", nil, "admin")
  local operator, member, stranger = visitor{ "operator" }, visitor(), visitor()
  login.enter(member, "ada")
  member.host, stranger.host = "192.168.1.20:8080", "evil.example"
  for call, address in pairs{ [operator] = "https://club.example", [stranger] = "https://club.example", [member] = "http://192.168.1.20:8080" } do
    assert(login.link(call, "ada"):find(address .. "/login/ada/", 1, true) == 1, address)
  end
  local function guesses(call) return post("/login/accounts", { action = "link", name = "ada" }, call):find("login.address", 1, true) end
  assert(guesses(operator) and not guesses(member))
  member.host = "club.localhost:8080" -- whoever is at the machine of the station
  assert(guesses(member))
  login.address = "http://tower.local"
  assert(login.link(member, "ada"):find("http://tower.local/login/ada/", 1, true) == 1 and not guesses(operator))
end

function test_refuses_what_is_no_name_or_password()
  for _, name in ipairs{ "", " ", "a\nb", "ada\226\128\139", ("a"):rep(101) } do assert(not login.add(name, "correct horse")) end
  assert(enter(visitor(), { "a" }, "correct horse", { "b" }) == 401) -- as JSON may have it
  for _, password in ipairs{ "", "1234567", "äöüäöüä", ("x"):rep(1025) } do assert(not login.add("ada", password)) end
  assert(login.add("ada", ("x"):rep(1024)) and not login.add("ADA", "correct horse"))
end

function test_keeps_a_bounded_number_of_browsers()
  login.add("ada", "correct horse")
  local first = visitor()
  login.enter(first, "ada", "correct horse")
  for _ = 1, 50 do login.enter(visitor(), "ada") end
  local count = 0
  for _ in pairs(state.get("login:user:ada").browsers) do count = count + 1 end
  assert(count == 50 and not login.user(first))
end

function test_mails_links()
  login.mails, login.address = true, "https://club.example"
  local mails = {}
  test.answer(function(mail) table.insert(mails, mail) end)
  local function forgot(name)
    local stranger = visitor()
    stranger.host = "evil.example"
    return (post("/login/forgotten", { name = name }, stranger):gsub(name, "?"))
  end

  assert(post("/login/accounts", { action = "add", name = "Ada@example.com" }, visitor{ "operator" }):find("gets this link as a mail", 1, true))
  assert(post("/login/accounts", { action = "add", name = "Bob" }, visitor{ "operator" }):find("Send this link to Bob", 1, true))
  local page = forgot("ada@example.com")
  assert(forgot("ada@example.com") == page and forgot("eve@example.com") == page and forgot("bob") == page, "strangers learn nothing")
  assert(select(2, post("/login/forgotten", {}, visitor())) == 422)
  test.advance(0)
  assert(#mails == 2 and mails[2].to[1] == "Ada@example.com")
  local token = mails[2].text:match("\nhttps://club.example/login/Ada%%40example.com/([%w_-]+)\n")
  local member = visitor()
  post("/login/{name}/{token}", { name = "ada@example.com", token = token, password = "correct horse" }, member)
  assert(login.user(member) == "Ada@example.com")

  test.advance(3601)
  forgot("ada@example.com")
  test.advance(0)
  assert(#mails == 3)
  login.mails = false
  assert(not login.page(visitor()):find("forgot", 1, true))
end
