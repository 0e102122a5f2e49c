-- scripts/monitor.lua
-- This script does not set object.access, so only the operator can use it.
object.schedules = { { every = 60, run = "check_all" } }

local owner = "you@example.com" -- receives the alerts
local zone = "Europe/Berlin"

local validate = require "station.validate"
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

local SITE = { url = { max = 195, pattern = "https?://%S+", message = "Enter an https:// or http:// URL of at most 195 characters." } }

local function url_from_key(key)
  return key:match("^site:(.*)")
end

-- Starts a separate job for each site, so that each check has its own time limit.
function check_all()
  for _, key in ipairs(state.keys("site:")) do
    schedule.after(0, "check_site", { key = key }, { name = key })
  end
end

function check_site(request)
  local site = state.get(request.key)
  if not site then
    return -- the site was removed after this job was scheduled
  end

  local url = url_from_key(request.key)
  local response, err = http.fetch{ url = url, timeout = 5 }
  if response and response.status >= 400 then
    err = "The server responded with status " .. response.status .. "."
  end
  site.error = err

  local previous_status = site.status
  if err then
    site.failures = site.failures + 1
    if site.failures >= 3 then
      site.status = "down"
    end
  else
    site.failures = 0
    site.status = "up"
  end

  if site.status ~= previous_status then
    site.since = time.now()
    mail.send{ to = owner, subject = url .. " is " .. site.status, text = err }
  end
  state.set(request.key, site)
end

local function render(err)
  local sites = state.list{ prefix = "site:", limit = 1000 }
  for _, row in ipairs(sites) do
    row.url = url_from_key(row.key)
    row.since = row.value.since and time.format(row.value.since, "%-d %b %Y, %H:%M", zone)
  end
  return html.render(page, { sites = sites, error = err }), err and 422 or 200, "text/html"
end

function GET()
  return render()
end

function POST(request)
  if request.remove then
    state.delete("site:" .. tostring(request.remove))
  else
    local site, _, problem = validate(request, SITE)
    if not site then return render(problem) end
    state.set("site:" .. site.url, { failures = 0 })
    check_all()
  end
  return nil, 303, { Location = "/" }
end

function test_sends_one_email_per_status_change()
  local status
  local subjects = {}
  test.answer(function(outgoing)
    if outgoing.url then -- an HTTP request rather than an email
      return { status = status }
    end
    table.insert(subjects, outgoing.subject)
  end)

  POST{ url = "https://example.com" }
  for _, next_status in ipairs{ 200, 503, 200 } do
    status = next_status
    test.advance(600)
  end

  assert(#subjects == 3)
  assert(subjects[1] == "https://example.com is up")
  assert(subjects[2] == "https://example.com is down")
  assert(subjects[3] == "https://example.com is up")
end
