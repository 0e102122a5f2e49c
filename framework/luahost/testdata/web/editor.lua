local admin, client = require "station.admin", require "client"
local same, has, submit = client.same, client.has, client.submit
object.access = "public"

admin.texts = { save = "Speichern" }
admin.texts.validate = { too_long = "{label} ist zu lang." }
admin.collection("news", {
  fields = { "title", "text", "picture", "tags", "price", "size", "id", "shown" }, columns = { "tags", "shown" },
  rules = {
    title = { max = 20, trim = true }, text = { format = "markdown", max = 8000, optional = true },
    picture = { format = "image", optional = true }, tags = { type = "list", each = { max = 5 } },
    price = { type = "number", optional = true }, size = { one_of = { "S", "M" }, optional = true },
    id = { optional = true }, shown = { type = "boolean", default = true },
  },
})
admin.collection("hours", { fields = { "day" }, rules = { day = { type = "date" } }, access = { "clerk" }, prefix = "open/" })

local DAY = 24 * 60 * 60

-- Stores an entry, and returns an admin and the entry's form.
local function open(record)
  state.set("news:1", record)
  local ann = client.user("ann", "admin")
  return ann, has(ann(record and "GET /admin/news/1" or "GET /admin/news/new"), 200, "Speichern")
end

local function only()
  same(state.count{ prefix = "news:" }, 1)
  return state.find{ prefix = "news:" }[1].value
end

local function visit(url) return test.request("GET " .. url, { visitor = true }) end

function test_roles()
  local cleo = client.user("cleo", "clerk")
  same(cleo("GET /admin/").headers.location, "/admin/hours")
  assert(not cleo("GET /admin/hours").body:find("/admin/news"))
  has(client.user("bob")("GET /admin"), 403)
  for _, line in ipairs{ "GET %s", "GET %s/new", "POST %s/1", "POST %s/1/preview", "GET %s/pictures/a.jpg" } do
    has(cleo(line:format("/admin/news")), 403)
    has(test.request(line:format("/admin/news")), 401)
  end
  has(submit(cleo, cleo("GET /admin/hours/new")), 303)
  same(state.count{ prefix = "open/" }, 1)
end

