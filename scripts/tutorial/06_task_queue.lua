-- A task queue: POST adds a task, GET lists tasks by priority, PUT changes a task's
-- status and DELETE removes a task.
--
--   curl -d '{"title": "Water the plants", "priority": "HIGH"}' …/objects/tutorial_06_task_queue
--   curl '…/objects/tutorial_06_task_queue?status=PENDING'
--   curl -X PUT -d '{"task_id": 1, "status": "COMPLETED"}' …/objects/tutorial_06_task_queue

object = {
  name = "task queue",
  description = "Stores tasks with a priority and a status",
  version = "1.0.0",
  author = "dbbasic",
}

-- GET returns all matching tasks, and a response is limited to 1 MiB, which is enough
-- for this many tasks. A larger queue would need pagination, as in the user registry.
local capacity = 500
local title_bytes, description_bytes = 200, 500

local ranks = { HIGH = 1, NORMAL = 2, LOW = 3 }

-- For each status, the field that records when the task entered that status.
local stamps = { PENDING = "updated_at", IN_PROGRESS = "started_at", COMPLETED = "completed_at", CANCELLED = "cancelled_at" }

local function error_response(message) return { status = "error", message = message } end

-- Keys are sorted as strings, so "10" comes before "9". Leading zeros keep them in
-- numeric order.
local function key_of(id) return ("task:%012d"):format(id) end

local function is_text(value, bytes)
  return type(value) == "string" and #value <= bytes and not value:gsub("[\t\n\r]", ""):find("%c")
end

-- one_of reports whether value is a string that is a key in the `names` table.
local function one_of(value, names) return type(value) == "string" and names[value] ~= nil end

-- find returns the task with the given ID (a number or a numeric string), or nil and
-- an error response.
local function find(id)
  local n = (type(id) == "number" or type(id) == "string") and tonumber(id)
  if not n or n < 1 or n > 2 ^ 53 or n ~= math.floor(n) then
    return nil, error_response("task_id must be a positive integer, such as 1")
  end
  local task = state.get(key_of(n))
  if not task then return nil, error_response(("task %d not found"):format(n)) end
  return task
end

function POST(request)
  local title, priority, description = request.title, request.priority, request.description
  if priority == nil then priority = "NORMAL" end
  if description == nil then description = "" end
  if not is_text(title, title_bytes) or not title:find("%S") then
    return error_response("title must be a string of at most " .. title_bytes .. " bytes")
  end
  if not one_of(priority, ranks) then return error_response("priority must be HIGH, NORMAL or LOW") end
  if not is_text(description, description_bytes) then
    return error_response("description must be a string of at most " .. description_bytes .. " bytes")
  end
  if state.count{ prefix = "task:" } >= capacity then
    return error_response("the queue is full (" .. capacity .. " tasks); delete some first")
  end

  -- `last_id` only increases, so an ID is never reused, even after its task is deleted.
  local id = state.incr("last_id")
  local task = {
    task_id = id, title = title, description = description, priority = priority,
    status = "PENDING", created_at = time.iso(),
  }
  state.set(key_of(id), task)
  log.info("Task added", { task_id = id, priority = priority })
  return { status = "ok", message = "Task added", task = task }
end

