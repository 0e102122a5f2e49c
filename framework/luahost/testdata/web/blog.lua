local admin, client = require "station.admin", require "client"
local same, has, submit = client.same, client.has, client.submit
object.access = "public"

admin.collection("posts", {
  fields = { "title", "slug", "number", "author", "text", "file", "picture", "badge" }, columns = { "author", "file" },
  rules = {
    title = {}, slug = { unique = true, optional = true, trim = true }, number = { type = "integer", unique = true, optional = true },
    author = { optional = true, one_of = function() return state.get("authors", {}) end },
    text = { format = "markdown", max = 32768, optional = true }, badge = { optional = true, default = "Fresh" },
    file = { format = "file", optional = true }, picture = { format = "image", optional = true },
  },
  check = function(entry, change)
    state.set("checked", { entry, change })
    if entry.title == "Change me" then entry.slug = "changed" end
    return state.get("message"), state.get("field")
  end,
})

local DAY = 24 * 60 * 60
local DELETE = { [".delete"] = "1" }

-- Stores a post. Returns an admin, and a function that opens a form and submits it.
local function start(post)
  state.set("posts:1", post)
  local ann = client.user("ann", "admin")
  return ann, function(id, changes, uploads) return submit(ann, has(ann("GET /admin/posts/" .. id), 200), changes, uploads) end
end

local function post() return state.get("posts:1") end
local function file(name, media) return { file = { filename = name, content = "<script>1</script>", type = media } } end
local function visit(url) return test.request("GET " .. url:gsub("[^/]+", html.url), { visitor = true }) end

function test_unique()
  local ann, save = start{ title = "A", slug = "a", number = 7 }
  has(save(1, { title = "B" }), 303)
  has(save("new", { title = "B", slug = " a " }), 422, "Slug is already used")
  has(save("new", { title = "B", number = "07" }), 422, "Number is already used")
  local form = ann("GET /admin/posts/new")
  for i = 2, 3 do
    has(submit(ann, form, { title = "Twice", slug = "twice" }), 303)
    has(save("new", { title = "No slug" }), 303)
    state.set("posts:" .. i, { title = "Empty slug", slug = "", number = json.null })
    has(save(i), 303)
  end

  form = ann("GET /admin/posts/1")
  has(save(1, DELETE), 303)
  has(save(2, { slug = "a" }), 303)
  has(submit(ann, has(submit(ann, form), 409, "bring it back")), 422, "already used")
  state.set("posts:1", { title = "A", slug = "a" }) -- as an undo does
  has(save(1), 422, "already used")
  has(save(1, DELETE), 303)
end

function test_unique_after_an_import()
  local _, save = start{ title = "A", slug = 4006381333931001, number = "0" }
  has(save("new", { title = "B", slug = "4006381333931001" }), 422, "Slug is already used")
  has(save("new", { title = "B", number = "0" }), 422, "Number is already used")
  for _, slug in ipairs{ "04006381333931001", "inf", "nan", "1e999" } do has(save("new", { title = "B", slug = slug }), 303) end
end

function test_choices()
  local ann, save = start{ title = "A" }
  state.set("authors", { { value = "a:1", label = "<Ada>" }, "Bob" })
  local form = has(ann("GET /admin/posts/1"), 200, '<option value="a:1">&lt;Ada&gt;</option><option value="Bob">Bob<')
  has(save(1, { author = "<Ada>" }), 422, "no longer available")
  has(save(1, { author = "a:1" }), 303)
  has(ann("GET /admin/posts"), 200, "&lt;Ada&gt;")
  has(submit(ann, form, { author = "Bob" }), 409, "<span>&lt;Ada&gt;</span>")

  state.set("authors", { "Bob" })
  has(ann("GET /admin/posts"), 200, "No longer available (a:1)")
  has(save(1, { title = "B" }), 422, '"a:1" selected>No longer available')
  same(post(), { title = "A", author = "a:1" })
  has(save(1, { author = "Bob" }), 303)
  for _, mistake in ipairs{ "Bob", { bob = "Bob" }, { { label = "Bob" } }, state.find{ prefix = "posts:" } } do
    state.set("authors", mistake)
    has(ann("GET /admin/posts/1"), 500)
  end
end

function test_check()
  local old = { title = "A", views = 3 }
  local ann, save = start(old)
  has(save(1, { title = "" }), 422)
  same(state.get("checked"), nil)
  state.set("message", "<No>")
  has(save("new", { title = "B" }), 422, "&lt;No&gt;")
  same(state.get("checked")[2].old, nil)
  has(save(1, DELETE), 422, "&lt;No&gt;")
  same(state.get("checked"), { old, { key = "posts:1", old = old, deleting = true, account = { name = "ann", role = "admin" } } })
  state.set("field", "slug")
  local form = has(save(1, { title = "B" }, file "a.pdf"), 422, '<a href="#f-slug">')
  has(form, 422, '<p class="error">&lt;No&gt;')
  same(state.find{ prefix = "posts:" }, { { key = "posts:1", value = old } })

  for _, mistake in ipairs{ { "No", "slog" }, { false }, { true }, { nil, "No" } } do
    state.set("message", mistake[1])
    state.set("field", mistake[2])
    has(save(1), 500)
  end
  state.delete("field")
  has(save(1, { title = "Change me" }), 500)
  has(submit(ann, form), 303)
  local entry, change = unpack(state.get("checked"))
  same({ entry, entry.title, entry.views, change.old }, { post(), "B", 3, old })
  has(visit(entry.file), 200)
