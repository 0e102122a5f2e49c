-- scripts/shop.lua
object.access = { GET = "public" }

-- Serves one of the app's files. Without an explicit Content-Type, browsers would download pages and
-- scripts instead of displaying or running them.
local function serve_file(path, cache_control)
  local name = "app/" .. path
  local body = files.response(name) -- fails with 404 if the file does not exist
  return body, 200, { ["Content-Type"] = files.stat(name).type, ["Cache-Control"] = cache_control }
end

local serve_page = route("GET /{path...}", function(request, call)
  local path = request.path
  if files.exists("app/" .. path) then
    return serve_file(path)
  end
  if files.exists("app/" .. path .. "index.html") and call.path:find("/$") then
    return serve_file(path .. "index.html")
  end

  -- Redirect /docs to /docs/, because relative links depend on the trailing slash.
  if files.exists("app/" .. path .. "/index.html") then
    local query = call.raw_query ~= "" and "?" .. call.raw_query or ""
    return nil, 307, { Location = call.path .. "/" .. query }
  end

  -- Let the app handle routes such as /cart and /users/ada.lovelace. A missing script or image still
  -- gets a 404, because browsers do not ask for HTML when they request such files.
  local accepts_html = (call.headers.accept or ""):find("text/html", 1, true)
  local has_extension = path:find("%.%w+$")
  if accepts_html or not has_extension then
    return serve_file("index.html")
  end
  return serve_file(path)
end)

-- An asset's name changes whenever its content does, so browsers can cache it indefinitely.
local serve_asset = route("GET /assets/{path...}", function(request)
  return serve_file("assets/" .. request.path, "public, max-age=31536000, immutable")
end)

route("GET /api/products", function()
  return { products = state.get("products", json.array()) }
end)

-- Simulates a GET request for the tests below.
local function get(path, accept)
  local call = { path = "/" .. path, raw_query = "", headers = { accept = accept } }
  return serve_page({ path = path }, call)
end

function test_serves_pages_and_assets()
  files.put("app/index.html", "<h1>Shop</h1>", "text/html")
  files.put("app/assets/a-1.js", "show()", "text/javascript")

  for _, path in ipairs{ "", "cart", "cart/7", "index.html", "users/ada.lovelace", "releases/1.2" } do
    local _, status, headers = get(path, "text/html")
    assert(status == 200)
    assert(headers["Content-Type"] == "text/html")
    assert(not headers["Cache-Control"])
  end

  local _, _, headers = serve_asset{ path = "a-1.js" }
  assert(headers["Content-Type"] == "text/javascript")
  assert(headers["Cache-Control"]:find("immutable"))
end

function test_serves_folder_index()
  files.put("app/docs/index.html", "<h1>Docs</h1>", "text/html")
  local _, status = get("docs/")
  assert(status == 200)
  local _, _, headers = get("docs")
  assert(headers.Location == "/docs/")
end

function test_hides_files_outside_the_app()
  files.put("orders.csv", "secret")
  for _, path in ipairs{ "orders.csv", "../orders.csv", "none.js" } do
    local ok, err = pcall(get, path, "*/*")
    assert(not ok and err.status == 404)
  end
end
