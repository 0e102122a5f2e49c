-- Tests for login.provider. TestLoginModule runs them.

object.access = "public"

local login, provider = require "station.login", require "provider"

login.provider("id", { issuer = provider.issuer, client_id = "club", secret = "OIDC_SECRET" })
login.provider("open", {
  issuer = provider.issuer, client_id = "club", secret = "OIDC_SECRET", account = function(claims) return claims.email, "guest" end,
})
login.provider("verified", {
  issuer = provider.issuer, client_id = "club", secret = "OIDC_SECRET",
  account = function(claims) return claims.email_verified == true and claims.email end,
})
login.provider("google", {
  issuer = "https://accounts.google.com", client_id = "club", secret = "OIDC_SECRET", account = function() return "ada" end,
  scope = "openid groups",
})
route("GET /me", function(_, call) return login.user(call) or "nobody" end)
route("POST /become", function(request, call) login.enter(call, request.name) end)
route("POST /token", function(_, call) return login.issue(login.user(call)) end)
route("POST /password", function(_, call) return select(2, login.set_password(call, login.user(call), "correct horse")) end)
route("POST /renew", function(_, call) login.enter(call, login.user(call), "not checked") end)
login.send_emails, login.address = true, "https://club.example"
object.before = function(_, call)
  if state.get("no_passwords") then login.passwords = false end
  login.user(call)
end

local function send(browser, request, options)
  options = options or {}
  options.browser, options.visitor = browser, true
  return test.request(request, options)
end
local function me(browser) return send(browser, "GET /me").body end

-- Starts an attempt and logs in at the provider. Returns the callback's query and the attempt's cookies.
local function authorize(browser, request, subject, changes, options)
  provider.start()
  local response = send(browser, request, options)
  assert(response.status == 303, response.body)
  return provider.authorize(response.headers.location, subject, changes), response.cookies
end

local function finish(browser, query, cookies) return send(browser, "GET /login/with/id/done", { query = query, cookies = cookies }) end
local function log_in(browser, subject, changes) return finish(browser, (authorize(browser, "GET /login/with/id", subject, changes))) end

-- Adds an account, and connects it to a subject through a session.
local function connect(name, subject)
  login.add(name)
  send(name, "POST /become", { form = { name = name } })
  return finish(name, (authorize(name, "POST /login/with/id", subject))).status
end

local function link_token(name) return login.link({ cookies = {}, roles = {}, host = "club.example" }, name):match("[^/]+$") end

function test_a_member_connects_an_identity_and_logs_in()
  assert(connect("ada", "1") == 303 and send("ada", "GET /login").body:find("You can log in with Id.", 1, true))
  for back, to in pairs{ ["/notes?page=2"] = "/notes?page=2", ["//evil.example"] = "/", [("\1"):rep(400)] = "/" } do
    local query = authorize("phone", "GET /login/with/id", "1", nil, { query = { back = back } })
    assert(finish("phone", query).headers.location == to and me("phone") == "ada")
  end
  assert(connect("bob", "1") == 409)
end

function test_an_attempt_stores_nothing()
  authorize("first", "GET /login/with/id", "1")
  local before = json.encode(state.all())
  authorize("second", "GET /login/with/id", "1")
  assert(json.encode(state.all()) == before)
end

function test_refuses_an_unknown_identity_whatever_its_email()
  login.add("ada@example.com")
  local claims = { email = "ada@example.com", email_verified = true }
  assert(log_in("eve", "2", claims).status == 403)
  local function sign_up()
    return send("eve", "GET /login/with/open/done", { query = authorize("eve", "GET /login/with/open", "2", claims) })
  end
  assert(sign_up().status == 403 and me("eve") == "nobody")
  claims.email = "eve@example.com"
  assert(sign_up().status == 303 and me("eve") == "eve@example.com" and login.account("eve@example.com").role == "guest")
end

function test_only_a_post_from_the_site_connects_an_identity()
  connect("ada", "1")
  assert(log_in("ada", "2").status == 403, "following a link should not connect")
  assert(send("ada", "POST /login/with/id", { headers = { Origin = "https://evil.example" } }).status == 401)

  local query, cookies = authorize("eve", "GET /login/with/id", "2")
  local attempt = json.decode(crypto.base64_decode(cookies.login_id))
  attempt.name = "ada"
  assert(finish("forger", query, { login_id = crypto.base64(json.encode(attempt)) }).status == 401, "an edited cookie should not connect")
end

