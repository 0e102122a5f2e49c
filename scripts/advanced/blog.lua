-- A blog: anyone can read it, and logged-in authors can write, edit and delete posts.
-- Open http://advanced_blog.localhost:8001, and add authors at /login/accounts.

object = {
  name = "blog",
  description = "A public blog with logins for authors",
  version = "2.0.0",
  author = "dbbasic",
  access = "public", -- see `station docs access`
}

local login = require "station.login"
login.layout = embed "layout.html"
local pages = { list = embed "list.html", post = embed "post.html", edit = embed "edit.html" }
object.error_page = embed "lib/error.html"
route("GET /site.css", embed "lib/site.css")

local page_size = 10 -- posts per page
local max_title, max_text = 200, 50000 -- characters; keep in sync with edit.html

-- show renders a page inside the layout that the login pages also use.
local function show(call, page, title, values, status)
  local main = html.render(pages[page], values)
  return html.render(login.layout, { title = title, main = main, user = login.user(call) }), status or 200, "text/html"
end

-- Post IDs are zero-padded, so that keys sort in the order the posts were created.
local function key_of(id) return ("post:%08d"):format(tonumber(id) or 0) end
local function find(request) return state.get(key_of(request.id)) or fail(404, "no_such_post", "Post not found.") end

local function day(post) return time.format(time.parse(post.time), "%-d %B %Y") end

function GET(request, call)
  local rows, more = state.list{ prefix = "post:", after = request.before and key_of(request.before), reverse = true, limit = page_size }
  local posts = {}
  for i, row in ipairs(rows) do
    local post = row.value
    local first = post.text:match("%S[^\r\n]*")
    local beginning = utf8.sub(first, 1, 300)
    post.day, post.beginning = day(post), #beginning < #first and beginning:gsub("%s%S*$", "") .. " …" or first
    posts[i] = post
  end
  return show(call, "list", "Blog", { posts = posts, older = more and posts[#posts].id, before = request.before })
end

local read = route("GET /posts/{id}", function(request, call)
  local post, paragraphs = find(request), {}
  for line in post.text:gmatch("%S[^\r\n]*") do table.insert(paragraphs, line) end
  return show(call, "post", post.title, { post = post, day = day(post), paragraphs = paragraphs, user = login.user(call) })
end)

local function edit(request, call)
  if not login.user(call) then return login.page(call) end
  return show(call, "edit", request.id and "Edit post" or "Write a post", { post = request.id and find(request) })
end
route("GET /write", edit)
route("GET /posts/{id}/edit", edit)

local function validate(name, value, limit)
  if not value:find("%S") then return "The " .. name .. " cannot be empty." end
  if (utf8.len(value) or limit + 1) > limit then return "The " .. name .. " is longer than " .. limit .. " characters." end
end

local function save(request, call)
  local author = login.user(call)
  if not author then return login.page(call) end
  local post = request.id and find(request) or { author = author, time = time.iso() }
  post.title, post.text = tostring(request.title or ""), tostring(request.text or "")
  local wrong = validate("title", post.title, max_title) or validate("text", post.text, max_text)
  if wrong then return show(call, "edit", "Not saved yet", { post = post, wrong = wrong }, 422) end

  post.id = post.id or state.incr("last")
  state.set(key_of(post.id), post)
  return nil, 303, { Location = "/posts/" .. post.id }
end
route("POST /write", save)
route("POST /posts/{id}/edit", save)

local delete = route("POST /posts/{id}/delete", function(request, call)
  if not login.user(call) then return login.page(call) end
  state.delete(key_of(find(request).id))
  return nil, 303, { Location = "/" }
end)

local function enter(call, name)
  login.add(name)
  login.enter(call, name)
end

function test_writes_changes_and_deletes(_, call)
  enter(call, "Ada")
  local _, status, headers = save({ title = "Sea", text = "Salt.\r\n\r\nWater." }, call)
  assert(status == 303 and headers.Location == "/posts/1")
  local page = read({ id = "1" }, call)
  assert(page:find("<h1>Sea</h1>", 1, true) and page:find("<p>Salt.</p>%s*<p>Water.</p>") and page:find("Ada", 1, true))
  enter(call, "Bob")
  save({ id = "1", title = "Lake", text = "Sweet." }, call)
  assert(edit({ id = "1" }, call):find('value="Lake"', 1, true) and read({ id = "1" }, call):find("Ada", 1, true))
  delete({ id = "1" }, call)
  assert(GET({}, call):find("no posts yet", 1, true))
  local ok, err = pcall(read, { id = "1" }, call)
  assert(not ok and err.status == 404)
end

function test_anonymous_visitors_can_only_read(_, call)
  enter(call, "Ada")
  save({ title = "Sea", text = "Salt." }, call)
  call.cookies.login = nil
  for _, f in ipairs{ edit, save, delete } do
    local page, status = f({ id = "1", title = "Mine", text = "Mine." }, call)
    assert(status == 401 and page:find("<header>", 1, true))
  end
  assert(read({ id = "1" }, call):find("<h1>Sea</h1>", 1, true) and not read({ id = "1" }, call):find("/edit", 1, true))
end

function test_lists_pages(_, call)
  enter(call, "Ada")
  for i = 1, page_size + 1 do save({ title = "Post " .. i .. ".", text = "Text" }, call) end
  local first = GET({}, call)
  assert(first:find("Post 11.", 1, true) and first:find("Post 2.", 1, true) and not first:find("Post 1.", 1, true))
  local older = first:match('href="/%?before=(%d+)"')
  assert(GET({ before = older }, call):find("Post 1.", 1, true) and not GET({ before = older }, call):find("Post 2.", 1, true))
end

function test_preserves_input_after_an_error(_, call)
  enter(call, "Ada")
  for _, request in ipairs{ { text = "<b>" }, { title = " ", text = "<b>" }, { title = ("x"):rep(201), text = "<b>" } } do
    local page, status = save(request, call)
    assert(status == 422 and page:find("&lt;b&gt;</textarea>", 1, true) and page:find('role="alert"', 1, true))
  end
  assert(#state.keys("post:") == 0)
end
