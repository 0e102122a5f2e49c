-- Accounts for a website. A page for members begins like this:
--
--   local login = require "login"
--
--   function GET(_, call)
--     local name = login.user(call)
--     if not name then return login.page(call) end
--
-- The module answers /login and /logout, so `object.access` must let visitors use GET and POST. At /login/accounts the
-- operator, and whoever has the role "admin", adds people: each gets a link, and chooses a password there.
--
-- Nobody can log in with what the state has: of passwords, cookies and links it has only hashes. But a link that is mailed
-- lies in the data folder as part of the mail.
--
--   login:user:ada                  an account, with its role and the browsers that have logged in
--   login:wrong:1962819             how many wrong passwords came in a quarter of an hour
--   login:wrong:1962819:10.0.0.7    … from one address

local login = {}

-- A site may set these: where visitors find it, such as "http://192.168.1.20:8080", and the template around the pages.
login.address = nil
login.mails = false -- true mails links to people whose name is an e-mail address. That needs login.address and a mail server
login.layout = embed "layout.html" -- with {{title}}, {{{main}}}, and {{user}} for who is logged in

local minute, hour, day = 60, 60 * 60, 24 * 60 * 60
local stay = 30 * day     -- after the last visit, until one has to log in again
local link_life = 7 * day
local most_browsers = 50  -- of an account; one more logs out the oldest
local period = 15 * minute
local most_wrong = 10     -- passwords in a period from one address
local attack = 200        -- wrong ones in a period from all addresses: then each has one try
local max_password = 1024 -- bytes
local max_echo = 4096     -- bytes of a field that the form shows again

local form, password_form, accounts_page = embed "form.html", embed "password.html", embed "accounts.html"

local function text(value) return tostring(value or "") end
local function key_of(name) return "login:user:" .. (utf8.key(text(name)) or "") end
local function find(name) return state.get(key_of(name)) end
local function save(account) state.set(key_of(account.name), account) end
local function existing(name) return find(name) or error("there is no account " .. text(name)) end

-- Returns a field for use in a response, or "" if it is too long. A visitor must not be able to make the response exceed a limit.
local function bounded(value) return #text(value) <= max_echo and text(value) or "" end

-- Returns a password in the form that is stored: keyboards send "ü" as one character or as two.
local function normalized(password)
  password = text(password)
  return #password <= 3 * max_password and utf8.normalize(password) or password -- a longer one is too long in any form
end

-- Over plain HTTP, a page with the referrer policy no-referrer sends its forms with "Origin: null". The station cannot tell them
-- from forged requests and ignores their cookies, so logging in or out would silently do nothing.
local function check_origin(call)
  local headers = call.headers or {}
  if headers.origin == "null" and not headers["sec-fetch-site"] then
    fail(403, "origin_hidden", "Your browser did not say which website sent this form, so it was not accepted. " ..
      "The website's owner can fix this by using HTTPS, or by changing the referrer policy from no-referrer to same-origin.")
  end
end

-- The cookie has a secret token and the name of an account. It stays after a logout: the browser is known then, and
-- its owner can log in however many strangers try passwords.
local function browser_of(call)
  local token, name = text(call.cookies.login):match("^(%S+) (.+)$")
  local account = name and find(name)
  return account and account.browsers[crypto.sha256(token)], account, token
end

-- Gives the name of who is logged in, as it was written when the account was added, and the role; or nil.
function login.user(call)
  local browser, account = browser_of(call)
  local now = time.now()
  if not browser or browser.ends < now then return nil end
  if browser.ends < now + stay - day then -- so this writes once a day
    browser.ends = now + stay
    save(account)
    call.cookies.login = call.cookies.login
  end
  return account.name, account.role
end

-- Logs somebody in. You have checked who it is, by the password or otherwise.
function login.enter(call, name, password)
  local account, token = existing(name), crypto.random_token()
  local _, _, former = browser_of(call)
  if former then account.browsers[crypto.sha256(former)] = nil end
  local count, oldest = 0, nil
  for hash, browser in pairs(account.browsers) do
    count = count + 1
    if not oldest or browser.ends < account.browsers[oldest].ends then oldest = hash end
  end
  if count == most_browsers then account.browsers[oldest] = nil end

  local proof = password and crypto.hmac_sha256(token, normalized(password))
  account.browsers[crypto.sha256(token)] = { ends = time.now() + stay, proof = proof }
  save(account)
  call.cookies.login = token .. " " .. account.name
end

-- Says whether somebody may use /login/accounts. The operator always may, whatever admins do.
local function is_admin(call) return call.roles[1] == "operator" or select(2, login.user(call)) == "admin" end

local function show(call, template, title, values, status)
  values.title = title
  local main = html.render(template, values)
  return html.render(login.layout, { title = title, main = main, user = login.user(call) }), status, "text/html"
