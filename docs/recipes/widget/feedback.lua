-- scripts/feedback.lua
object.access = { POST = "public", ["GET /widget.js"] = "public" } -- only the operator can open the report
object.cors = "https://example.com" -- the website that embeds the widget

local validate = require "station.validate"
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")
route("GET /widget.js", embed "widget.js")

function GET()
  local pages = state.list{ prefix = "/", limit = 1000 }
  return html.render(page, { pages = pages }), 200, "text/html"
end

function POST(request)
  local vote, _, problem = validate(request, { page = { pattern = "/[%w%p]*" }, helpful = { type = "boolean" } })
  if not vote then fail(422, "bad_vote", problem) end

  local votes = state.get(vote.page)
  if not votes then
    if state.count{ prefix = "/" } >= 1000 then
      fail(409, "too_many_pages", "This widget has reached its limit of 1,000 pages.")
    end
    votes = { yes = 0, no = 0 }
  end

  local choice = vote.helpful and "yes" or "no"
  votes[choice] = votes[choice] + 1
  state.set(vote.page, votes)
  return votes
end

function test_counts_votes()
  POST{ page = "/docs", helpful = "Yes" }
  local votes = POST{ page = "/docs", helpful = "No" }
  assert(votes.yes == 1 and votes.no == 1)
end
