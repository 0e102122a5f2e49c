-- scripts/news.lua
object.access = { GET = "public" } -- only the operator can add and remove feeds
object.schedules = { { every = 1800, run = "refresh_all" } }

local zone = "Europe/Berlin"

local feed = require "feed"
local validate = require "station.validate"
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

local SOURCE = { url = { max = 195, pattern = "https?://%S+", message = "Enter an https:// or http:// URL of at most 195 characters." } }

local function url_from_key(key)
  return key:match("^feed:(.*)")
end

-- Sorts entries in place, newest first, and drops all but the first 50.
local function keep_newest(entries)
  table.sort(entries, function(a, b) return a.time > b.time end)
  while #entries > 50 do
    table.remove(entries)
  end
end

-- Adds the fetched entries that are not in the list yet.
local function merge(entries, fetched)
  local seen = {}
  for _, entry in ipairs(entries) do
    seen[entry.link] = true
  end
  for _, entry in ipairs(fetched) do
    if not seen[entry.link] then
      table.insert(entries, entry)
      seen[entry.link] = true
    end
  end
  keep_newest(entries)
end

-- Starts a separate job for each feed, so that each request has its own time limit.
function refresh_all()
  for _, key in ipairs(state.keys("feed:")) do
    schedule.after(0, "refresh_feed", { key = key }, { name = key })
  end
end

function refresh_feed(request)
  local source = state.get(request.key)
  if not source then
    return -- the feed was removed after this job was scheduled
  end

  local response, err = http.fetch{
    url = url_from_key(request.key),
    headers = { ["If-None-Match"] = source.etag, ["If-Modified-Since"] = source.modified },
  }
  if response and response.status == 200 then
    merge(source.entries, feed.entries(response.text or response.body))
    source.etag = response.headers.etag
    source.modified = response.headers["last-modified"]
  elseif response and response.status ~= 304 then -- 304 means that the feed has not changed
    err = "The server responded with status " .. response.status .. "."
  end
  if not err and #source.entries == 0 then
    err = "No entries were found. Check that this URL points to a feed."
  end
  source.error = err
  state.set(request.key, source)
end

function GET(_, call)
  local sources = state.list{ prefix = "feed:" }
  local entries = {}
  for _, row in ipairs(sources) do
    row.url = url_from_key(row.key)
    for _, entry in ipairs(row.value.entries) do
      table.insert(entries, entry)
    end
  end

  keep_newest(entries)
  for _, entry in ipairs(entries) do
    entry.site = entry.link:match("//([^/]+)")
    entry.date = time.format(entry.time, "%-d %b %Y, %H:%M", zone)
  end
  local values = { entries = entries, sources = sources, operator = call.roles[1] }
  return html.render(page, values), 200, "text/html"
end

function POST(request)
  if request.remove then
    state.delete("feed:" .. tostring(request.remove))
  else
    local source, _, problem = validate(request, SOURCE)
    if not source then fail(422, "bad_address", problem) end
    state.set("feed:" .. source.url, { entries = json.array() })
    refresh_all()
  end
  return nil, 303, { Location = "/" }
end

function test_shows_each_entry_once(_, call)
  local item = "<item><title><![CDATA[<b>Tea</b> & caf&eacute;]]></title>"
    .. "<link>https://example.com/1?a=1&amp;b=2</link></item>"
  local last_status
  test.answer(function(request)
    if request.headers["If-None-Match"] == "v1" then
      last_status = 304
      return { status = 304 }
    end
    last_status = 200
    return { body = item .. item, headers = { ETag = "v1" } }
  end)

  POST{ url = "https://example.com/feed" }
  test.advance(3600)
  assert(last_status == 304)

  local body = GET({}, call)
  local link = '<a href="https://example.com/1?a=1&amp;b=2">Tea &amp; caf&eacute;</a>'
  local pattern = link:gsub("%p", "%%%0") -- match punctuation literally
  local _, count = body:gsub(pattern, "")
  assert(count == 1)
end

function test_reads_a_title_with_many_spaces()
  local title = " Tea" .. (" "):rep(200000) .. "time "
  local entries = feed.entries("<item><title>" .. title .. "</title><link>https://example.com/1</link></item>")
  assert(entries[1].title:find("^Tea"))
end

function test_sanitizes_malicious_feed(_, call)
  local xml = [[
    <entry>
      <title type="html">&lt;script&gt;alert(1)&lt;/script&gt;</title>
      <link href='https://example.com/"'/>
    </entry>
    <entry><title>Evil</title><link href="javascript:alert(1)"/></entry>]]
  test.answer(function() return { body = xml } end)

  POST{ url = "https://example.com/feed" }
  test.advance(0)

  local body = GET({}, call)
  assert(body:find('<a href="https://example.com/&#34;">alert(1)</a>', 1, true))
  assert(not body:find("Evil"))
end