end

local function ask(call, status, values)
  values.name, values.back, values.is_admin, values.mails = bounded(values.name), bounded(values.back), is_admin(call), login.mails
  return show(call, form, values.user and "Hello " .. values.user .. "!" or "Log in", values, status)
end

-- Answers with the form. Who logs in there comes back to the page that they asked for.
function login.page(call)
  check_origin(call)
  local query = call.raw_query ~= "" and "?" .. call.raw_query or ""
  return ask(call, 401, { back = call.method == "GET" and call.path .. query })
end

route("GET /login", function(request, call) return ask(call, 200, { user = login.user(call), back = request.back }) end)

route("POST /logout", function(_, call)
  check_origin(call)
  local browser, account, token = browser_of(call)
  if browser then
    browser.ends = 0
    save(account)
    -- Chrome keeps even no-store pages for the Back button until a cookie changes, and the login cookie stays as it is.
    call.cookies.logout = { value = crypto.sha256(token):sub(1, 8), max_age = 60 }
  end
  return nil, 303, { Location = "/" }
end)

-- A client may have many addresses of IPv6, which begin alike.
local function network(ip)
  local _, colons = ip:gsub(":", "")
  return ip:gsub("::", (":0"):rep(8 - colons) .. ":"):match("^%x*:%x*:%x*") or ip
end

-- The hash of a password takes a while, on purpose. A known browser needs none, since its token is a secret, too.
local function is_right(password, account, browser, token)
  if browser and browser.proof then return crypto.constant_time_equal(browser.proof, crypto.hmac_sha256(token, password)) end
  if account and account.password then return crypto.verify_password(password, account.password) end
  crypto.hash_password(password) -- so that an unknown name takes as long as a wrong password
  return false
end

-- Checks the normalized password, then the password as it was typed: older versions of this module stored that form.
local function matches(typed, account, browser, token)
  local password = normalized(typed)
  if #password <= max_password and is_right(password, account, browser, token) then return true end
  return typed ~= password and #typed <= max_password and is_right(typed, account, browser, token)
end

route("POST /login", function(request, call)
  check_origin(call)
  local key, password, now = key_of(request.name), text(request.password), time.now()
  local browser, account, token = browser_of(call)
  if not account or key_of(account.name) ~= key then browser, account = nil, state.get(key) end

  local all = ("login:wrong:%d"):format(now / period)
  local own = all .. ":" .. (browser and crypto.sha256(token) or call.ip and network(call.ip) or key) -- a unix socket has no address
  local tries = not browser and state.get(all, 0) >= attack and 1 or most_wrong
  if state.get(own, 0) >= tries then
    local wait = ("There were too many wrong passwords. Try again in %d min."):format(math.ceil((period - now % period) / minute))
    return ask(call, 429, { wrong = wait, name = request.name, back = request.back })
  end

  -- A call that fails is rolled back, and the count with it. So count the attempt and render the refusal first: if either fails,
  -- the password has not been checked, and the visitor learns nothing.
  for _, row in ipairs(state.list{ prefix = "login:wrong:", limit = 10 }) do
    if row.key < all then state.delete(row.key) end -- of an earlier period
  end
  local all_before, own_before = state.get(all), state.get(own)
  state.incr(all)
  state.incr(own)
  local page, status, media = ask(call, 401, { wrong = "The name or the password is wrong.", name = request.name, back = request.back })
  if not matches(password, account, browser, token) then return page, status, media end

  state.set(all, all_before)
  state.set(own, own_before)
  login.enter(call, request.name, password)
  local back = bounded(request.back) -- only a path of this site: //example.com and /\example.com are others
  return nil, 303, { Location = back:find("^/[!-~]*$") and not back:find("^/[/\\]") and back or "/" }
end)

