-- scripts/conduit.lua
object.access = "public" -- object.before decides who may use which route
object.host = "conduit.example.com"
object.cors = "*"

local login = require "station.login"
local validate = require "station.validate"

login.allow_weak_passwords = true -- RealWorld's official tests use "password123"; remove this line for real users

local USER = {
  username = { max = 60, pattern = "[%w_.-]+" },
  email = { type = "email", max = 200 },
  password = { min = 8 },
  bio = { max = 2000, optional = true, default = json.null },
  image = { max = 2000, optional = true, default = json.null },
}
local ARTICLE = {
  title = { max = 200 },
  description = { max = 1000 },
  body = { max = 40000 },
  tagList = { type = "list", max = 20, each = { max = 60, pattern = "[^:%c]+" }, default = {} },
}
local DELETED_USER = { username = "[deleted]", bio = json.null, image = json.null }
local TEXTS = { -- RealWorld's clients put the field's name in front of each message
  blank = "can't be blank", string = "must be a string", too_short = "is too short", too_long = "is too long",
  pattern = "is invalid", email = "is invalid", characters = "is invalid",
  list = "must be a list", too_many = "has too many items", item = "{problem}", body = "must be an object",
}
local OPEN_ROUTES = { -- all other routes need a token
  ["POST /api/users"] = true, ["POST /api/users/login"] = true, ["GET /api/profiles/{username}"] = true, ["GET /api/tags"] = true,
  ["GET /api/articles"] = true, ["GET /api/articles/{slug}"] = true, ["GET /api/articles/{slug}/comments"] = true,
}

local function reject(status, field, message)
  fail(status, { errors = { [field] = { message } } })
end

local function valid(input, rules, partial)
  local fields, errors = validate(input, rules, { partial = partial, texts = TEXTS })
  if fields then return fields end
  for field, message in pairs(errors) do errors[field] = { message } end
  fail(422, { errors = errors })
end

local function merge(target, changes)
  for field, value in pairs(changes) do target[field] = value end
  return target
end

local function pad(number) return string.format("%010d", number) end -- so that keys sort in the order of creation
local function clamp(value, default, min, max) return math.max(min, math.min(max, math.floor(tonumber(value) or default))) end

