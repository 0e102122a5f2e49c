-- scripts/chat.lua
object.access = "public"
object.mounts = { ["/rooms"] = "room" } -- /rooms/lobby/events is the route /events of room:lobby

route("GET /{$}", embed "page.html")
route("GET /site.css", embed "lib/site.css")

function test_keeps_rooms_apart()
  local ada = test.connect("/rooms/lobby/events?name=Ada", { visitor = true })
  local bob = test.connect("/rooms/garden/events?name=Bob", { visitor = true })
  ada:send{ text = "Hello!" }
  assert(#ada:events() == 1 and #bob:events() == 0)
end
