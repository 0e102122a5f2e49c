-- Helpers that use a site as a browser does.
local client = {}

function client.same(got, want)
  if json.encode{ got } ~= json.encode{ want } then error("got " .. json.encode{ got } .. ", want " .. json.encode{ want }, 2) end
end

function client.has(response, status, text)
  if response.status ~= status or not response.body:find(text or "", 1, true) then
    error(("got %d %s, want %d with %s"):format(response.status, response.body:sub(-3000), status, text or "any body"), 2)
  end
  return response
end

-- Returns a function that sends requests as a new user.
function client.user(name, role)
  local login = require "station.login"
  login.add(name, nil, role)
  local token = login.issue(name)
  return function(line, options)
    options = options or {}
    options.visitor, options.headers = true, { Authorization = "Bearer " .. token }
    return test.request(line, options)
  end
end

local function unescape(s)
  return (s:gsub("&(#?%w+);", { amp = "&", lt = "<", gt = ">", ["#34"] = '"', ["#39"] = "'" }))
end

-- Submits the editor's form in a response, with some fields changed. The value false unchecks a checkbox.
function client.submit(user, page, changes, uploads)
  local form = {}
  for tag in page.body:gmatch("<input.->") do
    local value = tag:match(' value="(.-)"') or tag:find(" checked") and "on"
    form[tag:match(' name="(.-)"')] = value and unescape(value):gsub("\n", "")
  end
  for name, text in page.body:gmatch('<textarea.- name="(.-)".->\n(.-)</textarea>') do form[name] = unescape(text):gsub("\n", "\r\n") end
  for name, menu in page.body:gmatch('<select.- name="(.-)"(.-)</select>') do form[name] = menu:match('"([^"]*)" selected') or "" end
  for name, value in pairs(changes or {}) do form[name] = value or nil end
  return user("POST " .. unescape(page.body:match('class="editor".- action="(.-)"')), { form = form, files = uploads })
end

-- Returns the uploads for a field named picture. Each width makes a different picture.
function client.picture(width)
  files.put("dot.gif", crypto.base64_decode("R0lGODlhAQABAIAAAP///wAAACwAAAAAAQABAAACAkQBADs="))
  image.resize("dot.gif", "upload.png", { width = width, height = 20, fit = "cover" })
  return { picture = { filename = "upload.png", content = files.get("upload.png") } }
end

return client