-- Returns the last part of each key with this prefix. For "follow:ADA:", these are the IDs of the users whom Ada follows.
local function linked(prefix)
  local ids = state.keys(prefix)
  for i, key in ipairs(ids) do ids[i] = key:sub(#prefix + 1) end
  return ids
end

-- Users

-- Returns the ID if its user exists. An undo or a restore can delete a user, but keeps the account and its tokens.
local function existing(id)
  if id and state.get("user:" .. id) then return id end
end

object.before = function(_, call)
  if not call.route:find("^%u+ /api/") then reject(404, "path", "not found") end -- the login module's pages
  call.token = (call.headers.authorization or ""):match("^Token (.+)$")
  if call.token then
    call.me = existing(login.user(call)) or reject(401, "token", "is invalid")
  elseif not OPEN_ROUTES[call.route] then
    reject(401, "token", "is missing")
  end
end

local function user_id(field, value) return existing(state.get(field .. ":" .. tostring(value):lower())) end

local function account(id, token) return { user = merge(state.get("user:" .. id), { token = token }) } end

local function save_user(id, input)
  local user = state.get("user:" .. id, {})
  for _, field in ipairs{ "username", "email" } do
    if input[field] then
      if (user_id(field, input[field]) or id) ~= id then reject(409, field, "has already been taken") end
      if user[field] then state.delete(field .. ":" .. user[field]:lower()) end
      state.set(field .. ":" .. input[field]:lower(), id)
    end
  end
  state.set("user:" .. id, merge(user, { username = input.username, email = input.email, bio = input.bio, image = input.image }))
end

route("POST /api/users", function(request)
  local input = valid(request.user, USER)
  local id = crypto.uuid() -- an undo would reset a counter to a number that already names an account
  save_user(id, input)
  if not login.add(id, input.password) then reject(422, "password", "is invalid") end
  return account(id, login.issue(id)), 201
end)

route("POST /api/users/login", function(request, call)
  local input = valid(request.user, { email = USER.email, password = {} })
  local id, problem, status = login.check(call, user_id("email", input.email) or input.email, input.password)
  if not id then reject(status, "credentials", status == 401 and "invalid" or problem) end
  return account(id, login.issue(id))
end)

route("GET /api/user", function(_, call) return account(call.me, call.token) end)

route("PUT /api/user", function(request, call)
  local input = valid(request.user, USER, true)
  save_user(call.me, input)
  if input.password and not login.set_password(call, call.me, input.password) then reject(422, "password", "is invalid") end
  return account(call.me, call.token)
end)

-- Profiles

local function profile(id, me)
  local user = state.get("user:" .. id, DELETED_USER)
  local following = me ~= nil and state.get("follow:" .. me .. ":" .. id, false)
  return { username = user.username, bio = user.bio, image = user.image, following = following }
end

local function find_user(name) return user_id("username", name) or reject(404, "profile", "not found") end

local function follow(request, call)
  local id = find_user(request.username)
  state.set("follow:" .. call.me .. ":" .. id, call.method == "POST" or nil)
  return { profile = profile(id, call.me) }
end

route("GET /api/profiles/{username}", function(request, call) return { profile = profile(find_user(request.username), call.me) } end)
route("POST /api/profiles/{username}/follow", follow)
route("DELETE /api/profiles/{username}/follow", follow)

-- Articles

local function preview(article, me)
  return {
    slug = article.slug, title = article.title, description = article.description, tagList = article.tagList,
    createdAt = article.createdAt, updatedAt = article.updatedAt, favoritesCount = article.favorites,
    favorited = me ~= nil and state.get("favorite:" .. me .. ":" .. article.id, false),
    author = profile(article.author, me),
  }
end

local function full(article, me) return { article = merge(preview(article, me), { body = article.body }) } end

-- A slug ends with the article's number. If author is given, the article must belong to that user.
local function find_article(slug, author)
  local article = state.get("article:" .. pad(clamp(slug:match("%-(%d+)$"), 0, 0, 1e10)))
  if not article or article.slug ~= slug:lower() then reject(404, "article", "not found") end
  if author and author ~= article.author then reject(403, "article", "forbidden") end
  return article
end

local function count_tags(tags, step)
  for _, tag in ipairs(tags) do
    if state.incr("tag:" .. tag, step) == 0 then state.delete("tag:" .. tag) end
  end
end

local function save_article(article, input)
  count_tags(article.tagList, -1)
  merge(article, input)
  count_tags(article.tagList, 1)
  table.sort(article.tagList)
  article.slug = article.title:lower():gsub("%W+", "-") .. "-" .. tonumber(article.id)
  article.updatedAt = time.iso()
  article.createdAt = article.createdAt or article.updatedAt
  state.set("article:" .. article.id, article)
  return full(article, article.author)
end

local function list_articles(request, me, where)
  local limit, offset = clamp(request.limit, 20, 1, 100), clamp(request.offset, 0, 0, 1e6)
  local articles = json.array()
  for i, row in ipairs(state.find{ prefix = "article:", where = where, reverse = true, limit = limit, offset = offset }) do
    articles[i] = preview(row.value, me)
  end
  return { articles = articles, articlesCount = state.count{ prefix = "article:", where = where } }
end

route("GET /api/articles", function(request, call)
  local where = {}
  if request.author then table.insert(where, { "author", "=", user_id("username", request.author) or "" }) end
  if request.tag then table.insert(where, { "tagList", "contains", tostring(request.tag) }) end
  if request.favorited then
    table.insert(where, { "id", "in", linked("favorite:" .. (user_id("username", request.favorited) or "") .. ":") })
  end
  return list_articles(request, call.me, where)
end)

route("GET /api/articles/feed", function(request, call)
  return list_articles(request, call.me, { "author", "in", linked("follow:" .. call.me .. ":") })
end)

route("GET /api/articles/{slug}", function(request, call) return full(find_article(request.slug), call.me) end)

route("POST /api/articles", function(request, call)
  local article = { id = pad(state.incr("last:article")), author = call.me, favorites = 0, tagList = {} }
  return save_article(article, valid(request.article, ARTICLE)), 201
end)

route("PUT /api/articles/{slug}", function(request, call)
  return save_article(find_article(request.slug, call.me), valid(request.article, ARTICLE, true))
end)

local function set_favorite(article, user, value)
  state.set("favorite:" .. user .. ":" .. article.id, value)
  state.set("fan:" .. article.id .. ":" .. user, value)
end

route("DELETE /api/articles/{slug}", function(request, call)
  local article = find_article(request.slug, call.me)
  count_tags(article.tagList, -1)
  for _, key in ipairs(state.keys("comment:" .. article.id .. ":")) do state.delete(key) end
  for _, fan in ipairs(linked("fan:" .. article.id .. ":")) do set_favorite(article, fan, nil) end
  state.delete("article:" .. article.id)
end)

local function favorite(request, call)
  local article = find_article(request.slug)
  set_favorite(article, call.me, call.method == "POST" or nil)
  article.favorites = state.count{ prefix = "fan:" .. article.id .. ":" }
  state.set("article:" .. article.id, article)
  return full(article, call.me)
end

route("POST /api/articles/{slug}/favorite", favorite)
route("DELETE /api/articles/{slug}/favorite", favorite)

route("GET /api/tags", function()
  local tags = json.array()
  for i, row in ipairs(state.find{ prefix = "tag:", sort = ".", reverse = true }) do tags[i] = row.key:sub(#"tag:" + 1) end
  return { tags = tags }
end)

-- Comments

local function with_author(comment, me) return merge(comment, { author = profile(comment.author, me) }) end

route("GET /api/articles/{slug}/comments", function(request, call)
  local comments = json.array()
  for i, row in ipairs(state.list{ prefix = "comment:" .. find_article(request.slug).id .. ":", limit = 200 }) do
    comments[i] = with_author(row.value, call.me)
  end
  return { comments = comments }
end)

route("POST /api/articles/{slug}/comments", function(request, call)
  local article, comment, now = find_article(request.slug), valid(request.comment, { body = { max = 2000 } }), time.iso()
  merge(comment, { id = state.incr("last:comment"), author = call.me, createdAt = now, updatedAt = now })
  state.set("comment:" .. article.id .. ":" .. pad(comment.id), comment)
  return { comment = with_author(comment, call.me) }, 201
end)

route("DELETE /api/articles/{slug}/comments/{id}", function(request, call)
  local key = "comment:" .. find_article(request.slug).id .. ":" .. pad(clamp(request.id, 0, 0, 1e10))
  local comment = state.get(key) or reject(404, "comment", "not found")
  if comment.author ~= call.me then reject(403, "comment", "forbidden") end
  state.delete(key)
end)

-- Tests

-- Returns a function that sends requests with the given headers.
local function client(headers)
  return function(line, body) return test.request(line, { json = body, headers = headers, visitor = true }) end
end
local guest = client{}

-- Adds a user without a password, because hashing one is slow, and returns a client for that user.
local function add_user(name)
  local id = crypto.uuid()
  save_user(id, { username = name, email = name .. "@example.com" })
  login.add(id)
  return client{ Authorization = "Token " .. login.issue(id) }
end

function test_changes_the_email_and_password()
  local user = { username = "ada", email = "ada@example.com", password = "correct horse" }
  local ada = client{ Authorization = "Token " .. guest("POST /api/users", { user = user }).json.user.token }
  assert(guest("POST /api/users", { user = user }).json.errors.username[1] == "has already been taken")
  local laptop = client{ Authorization = "Token " .. login.issue(user_id("username", "ada")) }
  local changes = { email = "ada@example.org", password = "battery staple" }
  assert(ada("PUT /api/user", { user = changes }).json.user.password == nil)
  assert(ada("GET /api/user").status == 200 and laptop("GET /api/user").status == 401)
  assert(guest("POST /api/users/login", { user = changes }).json.user.username == "ada")
end

function test_throttles_logins()
  local function log_in(send, password)
    return send("POST /api/users/login", { user = { email = "ada@example.com", password = password } }).status
  end
  guest("POST /api/users", { user = { username = "ada", email = "ada@example.com", password = "correct horse" } })
  for _ = 1, 10 do assert(log_in(guest, "wrong") == 401) end
  assert(log_in(guest, "correct horse") == 429)
  assert(log_in(client{ ["X-Forwarded-For"] = "198.51.100.7" }, "correct horse") == 200)
end

function test_checks_tokens_and_input()
  assert(guest("GET /api/articles/feed").json.errors.token[1] == "is missing")
  assert(guest("GET /login").status == 404)
  local errors = add_user("ada")("POST /api/articles", { article = { title = "", body = "Text", tagList = { 7 } } }).json.errors
  assert(errors.title[1] == "can't be blank" and errors.tagList[1] == "must be a string")
end

function test_publishes_and_deletes_an_article()
  local ada, bob = add_user("ada"), add_user("bob")
  ada("POST /api/articles", { article = { title = "Tea", description = "Green", body = "Text", tagList = { "drinks" } } })
  bob("POST /api/profiles/ada/follow")
  bob("POST /api/articles/tea-1/favorite")
  bob("POST /api/articles/tea-1/comments", { comment = { body = "Nice!" } })
  assert(bob("GET /api/articles/feed").json.articles[1].favorited)
  assert(guest("GET /api/articles?tag=drinks&favorited=bob").json.articlesCount == 1)
  assert(guest("GET /api/articles?tag=drink").json.articlesCount == 0)
  assert(bob("DELETE /api/articles/tea-1").status == 403 and ada("DELETE /api/articles/tea-1/comments/1").status == 403)

  assert(ada("DELETE /api/articles/tea-1").status == 204)
  for _, prefix in ipairs{ "article:", "comment:", "fan:", "favorite:", "tag:" } do
    assert(state.count{ prefix = prefix } == 0, prefix)
  end
end