end

function test_files_are_downloads()
  local ann, save = start{ title = "A" }
  for name, media in pairs{ ["a.html"] = "text/html", ["a.svg"] = "image/svg+xml", ["a.small.jpg"] = "image/jpeg" } do
    has(save(1, {}, file(name, media)), 303)
    for _, response in ipairs{ visit(post().file), ann("GET /admin/posts" .. post().file) } do
      local headers = has(response, 200, "<script>").headers
      same(headers["Content-Disposition"], "attachment; filename=" .. name)
      same({ headers["Content-Type"], headers["X-Content-Type-Options"] }, { "application/octet-stream", "nosniff" })
    end
  end
  has(visit("/admin/posts" .. post().file), 401)
end

function test_download_names()
  local _, save = start{ title = "A" }
  for name, want in pairs{
    ["../Price list (2).PDF"] = "Price-list-2.pdf", [".."] = "file", [".env"] = "file.env", ["a';%?#<b>.tar.gz"] = "a-b-.tar.gz",
    ["a\226\128\174fdp.exe"] = "a-fdp.exe", ["Отчёт😀.pdf"] = "Отчёт😀.pdf", [("茶"):rep(300) .. ".pdf"] = ("茶"):rep(45) .. ".pdf",
    ["12.59\226\128\175PM.png"] = "12.59-PM.png", ["Jun 29, 2026.png"] = "Jun-29-2026.png", ["a./../../x"] = "x",
  } do
    has(save(1, {}, file(name)), 303)
    same(post().file:match("[^/]*$"), want)
    has(visit(post().file), 200)
  end
end

function test_life_of_a_file()
  local ann, save = start{ title = "A" }
  local link = has(save(1, { title = "" }, file "refused.pdf"), 422).body:match('href="([^"]*)" download')
  has(ann("GET " .. link), 200)
  has(visit(link:match("/attachments.*")), 404)
  local form = ann("GET /admin/posts/1")
  for _ = 1, 2 do has(submit(ann, form, {}, file "first.pdf"), 303) end
  local first = post().file
  has(save(1, {}, file "second.pdf"), 303)
  local second = post().file
  has(save(1, { ["file.remove"] = "on" }), 303)
  has(visit(first), 404)
  has(visit(second), 404)

  state.set("posts:2", { file = first }) -- as an undo does
  test.advance(29 * DAY)
  has(save(1), 303)
  assert(files.exists(second:sub(2)))
  test.advance(2 * DAY)
  has(save(1), 303)
  has(visit(first), 200)
  same(#files.list{ prefix = "attachments/" }, 1)
  for _, url in ipairs{ second, "javascript:1", first .. "\\" } do has(save(1, { ["file.url"] = url }), 422, "file no longer exists") end
  has(save(1, { ["picture.url"] = first }), 422, "picture no longer exists")
end

function test_urls_cannot_be_computed_from_the_content()
  local _, save = start{ title = "A" }
  for field, uploads in pairs{ file = file "a.pdf", picture = client.picture(30) } do
    has(save(1, {}, uploads), 303)
    local url = post()[field]
    has(visit((url:gsub(("%x"):rep(32), files.stat(url:sub(2)).hash:sub(1, 32)))), 404)

    files.delete("admin/upload-key") -- as on another site
    has(visit(url), 200)
    has(save(1, {}, uploads), 303)
    assert(post()[field] ~= url, field)
  end
end

function test_urls_with_a_plain_hash_keep_working()
  local url = "/attachments/" .. crypto.sha256("Prices"):sub(1, 32) .. "/a.pdf"
  files.put(url:sub(2), "Prices")
  local _, save = start{ title = "A", file = url }
  has(save(1, { title = "B" }), 303)
  has(visit(post().file), 200, "Prices")
  same(post().file, url)
end

function test_long_articles()
  local ann, save = start{ title = "A" }
  local function preview(text) return ann("POST /admin/posts/1/preview", { form = { text = text } }) end
  for _, text in ipairs{ ("Жук 😀 ok\n\n"):rep(2048), ("<"):rep(32768), "    code", "<pre>a" } do
    local sent = text:gsub("\n", "\r\n")
    has(save(1, { text = sent }), 303)
    assert(post().text == text and preview(sent).body == html.markdown(text))
  end
  for text, message in pairs{ [("Ж"):rep(16384) .. "!"] = "by about 1%", [("_a*"):rep(600)] = "too much formatting" } do
    has(has(save(1, { text = text }), 422, message), 422, text)
    has(preview(text), 422, message)
  end
end

function test_absent_empty_and_unreadable_input()
  local ann, save = start{ title = "A", number = 1, badge = "Spicy" }
  has(save(1, { number = false, badge = false }), 303)
  has(save(1, { number = "abc" }), 422, 'value="abc"')
  has(ann("POST /admin/posts/1", { body = "badge=" }), 415)
  has(save(1, { file = "a.pdf" }), 415, "as a file")
  has(ann("POST /admin/posts/1", { form = { badge = "" } }), 409)
  same(post(), { title = "A", number = 1, badge = "Spicy" })
  has(save(1, { number = "", badge = "" }), 303)
  has(save(1), 303)
  same(post(), { title = "A" })
  for _, changes in ipairs{ { title = "B" }, { title = "C", badge = false }, { title = "D", badge = "" } } do
    has(save("new", changes), 303)
  end
  same(state.count{ prefix = "posts:", where = { "badge", "=", "Fresh" } }, 2)
end
