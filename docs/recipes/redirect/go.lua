-- scripts/go.lua
object.access = { ["GET /{code}"] = "public" } -- only the operator can open the admin page at /

local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

local function render(form, err)
  local links = state.list{ prefix = "link:", limit = 1000 }
  for _, link in ipairs(links) do
    link.code = link.key:match("^link:(.*)")
  end
  local values = { links = links, code = form.code, url = form.url, error = err }
  return html.render(page, values), err and 422 or 200, "text/html"
end

-- Returns an error message, or nil if the link can be added.
local function validate(code, url)
  if not code:match("^[%w-]+$") or #code > 100 then
    return "The short name can contain only letters, digits and hyphens, up to 100 characters."
  elseif not url:match("^https?://%S+$") then
    return "Enter a URL that starts with https:// or http://."
  elseif state.get("link:" .. code) then
    return "That short name is already in use. Please choose another."
  end
end

function GET()
  return render{}
end

function POST(request)
  if request.remove then
    state.delete("link:" .. tostring(request.remove))
  else
    local code, url = tostring(request.code), tostring(request.url)
    local err = validate(code, url)
    if err then
      return render({ code = code, url = url }, err)
    end
    state.set("link:" .. code, { url = url, visits = 0 })
  end
  return nil, 303, { Location = "/" }
end

route("GET /{code}", function(request)
  local key = "link:" .. request.code
  local link = state.get(key)
  if not link then
    fail(404, "no_such_link", "This link doesn't exist. Please check it for typos.")
  end
  link.visits = link.visits + 1
  state.set(key, link)
  return nil, 302, { Location = link.url, ["Cache-Control"] = "no-store" }
end)

function test_rejects_duplicate_name()
  local link = { code = "docs", url = "https://example.com" }
  local _, first = POST(link)
  local _, second = POST(link)
  assert(first == 303)
  assert(second == 422)
end
