-- scripts/go.lua
object.access = { ["GET /{code}"] = "public" } -- only the operator can open the admin page at /

local validate = require "station.validate"
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

local LINK = {
  code = { max = 100, pattern = "[%w-]+", message = "The short name must consist of 1 to 100 letters, digits and hyphens." },
  url = { max = 4000, pattern = "https?://%S+", message = "Enter a URL that starts with https:// or http://, of up to 4,000 characters." },
}

local function render(form, err)
  local links = state.list{ prefix = "link:", limit = 1000 }
  for _, link in ipairs(links) do
    link.code = link.key:match("^link:(.*)")
  end
  local values = { links = links, code = tostring(form.code or ""), url = tostring(form.url or ""), error = err }
  return html.render(page, values), err and 422 or 200, "text/html"
end

function GET()
  return render{}
end

function POST(request)
  if request.remove then
    state.delete("link:" .. tostring(request.remove))
  else
    local link, _, problem = validate(request, LINK)
    if not link or state.get("link:" .. link.code) then
      return render(request, problem or "That short name is already in use. Please choose another.")
    end
    state.set("link:" .. link.code, { url = link.url, visits = 0 })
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
