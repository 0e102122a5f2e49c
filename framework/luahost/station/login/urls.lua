-- The URLs of the links that station.login creates.

local common = require "station.login.common"
local text = common.text

local urls = {}

-- Encodes a name as a path segment. A segment cannot contain / or \, or be "." or "..", so those characters become
-- ~2F, ~5C and ~2E.
local function to_segment(name)
  local unsafe = name:find("^%.%.?$") and "%." or "[/\\~]"
  return html.url((name:gsub(unsafe, function(c) return ("~%02X"):format(c:byte()) end)))
end

function urls.from_segment(segment)
  return (text(segment):gsub("~(%x%x)", { ["2E"] = ".", ["2F"] = "/", ["5C"] = "\\", ["7E"] = "~" }))
end

-- Returns the site's URL as set in the script, or nil. For a tenant, that is its subdomain. Its own domain must not
-- receive links, because any of its admins, even a removed one, may control that domain.
function urls.configured(call)
  local host = common.hosts()[1]
  local url = common.settings.address or host and "https://" .. host
  if url and call.instance then return (url:gsub("%*", call.instance)) end
  return url
end

-- Fails if a link would have to start with a host name that the caller can forge. At /objects/ID, a visitor can send
-- any IP address as the host, and would receive the secret of a link that is built from that host.
function urls.check(call)
  if urls.configured(call) then return end
  if common.settings.send_emails then
    error("login.send_emails requires object.host or login.address, so that links lead to this site")
  end
  if text(call.path):find("^/objects/") and call.roles[1] ~= "operator" then
    fail(403, "forbidden", "Password links are not available at this address. " ..
      "The website's owner can fix this by setting object.host.")
  end
end

-- Returns the URL with which a new link starts, and whether that is a guess. `is_user` says that the caller has
-- logged in, which shows that the request's host name is one that visitors use.
function urls.base(call, is_user)
  local settings = common.settings
  local is_host_known = is_user and call.roles[1] ~= "operator" and not call.host:find(".localhost", 1, true)
  local prefers_host = is_host_known and not settings.address and not settings.send_emails
  local configured = not prefers_host and urls.configured(call)
  local is_guess = not (settings.address or is_host_known)
  return configured or (call.secure and "https://" or "http://") .. call.host, is_guess
end

function urls.link(base, name, token) return base .. "/login/" .. to_segment(name) .. "/" .. token end

return urls