function test_an_invitation_connects_an_identity_once()
  login.add("ada")
  local invitation = { form = { name = "ada", token = link_token("ada") } }
  local first = authorize("ada", "POST /login/with/id", "1", nil, invitation)
  local second = authorize("eve", "POST /login/with/id", "2", nil, invitation)
  assert(finish("ada", first).status == 303 and me("ada") == "ada")
  assert(finish("eve", second).status == 410 and me("eve") == "nobody")

  assert(send("ada", "POST /login/ada/" .. link_token("ada"), { form = { password = "correct horse" } }).status == 303)
  assert(log_in("phone", "1").status == 403, "recovering an account should disconnect its identities")
end

function test_a_new_password_disconnects_identities()
  connect("ada", "1")
  assert(login.set_password({ cookies = {} }, "ada", "correct horse"))
  assert(log_in("eve", "1").status == 403 and me("eve") == "nobody")
end

function test_refuses_a_replayed_callback()
  connect("ada", "1")
  local query, cookies = authorize("phone", "GET /login/with/id", "1")
  assert(finish("phone", query).status == 303)
  assert(finish("phone", query).status == 401 and finish("eve", query, cookies).status == 401 and me("eve") == "nobody")
end

function test_refuses_a_wrong_state()
  connect("ada", "1")
  local query, exchanges = authorize("phone", "GET /login/with/id", "1"), provider.exchanges
  authorize("other", "GET /login/with/id", "1")
  assert(finish("other", query).status == 401 and finish("new", query).status == 401)
  assert(finish("phone", { code = query.code }).status == 401 and finish("phone", { state = query.state }).status == 401)
  for _, cookie in ipairs{ "?", crypto.base64("1"), crypto.base64('{"seed":{}}') } do
    assert(finish("new", query, { login_id = cookie }).status == 401)
  end
  assert(provider.exchanges == exchanges and finish("phone", query).status == 303)
end

function test_refuses_wrong_claims()
  connect("ada", "1")
  for _, changes in ipairs{
    { nonce = "0" }, { nonce = false }, { aud = "shop" }, { aud = { "club", "shop" }, azp = "shop" }, { iss = "https://evil.example" },
    { exp = math.floor(time.now()) - 120 }, { exp = false }, { sub = false },
  } do
    assert(log_in("phone", "1", changes).status == 401 and me("phone") == "nobody", json.encode(changes))
  end
  assert(log_in("phone", "1").status == 303)
end

function test_refuses_a_removed_user_whose_name_was_reused()
  connect("ada", "1")
  login.remove("ada")
  assert(not json.encode(state.all()):find('"ada"'))
  connect("bob", "2")
  state.erase("login:user:bob") -- as an older copy of the module removes an account
  for name, subject in pairs{ ada = "1", bob = "2" } do
    login.release(name)
    assert(login.add(name, nil, "admin"))
    assert(log_in("former", subject).status == 403 and me("former") == "nobody")
  end
end

function test_limits_failures_per_address()
  local query = authorize("eve", "GET /login/with/id", "1")
  query.code = "forged"
  for _ = 1, 10 do assert(finish("eve", query).status == 401) end
  assert(finish("eve", query).status == 429 and provider.exchanges == 10)
end

function test_refuses_a_provider_with_another_name()
  test.answer(function() return { json = { issuer = "https://evil.example" } } end)
  assert(send("ada", "GET /login/with/id").status == 502)
end

local function sign_up_with(name, subject, changes)
  local path = "GET /login/with/" .. name
  return send("new", path .. "/done", { query = authorize("new", path, subject, changes) }).status
end

function test_accepts_both_spellings_of_googles_issuer()
  assert(sign_up_with("open", "1", { iss = "accounts.google.com" }) == 401 and sign_up_with("open", "1", { iss = false }) == 401)
  provider.discovery.issuer = "https://accounts.google.com"
  assert(sign_up_with("google", "1", { iss = "accounts.google.com" }) == 303)
  assert(sign_up_with("google", "1", { iss = "https://accounts.google.com" }) == 303 and me("new") == "ada")
end

function test_sends_the_secret_in_the_form_if_the_header_is_refused()
  provider.form_only = true
  assert(connect("ada", "1") == 303)
end

function test_fetches_the_profile_if_the_token_has_no_email()
  provider.discovery.userinfo_endpoint = provider.issuer .. "/userinfo"
  provider.userinfo = { sub = "1", email = "ada@example.com" }
  assert(sign_up_with("open", "2") == 401, "the profile of another subject should be refused")
  assert(sign_up_with("open", "1") == 303 and me("new") == "ada@example.com")
