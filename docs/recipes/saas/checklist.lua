-- scripts/checklist.lua
object.instances = { max = 50 } -- for each team
object.access = "public" -- the team's object.before admits only members, and sets call.account

local validate = require "station.validate"
local layout, page = embed "lib/team.html", embed "page.html"
local max_tasks = 50

-- An operator who calls a checklist by its ID bypasses the team, and has no account.
local function account_of(call) return call.account or { name = "operator" } end

function GET(_, call)
  local name = call.instance:match("[^.]+$")
  local title = name:gsub("-", " "):gsub("^%l", string.upper)
  local main = html.render(page, { name = name, title = title })
  local account = account_of(call)
  local values = { title = title, main = main, user = account.name, is_admin = account.role == "admin" }
  return html.render(layout, values), 200, "text/html"
end

route("GET /live", function()
  return events.subscribe("tasks", state.get("tasks", json.array()), { message = "change" })
end)

-- Receives { add = TEXT }, { id = ID, done = BOOLEAN } or { clear = true }, and sends the new list to every open page.
function change(message, call)
  local tasks = json.array()
  for _, task in ipairs(state.get("tasks", {})) do
    if task.id == message.id then task.done_by = message.done and account_of(call).name or nil end
    if not (message.clear and task.done_by) then table.insert(tasks, task) end
  end
  if message.add then
    local input, _, problem = validate(message, { add = { label = "The task" } })
    if not input then fail(422, "bad_task", problem) end
    if #tasks >= max_tasks then fail(409, "list_full", "This checklist is full. Please clear the finished tasks.") end
    table.insert(tasks, { id = state.incr("last_id"), text = input.add })
  end
  state.set("tasks", tasks)
  events.publish("tasks", tasks)
  if #tasks == 0 then objects.delete(call.object) end -- makes room for another checklist
end