local function wrong_password(password)
  if (utf8.len(password) or #password) < 8 then return "Use at least 8 characters for the password." end
  if #password > max_password then return "The password is too long." end
end

-- "Trainer" and " trainer" are one role.
local function role_of(role)
  if text(role):find("%S") then return utf8.key(text(role)) or fail(422, "wrong_role", "A role has at most 100 characters.") end
end

-- Adds an account. Gives true, or nil and what is wrong. Without a password, its owner needs a link.
function login.add(name, password, role)
  name = text(name):match("^%s*(.-)%s*$")
  if not utf8.key(name) then return nil, "Write a name of 1 to 100 characters." end
  if find(name) then return nil, "There is an account " .. name .. " already." end
  password = password and normalized(password)
  local wrong = password and wrong_password(password)
  if wrong then return nil, wrong end
  save{ name = name, role = role_of(role), password = password and crypto.hash_password(password), browsers = {} }
  return true
end

function login.remove(name) state.delete(key_of(name)) end

function login.set_role(name, role)
  local account = existing(name)
  account.role = role_of(role)
  save(account)
end

-- Gives a list of accounts, sorted by name. `limit`, `after` and the second result are as those of state.list.
function login.list(page)
  page = page or {}
  local rows, more = state.list{ prefix = "login:user:", after = page.after, limit = page.limit }
  for i, row in ipairs(rows) do
    rows[i] = { name = row.value.name, role = row.value.role, has_password = row.value.password ~= nil }
  end
  return rows, more
end

-- A name is one path segment of a link, which cannot contain a slash or a backslash, or be "." or "..". These become ~2F, ~5C and ~2E.
local function to_segment(name)
  local unsafe = name:find("^%.%.?$") and "%." or "[/\\~]"
  return html.url((name:gsub(unsafe, function(c) return ("~%02X"):format(c:byte()) end)))
end

local function from_segment(segment)
  return (text(segment):gsub("~(%x%x)", { ["2E"] = ".", ["2F"] = "/", ["5C"] = "\\", ["7E"] = "~" }))
end

-- Gives a link at which the owner of an account chooses a new password, once and within a week. The second result says
-- whether its beginning is a guess: operators have an address of their own, and strangers may have made theirs up.
function login.link(call, name)
  local account, token = existing(name), crypto.random_token()
  account.link = { hash = crypto.sha256(token), ends = time.now() + link_life }
  save(account)
  local is_known = login.user(call) and call.roles[1] ~= "operator" and not call.host:find(".localhost", 1, true)
  local host = not is_known and object and object.host
  if type(host) == "table" then host = host[1] end
  local address = login.address or host and "https://" .. host or (call.secure and "https://" or "http://") .. call.host
  return address .. "/login/" .. to_segment(account.name) .. "/" .. token, not (login.address or is_known)
end

-- Says whether links for an account may go out as mails.
local function has_mail(account)
  if login.mails and not login.address then error("login.mails needs login.address, with which the links begin") end
  return login.mails and account and account.name:find("@", 1, true)
end

-- Says whether the mail is on its way.
local function mail_link(account, link)
  local message = "Choose a password here:\n\n" .. link .. "\n\nThe link works once, for 7 days. If you have not asked for it, do nothing."
  return mail.send{ to = account.name, subject = "Your password", text = message }
end

-- Anybody may ask for anybody's link, once an hour, and does not learn who has an account.
route("POST /login/forgotten", function(request, call)
  if text(request.name) == "" then return ask(call, 422, { wrong = "Write your e-mail address as the name.", back = request.back }) end
  local account, now = find(request.name), time.now()
  state.set("login:asked", now) -- so that an unknown name takes as long
  if has_mail(account) and (account.asked or 0) < now - hour then
    account.asked = now
    save(account)
    mail_link(account, (login.link(call, account.name)))
  end
  return ask(call, 200, { asked = true, name = request.name, back = request.back })
end)

local function choose(request, call)
  check_origin(call)
  local account, password, wrong = find(from_segment(request.name)), normalized(request.password), nil
  local link = account and account.link
  if not link or link.ends < time.now() or link.hash ~= crypto.sha256(request.token) then
    fail(410, "link_over", "This link is over. Log in with the password that you chose, or ask for a new link.")
  end
  if call.method == "POST" then
    wrong = wrong_password(password)
    if not wrong then
      account.password, account.browsers, account.link = crypto.hash_password(password), {}, nil -- logs out all browsers
      save(account)
      login.enter(call, account.name, password)
      return nil, 303, { Location = "/" }
    end
  end
  return show(call, password_form, "Choose a password", { name = account.name, wrong = wrong }, wrong and 422)
end
route("GET /login/{name}/{token}", choose)
route("POST /login/{name}/{token}", choose)

local function accounts(request, call)
  if not is_admin(call) then
    if login.user(call) then fail(403, "admins_only", "Only an admin of this site sees its accounts.") end
    return login.page(call)
  end
  local name, action, wrong, link, is_guess = text(request.name), call.method == "POST" and request.action, nil, nil, nil
  if action == "add" then wrong = select(2, login.add(name, nil, request.role))
  elseif action and not find(name) then wrong = "There is no account " .. name .. " any more."
  elseif action == "role" then login.set_role(name, request.role)
  elseif action == "remove" then login.remove(name) end
  if not wrong and (action == "add" or action == "link") then link, is_guess = login.link(call, name) end

  local rows, more = login.list{ after = text(request.after) }
  local values = { rows = rows, more = more, name = name, wrong = wrong, link = link, is_guess = is_guess }
  values.is_mailed = link and has_mail(find(name)) and mail_link(find(name), link)
  return show(call, accounts_page, "Accounts", values)
end
route("GET /login/accounts", accounts)
route("POST /login/accounts", accounts)

return login
