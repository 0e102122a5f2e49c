-- Tests for signing up with a verified address. TestLoginModule runs them.

object = { access = "public", host = "club.example" }

local login = require "station.login"
login.send_emails = true

function object.before(_, call)
  call.ip = call.headers["x-ip"]
  login.user(call)
end

route("GET /me", function(_, call) return login.user(call) or "nobody" end)
route("POST /signup", function(request, call)
  local is_sent, problem, status = login.sign_up(call, request.name, { plan = request.plan, name = "forged" })
  if not is_sent then fail(status, "refused", problem) end
  return "sent"
end)

local add_account = login.on_sign_up
function login.on_sign_up(request, call)
  if state.get("closed") == "message" then return nil, "We are closed." end
  if state.get("closed") == "status" then return "Later.", 503 end
  state.set("plan:" .. request.name, request.plan or "free")
  if not state.get("own_hook") then return add_account(request, call) end
  assert(login.add(request.name, request.password))
  login.enter(call, request.name)
end

local password = { password = "correct horse" }
local function send(line, form, ip) return test.request(line, { form = form, headers = { ["X-IP"] = ip }, visitor = true }) end

-- Returns the response, and the link's path if an email was sent.
local function sign_up(name, ip, plan)
  local link
  test.answer(function(email)
    assert(#email.to == 1 and email.to[1] == name)
    link = assert(email.text:match("https://club%.example(/login/%S+)"))
  end)
  local response = send("POST /signup", { name = name, plan = plan }, ip)
  test.advance(0)
  return response, link
end

local function link_for(name, plan) return (select(2, sign_up(name, nil, plan))) end

function test_the_account_exists_only_after_the_form()
  local link = link_for("Ada@example.com", "pro")
  assert(send("GET " .. link).status == 200 and send("HEAD " .. link).status == 200) -- as a mail scanner does
  assert(send("POST " .. link, { password = "password" }).body:find("too common"))
  assert(not login.account("ada@example.com") and #login.list() == 0)
  assert(not json.encode(state.all()):lower():find("example"))

  local form = { password = "correct horse", role = "admin", plan = "gold" }
  assert(send("POST " .. link, form).status == 303 and send("GET /me").body == "Ada@example.com")
  assert(login.account("ada@example.com").role == nil and state.get("plan:Ada@example.com") == "pro")
  assert(send("POST " .. link, password).status == 410 and #state.keys("login:signup:") == 0)
  assert(send("POST /login", { name = "ada@example.com", password = "correct horse" }).status == 303)
end

function test_a_link_is_for_one_address_and_one_day()
  local link = link_for("ada@example.com")
  assert(send("POST " .. link:gsub("ada", "bob", 1), password).status == 410)
  test.advance(24 * 3600 - 60)
  assert(send("GET " .. link).status == 200)
  test.advance(61)
  assert(send("POST " .. link, password).status == 410 and #state.keys("login:") == 0)
end

function test_another_request_does_not_end_a_link()
  local first, second = link_for("ada@example.com"), link_for("ada@example.com")
  assert(send("POST " .. first, password).status == 303)
  assert(send("POST " .. second, { password = "another horse" }).status == 409)
end

function test_never_changes_an_account_or_revives_a_name()
  local early = link_for("bob@example.com")
  login.add("ada@example.com", nil, "admin")
  login.add("bob@example.com")
  login.remove("bob@example.com")
  local before = json.encode(state.get("login:user:ada@example.com"))
  local refused = send("POST " .. link_for("ADA@example.com"), password)
  assert(refused.status == 409 and refused.body:find("already exists") and refused.body:find("I forgot my password"))
  assert(send("POST " .. early, password).status == 409 and send("POST " .. link_for("bob@example.com"), password).status == 409)
  assert(json.encode(state.get("login:user:ada@example.com")) == before and not login.account("bob@example.com"))
  assert(send("GET /me").body == "nobody")
end

function test_responses_do_not_reveal_accounts()
  login.add("old@example.com")
  login.add("out@example.com")
  login.remove("out@example.com")
  local histories = {}
  for i, name in ipairs{ "new@example.com", "old@example.com", "out@example.com" } do
    local history = {}
    for attempt = 1, 4 do
      local response, link = sign_up(name, "192.0.2." .. i)
      history[attempt] = { response.status, response.json and response.json.error or response.body, link ~= nil }
    end
    assert(history[3][1] == 200 and history[4][1] == 429)
    histories[i] = json.encode(history)
  end
  assert(histories[1] == histories[2] and histories[1] == histories[3])
end

function test_subaddresses_share_a_limit()
  for i = 1, 3 do assert(link_for("ada+" .. i .. "@example.com")) end
  assert(sign_up("Ada@example.com").status == 429)
end

function test_a_new_account_does_not_inherit_the_age_of_a_session()
  send("POST " .. link_for("ada@example.com"), password)
  test.advance(3600)
  state.set("own_hook", true)
  send("POST " .. link_for("bob@example.com"), password)
  assert(send("GET /me").body == "bob@example.com" and send("GET /login/factor").status == 200)
end

function test_limits_leave_room_for_resets()
  for i = 1, 10 do assert(sign_up(i .. "@example.com", "2001:db8:1:" .. i .. "::1").status == 200) end
  assert(sign_up("11@example.com", "2001:db8:1:11::1").status == 429)
  for i = 11, 30 do assert(sign_up(i .. "@example.com", "192.0.2." .. i).status == 200) end
  assert(sign_up("31@example.com", "192.0.2.31").status == 429)
  assert(#log.query{ text = "limit reached: sign-up" } == 2)

  local emails = 0
  test.answer(function() emails = emails + 1 end)
  for i = 1, 40 do
    login.add(i .. "@example.com")
    assert(send("POST /login/forgotten", { name = i .. "@example.com" }, i <= 10 and "2001:db8:1::1" or "192.0.2." .. i).status == 200)
  end
  test.advance(0)
  assert(emails == 40)
  test.advance(3600)
  assert(sign_up("31@example.com", "192.0.2.31").status == 200)
end

function test_refuses_names_that_lead_to_another_mailbox()
  for _, name in ipairs{
    "", "ada", "ada@example", "ada@example.com <eve@example.org>", "ada@example.com,eve@example.org", "ada@example.com@example.org",
    "ada@example.com\nBcc: eve@example.org", '"eve@example.org"@example.com', "eve%example.org@example.com", "ada@example.com.",
    ".ada@example.com", "ada.@example.com", "ada@example..com",
    "=?utf-8?q?eve=40example.org?=@example.com", "straße@example.com", "ada@exämple.com", ("a"):rep(100) .. "@example.com",
  } do
    local response, link = sign_up(name)
    assert(response.status == 422 and not link, name)
  end
  assert(test.request("POST /signup", { json = { name = { "ada@example.com", "eve@example.org" } }, visitor = true }).status == 422)
  assert(link_for("o'hara+club@mail.example.com"))
end

function test_a_refusal_keeps_the_link()
  local link = link_for("ada@example.com")
  state.set("closed", "message")
  local refused = send("POST " .. link, password)
  assert(refused.status == 422 and refused.body:find("We are closed.") and refused.body:find('name="password"'))
  state.set("closed", "status")
  assert(send("POST " .. link, password).status == 503)
  state.delete("closed")
  assert(send("POST " .. link, password).status == 303)
end

function test_reports_an_email_that_cannot_be_sent()
  test.answer(function() end)
  for _ = 1, 100 do mail.send{ to = "news@example.com", text = "News" } end
  for _ = 1, 4 do assert(send("POST /signup", { name = "ada@example.com" }).status == 503) end
  assert(#state.keys("login:") == 0)
end
