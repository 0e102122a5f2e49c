-- The settings, texts and request helpers that the parts of station.login share.

local common = {}
local defaults = {} -- the original tables of texts and templates
local max_echo = 4096 -- maximum size, in bytes, of a submitted value that is shown again in the form

common.period = 15 * 60  -- seconds, counted from the first failed login
common.max_failures = 10 -- failed logins per period and IP address

-- Makes it an error to add a field to a table of settings, except the optional one.
local function fixed(setting, fields, optional)
  local function add(_, key, value)
    if key ~= optional then error(("%s has no field '%s': see \"station docs login\""):format(setting, tostring(key)), 2) end
    rawset(fields, key, value)
  end
  return setmetatable(fields, { __newindex = add })
end

-- Makes the module's public table available as common.settings.
function common.use_settings(login)
  defaults.texts, defaults.templates = fixed("login.texts", login.texts), fixed("login.templates", login.templates)
  common.settings = fixed("login", login, "address")
end

-- Returns all "texts" or "templates". A site can assign single fields, or a table with only some of the fields. Merging into the defaults
-- would change the VM.
function common.merged(setting)
  local all, given = defaults[setting], common.settings[setting]
  if given == all then return all end
  local copy = setmetatable({}, getmetatable(all))
  for key, value in pairs(all) do rawset(copy, key, value) end
  for key, value in pairs(given) do copy[key] = value end
  return copy
end

-- Returns a boolean setting. A string such as "false" from the environment must not count as true.
function common.is_on(setting)
  local value = common.settings[setting]
  if type(value) ~= "boolean" then error("login." .. setting .. " must be true or false") end
  return value
end

-- Returns a text with its placeholders filled in. Some texts have a variant for sites without passwords.
function common.say(key, values)
  if not common.settings.passwords and defaults.texts["sso_" .. key] then key = "sso_" .. key end
  return ((common.settings.texts[key] or defaults.texts[key]):gsub("{(%a+)}", values or {}))
end

-- Returns a message that explains a limit and says when it ends.
function common.try_again(key, seconds)
  local minutes = math.ceil(seconds / 60)
  local wait = minutes <= 1 and "wait_minute" or minutes <= 120 and "wait_minutes" or "wait_hours"
  return common.say(key) .. " " .. common.say(wait, { minutes = minutes, hours = math.ceil(minutes / 60) })
end

-- Converts a field to a string. A JSON body can make any field a table, which counts as empty.
local function text(value) return type(value) == "string" and value or type(value) == "number" and tostring(value) or "" end
common.text = text

-- Removes leading and trailing spaces. The usual single pattern takes quadratic time, which a visitor could exploit.
function common.trim(s) return s:match("%S.*%S") or s:match("%S") or "" end

-- Returns a field's value for use in a response, or "" if the value is too long, so that a visitor cannot cause an oversized response.
function common.bounded(value) return #text(value) <= max_echo and text(value) or "" end

-- Over plain HTTP, a page with the referrer policy no-referrer submits forms with "Origin: null". The station cannot distinguish such
-- requests from forged ones and ignores their cookies, so logging in or out would silently do nothing.
function common.check_origin(call)
  local headers = call.headers or {}
  if headers.origin == "null" and not headers["sec-fetch-site"] then
    fail(403, "origin_hidden", common.say "origin_hidden")
  end
end

-- Under a mount, only the site's accounts count, even if the instance has some from a restore. The path /objects/SCRIPT:NAME is no mount.
function common.is_mounted(call) return call.instance and text(call.mount) ~= "" and not call.mount:gsub("%%3[Aa]", ":"):find(":") end

-- Returns the /48 prefix of an IPv6 address, because one client can have many addresses. Returns IPv4 addresses unchanged.
function common.network(ip)
  local _, colons = ip:gsub(":", "")
  return ip:gsub("::", (":0"):rep(8 - colons) .. ":"):match("^%x*:%x*:%x*") or ip
end

-- Returns the key under which rate limits count a caller.
function common.client(call) return call.ip and common.network(call.ip) or "" end

-- Returns object.host as a list.
function common.hosts()
  local host = object and object.host
  return type(host) == "table" and host or { host }
end

-- Returns a path to redirect to, which is always local: //example.com and /\example.com lead to other sites.
function common.local_path(path)
  path = common.bounded(path)
  return path:find("^/[!-~]*$") and not path:find("^/[/\\]") and path or "/"
end

return common
