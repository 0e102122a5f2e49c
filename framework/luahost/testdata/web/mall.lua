local login, client = require "station.login", require "client"
local same, has = client.same, client.has
object.access, object.host = "public", "*.malls.example.com"
object.instances, object.mounts = { max = 10, create = "setup" }, { ["/shops"] = "shop" }

function setup() end
function object.before(_, call) call.account = login.account(login.user(call)) end

function test_mounted_script()
  local ann = client.user("ann", "admin")
  has(test.request("GET /shops/north/me", { visitor = true }), 401)
  same(ann("GET /shops/north/me").json, { name = "ann" })
  same(client.user("bob")("GET /shops/north/me").json, { name = "bob" })
  has(client.user("bob")("GET /shops/north/admin/goods"), 403)
  same(ann("GET /shops/north/openapi.json").json.servers, { { url = "/shops/north" } })
  same(ann("GET /shops/north/admin").headers.location, "/shops/north/admin/goods")

  local form = ann("GET /shops/north/admin/goods/new")
  local saved = has(client.submit(ann, form, { name = "Tea" }, client.picture(30)), 303)
  local list = has(ann("GET " .. saved.headers.location), 200, "Tea")
  for _, attribute in ipairs{ "href", "src" } do
    for url in (form.body .. list.body):gmatch(" " .. attribute .. '="(.-)"') do has(ann("GET " .. url), 200) end
  end
  has(ann("GET /shops/south/admin/goods"), 200, "nothing here")
end

function test_only_the_accounts_of_the_site_count()
  local cy = { visitor = true, headers = { Authorization = "Bearer " .. has(test.request("PUT /shops/north/"), 200, "login_").body } }
  has(test.request("GET /shops/north/admin/goods", cy), 401)
  has(test.request("GET /shops/north/login/accounts", cy), 404)
  has(test.request("GET /shops/north/admin", { headers = { Accept = "text/html" } }), 401, 'action="/login"')
end