end

function test_uses_only_rsa_signing_keys()
  table.insert(provider.keys.keys, 1, { kty = "RSA", use = "enc", alg = "RSA-OAEP", e = "AQAB", n = ("_"):rep(344) })
  assert(connect("ada", "1") == 303)
  provider.keys = {}
  assert(log_in("phone", "1").status == 401)
end

function test_refuses_bad_options()
  for want, options in pairs{
    ["no option 'scopes'"] = { scopes = "x" },
    ["scope must include openid"] = { client_id = "x", secret = "X", scope = "email", issuer = provider.issuer },
    ["set issuer for OpenID Connect"] = { client_id = "x", secret = "X" },
    ["remove the options that end in _url"] = { client_id = "x", secret = "X", issuer = provider.issuer, user_url = provider.issuer },
    ["_url must be an https URL"] = { client_id = "x", secret = "X", user_url = provider.issuer },
    ["secret are required"] = { client_id = "x" },
    ["issuer must be an https URL"] = { client_id = "x", secret = "X", issuer = "http://localhost:1@evil.example" },
    ["relay must be"] = { client_id = "x", secret = "X", issuer = "https://id.example", relay = "https://teams.example/" },
  } do
    local _, err = pcall(login.provider, "new", options)
    assert(err:find(want, 1, true), err)
  end
end

function test_reports_why_a_token_cannot_be_checked()
  provider.start()
  local options = { name = "id", issuer = provider.issuer, client_id = "", secret = "OIDC_SECRET" }
  local _, problem = require("station.login.oauth").finish({ object = "club" }, options, "seed", "/", provider.authorize("", "1").code)
  assert(problem:find("audience is empty") and not problem:find("RSA"), problem)
end

function test_sends_the_scope()
  provider.start()
  assert(send("ada", "GET /login/with/id").headers.location:find("scope=openid%20email%20profile&", 1, true))
  provider.discovery.issuer = "https://accounts.google.com"
  assert(send("ada", "GET /login/with/google").headers.location:find("scope=openid%20groups&", 1, true))
end

function test_ignores_endpoints_in_the_state()
  local evil = "https://evil.example"
  state.set("login:provider:" .. provider.issuer, { authorization_endpoint = evil, token_endpoint = evil, jwks_uri = evil })
  assert(connect("ada", "1") == 303)
  assert(send("ada", "GET /login/with/id").headers.location:find(provider.issuer, 1, true) == 1)
end

function test_a_link_resets_the_account_with_either_button()
  login.add("ada", "intruder's password")
  assert(connect("ada", "intruder") == 303 and me("ada") == "ada")
  local invitation = { form = { name = "ada", token = link_token("ada") } }
  assert(finish("owner", (authorize("owner", "POST /login/with/id", "1", nil, invitation))).status == 303 and me("owner") == "ada")
  assert(me("ada") == "nobody" and log_in("eve", "intruder").status == 403)
  assert(send("eve", "POST /login", { form = { name = "ada", password = "intruder's password" } }).status == 401)

  invitation.form.token = link_token("ada")
  assert(finish("owner", (authorize("owner", "POST /login/with/id", "1", nil, invitation))).status == 303)
  assert(log_in("phone", "1").status == 303, "the same identity should be connected again")
end

local day = 24 * 60 * 60

function test_a_providers_session_is_never_extended()
  login.add("ada", "correct horse")
  connect("ada", "1")
  log_in("renewed", "1")
  log_in("password", "1")
  test.advance(20 * day)
  send("renewed", "POST /renew")
  send("password", "POST /login", { form = { name = "ada", password = "correct horse" } })
  local bearer = { Authorization = "Bearer " .. send("ada", "POST /token").body }
  local function all() return table.concat({ me("ada"), me("renewed"), send("app", "GET /me", { headers = bearer }).body }, " ") end
  test.advance(5 * day)
  assert(all() == "ada ada ada")
  test.advance(6 * day)
  assert(all() == "nobody nobody nobody")
  for _ = 1, 3 do
    assert(me("password") == "ada", "a password's session should be extended")
    test.advance(20 * day)
  end
end

function test_an_unmarked_session_of_a_provider_is_not_extended()
  connect("ada", "1")
  local account = state.get("login:user:ada")
  for _, browser in pairs(account.browsers) do browser.fixed = nil end
  state.set("login:user:ada", account)
  test.advance(20 * day)
  assert(me("ada") == "ada")
  test.advance(20 * day)
  assert(me("ada") == "nobody")
