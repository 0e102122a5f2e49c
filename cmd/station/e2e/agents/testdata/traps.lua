-- These tests check the statements in AGENTS.md. The Go test defines default_rows and max_rows.
object.access = { GET = "public", ["GET /stats"] = "operator" }
object.before = function(request, call) return request.show and call.route end

route("GET /text", function() return "<p>" end)
route("GET /stats", function() return "secret" end)
route("POST /returns", function() return state.incr("returned"), 400 end)
route("POST /fails", function() pcall(fail, 400, "no", "No. " .. state.incr("failed")) end)

function test_page_sizes()
  for i = 1, max_rows + 1 do state.set("row:" .. i, i) end
  for _, list in ipairs{ state.find, state.list } do
    assert(#list{} == default_rows and #list{ limit = max_rows } == max_rows)
    assert(not pcall(list, { limit = max_rows + 1 }))
  end
end

function test_access()
  assert(test.request("GET /text?show=1").body == "GET /text")
  assert(test.request("GET /text", { visitor = true }).status == 200)
  assert(test.request("GET /stats", { visitor = true }).status == 404)
  assert(test.request("GET /stats").status == 200)
end

function test_language()
  assert(io.open == nil and load == nil)
  assert(not pcall(function() counter = 1 end))
end

function test_values()
  state.set("row", { n = 17 })
  state.get("row").n = 18
  assert(state.count{ where = { "n", "=", 17 } } == 1 and state.count{ where = { "n", "=", "17" } } == 0)
  assert(json.encode({}) == "{}" and json.encode(json.array()) == "[]")
  assert(test.request("GET /text").headers["Content-Type"]:find("text/plain", 1, true))
end

function test_commits()
  assert(test.request("POST /returns").status == 400 and state.get("returned") == 1)
  assert(test.request("POST /fails").status == 400 and state.get("failed") == nil)
end

function test_mail()
  local sent
  test.answer(function(email) sent = email end)
  assert(mail.send{ to = "ann@example.com", subject = "Hi", text = "Hello", attachments = { { filename = "a.txt", content = "a" } } })
  assert(not sent)
  test.advance(0)
  assert(sent.subject == "Hi")
end