-- With task_id, GET returns that task. Otherwise it returns all tasks that match the
-- status and priority filters, highest priority first and then oldest first.
function GET(request)
  if request.task_id ~= nil then
    local task, err = find(request.task_id)
    return err or { status = "ok", task = task }
  end
  local status, priority = request.status, request.priority
  if status ~= nil and not one_of(status, stamps) then
    return error_response("status must be PENDING, IN_PROGRESS, COMPLETED or CANCELLED")
  end
  if priority ~= nil and not one_of(priority, ranks) then return error_response("priority must be HIGH, NORMAL or LOW") end

  -- state.find returns the rows that satisfy every condition in `where`.
  local where = {}
  if status then table.insert(where, { "status", "=", status }) end
  if priority then table.insert(where, { "priority", "=", priority }) end
  local rows = state.find{ prefix = "task:", where = where, limit = capacity }

  -- json.array marks the table as a list. Otherwise an empty list would be encoded as {}.
  local tasks = json.array()
  for i, row in ipairs(rows) do tasks[i] = row.value end
  table.sort(tasks, function(a, b)
    if a.priority ~= b.priority then return ranks[a.priority] < ranks[b.priority] end
    return a.task_id < b.task_id
  end)
  return { status = "ok", tasks = tasks, count = #tasks }
end

function PUT(request)
  local task, err = find(request.task_id)
  if err then return err end
  local status = request.status
  if not one_of(status, stamps) then
    return error_response("status must be PENDING, IN_PROGRESS, COMPLETED or CANCELLED")
  end

  -- Clear timestamps that no longer apply, as when a task goes from COMPLETED back to IN_PROGRESS.
  if status ~= "COMPLETED" then task.completed_at = nil end
  if status ~= "CANCELLED" then task.cancelled_at = nil end
  if status == "PENDING" then task.started_at = nil end
  task.status = status
  task.updated_at = time.iso()
  task[stamps[status]] = task.updated_at
  state.set(key_of(task.task_id), task)
  log.info("Task updated", { task_id = task.task_id, status = status })
  return { status = "ok", message = "Task " .. task.task_id .. " is " .. status, task = task }
end

function DELETE(request)
  local task, err = find(request.task_id)
  if err then return err end
  state.delete(key_of(task.task_id))
  log.info("Task deleted", { task_id = task.task_id })
  return { status = "ok", message = "Task deleted", task_id = task.task_id }
end

local function assert_error(response, message)
  assert(response.status == "error" and response.message:find(message, 1, true), response.message)
end

-- titles returns the titles of the matching tasks as one string, for easy comparison.
local function titles(request)
  local all = {}
  for i, task in ipairs(GET(request).tasks) do all[i] = task.title end
  return table.concat(all, " ")
end

function test_adds()
  local response = POST({ title = "Water the plants" })
  assert(response.task.task_id == 1 and response.task.priority == "NORMAL" and response.task.status == "PENDING")
  assert(POST({ title = "Sweep", priority = "LOW", description = "The hall" }).task.task_id == 2)
  assert(GET({ task_id = 2 }).task.description == "The hall")
  assert(GET({ task_id = "2" }).task.title == "Sweep", "query parameters are strings")
end

function test_lists_by_priority()
  assert(json.encode(GET({}).tasks) == "[]")
  for i, priority in ipairs{ "LOW", "HIGH", "NORMAL", "HIGH" } do
    POST({ title = priority .. i, priority = priority })
  end
  assert(titles({}) == "HIGH2 HIGH4 NORMAL3 LOW1", titles({}))
  assert(titles({ priority = "HIGH" }) == "HIGH2 HIGH4")
  PUT({ task_id = 2, status = "COMPLETED" })
  assert(titles({ status = "PENDING" }) == "HIGH4 NORMAL3 LOW1")
  assert(titles({ status = "COMPLETED", priority = "HIGH" }) == "HIGH2")
end

function test_records_timestamps()
  POST({ title = "Sweep" })
  local task = PUT({ task_id = 1, status = "IN_PROGRESS" }).task
  assert(task.started_at and not task.completed_at)
  task = PUT({ task_id = "1", status = "COMPLETED" }).task
  assert(task.started_at and task.completed_at == task.updated_at)
  task = PUT({ task_id = 1, status = "PENDING" }).task
  assert(not task.started_at and not task.completed_at and task.created_at)
end

function test_never_reuses_ids()
  POST({ title = "one" })
  assert(DELETE({ task_id = 1 }).status == "ok")
  assert_error(GET({ task_id = 1 }), "task 1 not found")
  assert(POST({ title = "two" }).task.task_id == 2)
end

function test_is_bounded()
  for _ = 1, capacity do POST({ title = "x" }) end
  assert_error(POST({ title = "x" }), "full")
  assert(GET({}).count == capacity)
  DELETE({ task_id = 7 })
  assert(POST({ title = "x" }).status == "ok")
end

function test_rejects_invalid_input()
  for _, title in ipairs{ "", " ", 7, true, {}, json.null, "a\0b", ("x"):rep(201) } do
    assert_error(POST({ title = title }), "title must be")
  end
  assert_error(POST({}), "title must be")
  for _, wrong in ipairs{ "urgent", "high", 1, {}, json.null, "" } do
    assert_error(POST({ title = "x", priority = wrong }), "priority must be")
    assert_error(GET({ priority = wrong }), "priority must be")
    assert_error(GET({ status = wrong }), "status must be")
  end
  assert_error(POST({ title = "x", description = {} }), "description must be")
  assert(#state.keys() == 0, "nothing should be stored")

  POST({ title = "x" })
  for _, id in ipairs{ 0, -1, 1.5, 1e300, "one", "", {}, true, json.null } do
    assert_error(GET({ task_id = id }), "task_id must be")
    assert_error(PUT({ task_id = id, status = "COMPLETED" }), "task_id must be")
    assert_error(DELETE({ task_id = id }), "task_id must be")
  end
  assert_error(PUT({ status = "COMPLETED" }), "task_id must be")
  assert_error(PUT({ task_id = 2, status = "COMPLETED" }), "not found")
  assert_error(PUT({ task_id = 1 }), "status must be")
  assert_error(PUT({ task_id = 1, status = "DONE" }), "status must be")
end