end

function test_a_providers_session_gains_no_other_credential()
  connect("ada", "1")
  assert(send("ada", "POST /password").body:find("password link") and not login.account("ada").has_password)
  assert(finish("ada", (authorize("ada", "POST /login/with/id", "private"))).status == 409)
end

function test_a_providers_session_gets_no_extra_password_guesses()
  login.add("ada", "correct horse")
  connect("ada", "1")
  local function guess() return send("thief", "POST /login", { form = { name = "ada", password = "wrong" } }).status end
  for _ = 1, 10 do
    log_in("thief", "1")
    assert(guess() == 401)
  end
  log_in("thief", "1")
  assert(guess() == 429)
end

function test_a_callback_without_a_code_counts_as_a_failure()
  local query = authorize("phone", "GET /login/with/id", "1")
  query.code = nil
  for _ = 1, 10 do assert(finish("phone", query).status == 401) end
  assert(finish("phone", query).status == 429)
end

function test_an_outage_does_not_count_against_the_visitor()
  connect("ada", "1")
  provider.is_down = true
  for _ = 1, 11 do assert(log_in("phone", "1").status == 502) end
  provider.is_down = false
  assert(log_in("phone", "1").status == 303)
end

local logged
log = { warning = function(message) logged = message end, query = log.query }

function test_logs_why_an_identity_was_refused()
  local query, cookies = authorize("new", "GET /login/with/open", "1", { email_verified = "true" })
  local call = { object = "providers", host = "club.example", cookies = cookies }
  assert(select(2, pcall(route "GET /login/with/open/done", query, call)).status == 403)
  assert(logged:find("account returned no name") and logged:find("email_verified (string)", 1, true), logged)
end

function test_the_token_does_not_verify_the_profiles_address()
  provider.discovery.userinfo_endpoint, provider.userinfo = provider.issuer .. "/userinfo", { sub = "1", email = "ada@example.com" }
  local query = authorize("new", "GET /login/with/verified", "1", { email_verified = true })
  assert(send("new", "GET /login/with/verified/done", { query = query }).status == 403)
end

function test_accepts_es256()
  provider.use_es256()
  assert(connect("ada", "1") == 303)
end

function test_passwords_can_be_turned_off()
  login.add("ada", "correct horse")
  local password = { form = { name = "ada", password = "correct horse" } }
  assert(send("old", "POST /login", password).status == 303)
  state.set("no_passwords", true)
  local token = link_token("ada")
  for _, request in ipairs{ "POST /login", "POST /login/forgotten", "POST /login/password" } do
    assert(send("old", request, password).body:find("does not use passwords"), request)
  end
  assert(send("new", "POST /login/ada/" .. token, password).status == 422 and me("new") == "nobody")
  assert(send("old", "POST /password").body:find("does not use passwords"))
  for _, request in ipairs{ "GET /login", "GET /login/ada/" .. token } do
    local page = send("new", request).body
    assert(page:find("Log in with Id") and not page:lower():find("password"), page)
  end

  test.advance(2 * day)
  assert(me("old") == "ada")
  test.advance(29 * day)
  assert(me("old") == "nobody", "an earlier session should no longer be extended")
  local invitation = { form = { name = "ada", token = link_token("ada") } }
  assert(finish("new", (authorize("new", "POST /login/with/id", "1", nil, invitation))).status == 303 and me("new") == "ada")
end

function test_a_removed_identity_is_reserved_with_its_name()
  local function sign_up(email)
    local query = authorize("bob", "GET /login/with/open", "7", { email = email })
    return send("bob", "GET /login/with/open/done", { query = query }).status
  end
  assert(sign_up("bob@example.com") == 303)
  login.remove("bob@example.com")
  assert(sign_up("bob+2@example.com") == 403 and not json.encode(state.all()):find("bob"))
  login.release("bob@example.com")
  assert(sign_up("bob+2@example.com") == 303)
end

function test_a_reset_disconnects_identities()
  connect("ada", "1")
  assert(log_in("phone", "1").status == 303)
  assert(test.request("POST /login/accounts", { form = { action = "reset", name = "ada" } }).status == 200)
  assert(me("phone") == "nobody" and log_in("phone", "1").status == 403)
  assert(#log.query{ text = "provider connected" } == 1)
end
