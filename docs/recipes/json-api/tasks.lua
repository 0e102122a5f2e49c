-- scripts/tasks.lua
local validate = require "station.validate"

local TASK = { text = { max = 5000 }, done = { type = "boolean", default = false } }

local function find_task(id)
  local task = state.get("task:" .. tostring(id))
  if not task then
    fail(404, "no_such_task", "No task was found with that ID.")
  end
  return task
end

function GET(request)
  if request.id then
    return find_task(request.id)
  end
  local after = request.after and tostring(request.after)
  local rows, cursor = state.list{ prefix = "task:", after = after, limit = 20 }
  local tasks = json.array()
  for i, row in ipairs(rows) do
    tasks[i] = row.value
  end
  return { tasks = tasks, after = cursor }
end

function POST(request, call)
  local task, _, problem = validate(request, TASK)
  if not task then fail(422, "bad_task", problem) end
  task.id = string.format("%08d", state.incr("total"))
  state.set("task:" .. task.id, task)
  return task, 201, { Location = call.path .. "?id=" .. task.id }
end

function PATCH(request)
  local task = find_task(request.id)
  local changes, _, problem = validate(request, TASK, { partial = true })
  if not changes then fail(422, "bad_task", problem) end
  for field, value in pairs(changes) do task[field] = value end
  state.set("task:" .. task.id, task)
  return task
end

function DELETE(request)
  local task = find_task(request.id)
  state.delete("task:" .. task.id)
end

function test_marks_task_as_done()
  local created = test.request("POST /", { json = { text = "Buy milk" } })
  assert(created.status == 201)
  assert(test.request("PATCH " .. created.headers.location, { json = { done = true } }).json.done)
  assert(test.request("GET /").json.tasks[1].done)
end