function test_submitting_twice()
  local ann, form = open()
  for _ = 1, 2 do
    local changes = { title = " Rye ", tags = "a b\r\n\r\n c ", price = "1.50", id = "x", shown = false, owner = "eve" }
    has(submit(ann, form, changes, client.picture(30)), 303)
  end
  same(only(), { title = "Rye", tags = { "a b", "c" }, price = 1.5, id = "x", shown = false, picture = only().picture })
  same(#files.list{ prefix = "pictures/" }, 2)
end

function test_invalid_input_keeps_everything()
  local ann, form = open()
  form = has(submit(ann, form, { title = ("x"):rep(21), text = "\r\n</textarea>" }, client.picture(30)), 422, "Title ist zu lang.")
  local url = form.body:match('name="picture.url" value="(.-)"')
  has(visit(url), 404)
  has(ann("GET " .. form.body:match('<img src="(.-)"')), 200)
  local damaged = client.picture(40)
  for _, content in ipairs{ "<svg/>", "", damaged.picture.content:sub(1, -30) } do
    damaged.picture.content = content
    form = has(submit(ann, form, { title = "Rye" }, damaged), 422, "This file cannot be used.")
  end
  has(submit(ann, form), 303)
  same(only(), { title = "Rye", text = "\n</textarea>", picture = url, tags = json.array(), shown = true })
  has(visit(url), 200)
end

function test_refuses_a_forged_picture()
  local ann, form = open{ title = "Rye" }
  has(submit(ann, form, { ["picture.url"] = "https://example.com/a.jpg" }), 422, "no longer exists")
end

function test_untouched_values_stay_exact()
  local record = { title = "a\r\nb", picture = "/own.png", tags = { " a\nb" }, price = 0.1 + 0.2, id = 7, shown = false, other = { 1 } }
  local ann, form = open(record)
  state.set("news:1", record, { ttl = 60 })
  has(submit(ann, form, { size = "S" }), 303)
  has(ann("POST /admin/news/1", { form = {} }), 303) -- a form from before the script had these fields
  record.size = "S"
  same(only(), record)
  assert(state.ttl("news:1"))
end

function test_data_that_breaks_the_rules()
  local ann, form = open{ title = { 1 }, size = "XL", price = "free", tags = { a = 1 }, picture = 5, text = json.null }
  has(form, 200, 'type="text" id="f-price"')
  has(submit(ann, form), 422, "Size must be one of")
  state.set("news:count", 5)
  has(ann("GET /admin/news"), 200, "[1]")
  has(ann("POST /admin/news/count", { form = { [".delete"] = "1" } }), 404)
  has(submit(ann, form, { [".delete"] = "1" }), 303)
end

function test_unusual_keys()
  local ann = open()
  for _, id in ipairs{ "", "new", "new~", "..", "a/b\\c", "~2F", "ü ?#%", "pictures", "a\nb" } do
    state.set("news:" .. id, { title = "<b>" })
    local link = has(ann("GET /admin/news"), 200, "&lt;b&gt;").body:match('<li><a href="(.-)"')
    has(submit(ann, has(ann("GET " .. link), 200), { [".delete"] = "1" }), 303)
    same(state.get("news:" .. id), nil)
  end
  has(ann("POST /admin/news/" .. ("x"):rep(600), { form = { title = "a", [".new"] = "1" } }), 404)
end

-- https://github.com/payloadcms/payload/issues/15486
-- https://github.com/wagtail/wagtail/issues/12158
function test_two_editors()
  local ann, form = open{ title = "Rye", shown = true }
  has(submit(ann, form, { title = "Spelt", shown = false }), 303)
  has(submit(ann, form, { price = "2" }), 303)
  has(submit(ann, form, { ["title.edited"] = "1" }), 409)
  has(ann("POST /admin/news/1", { json = { title = "Oat" } }), 415)
  has(submit(ann, form, { [".delete"] = "1" }), 409, "not deleted")
  form = has(submit(ann, form, { title = "Wheat" }), 409, "<span>Spelt</span>")
  state.update("news:1", function(entry) entry.title = "Oat" return entry end)
  form = has(submit(ann, form), 409, "<span>Oat</span>")
  has(submit(ann, form), 303)
  same(only(), { title = "Wheat", price = 2, shown = false, tags = json.array() })

  state.delete("news:1")
  has(submit(ann, has(submit(ann, form), 409, "deleted this entry")), 303)
  same(only().title, "Wheat")
end

-- https://github.com/qlicker/qlicker/issues/103
function test_life_of_a_picture()
  local ann = open{ title = "Rye" }
  local function save(changes, uploads)
    has(submit(ann, ann("GET /admin/news/1"), changes, uploads), 303)
    return state.get("news:1").picture
  end
  local first, second = save({}, client.picture(30)), save({}, client.picture(40))
  local small = second:gsub("jpg$", "small.jpg")
  same(image.info(small:sub(2)).width, 216)
  has(visit(first), 404)
  has(visit(small), 200)
  has(ann("GET /admin/news"), 200, small)
  same(save{ ["picture.remove"] = "on" }, nil)
  has(visit(small), 404)

  state.set("news:2", { picture = first }) -- as an undo does
  test.advance(29 * DAY)
  save()
  assert(files.exists(second:sub(2)))
  test.advance(2 * DAY)
  save()
  has(visit(first), 200)
  same(#files.list{ prefix = "pictures/" }, 2)
end

function test_an_undo_cancels_the_release_of_a_picture()
  local ann, form = open{ title = "Rye" }
  local function save_another() has(submit(ann, ann("GET /admin/news/new"), { title = "Oat" }), 303) end
  has(submit(ann, form, {}, client.picture(30)), 303)
  local entry = only()
  has(submit(ann, ann("GET /admin/news/1"), { [".delete"] = "1" }), 303)
  state.set("news:1", entry)
  for i = 1, 999 do files.put(("pictures/unused/%s%03d"):format(("f"):rep(29), i), "") end
  test.advance(29 * DAY)
  save_another()
  state.delete("news:1")
  test.advance(2 * DAY)
  save_another()
  assert(files.exists(entry.picture:sub(2)))
end

function test_ten_thousand_entries()
  local ann = open()
  for i = 1, 10000 do
    state.set("news:" .. i, { title = ("Loaf %05d"):format(i), tags = { i % 2 == 0 and "even" or "odd" } })
    if i % 1000 == 0 then test.advance(0) end
  end
  has(has(ann("GET /admin/news?page=2"), 200, "Loaf 00031"), 200, 'rel="prev" href="/admin/news"')
  has(has(ann("GET /admin/news?page=999"), 200, "Loaf 10000"), 200, "Page 334 of 334")
  has(ann("GET /admin/news?page=nan&q=even"), 200, 'rel="next" href="/admin/news?page=2&amp;q=even"')
  has(ann("GET /admin/news?q=" .. ("ü+a+b+"):rep(200):gsub("ü", "%%C3%%BC")), 200, "Nothing matches")
  same(submit(ann, ann("GET /admin/news/62?page=2&q=even")).headers.location, "/admin/news?done=saved&page=2&q=even")
end
