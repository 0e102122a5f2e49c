-- Only an object that has a job is paused when it is restored.
function PUT() schedule.at("2099-01-01T00:00:00Z", "close") end
function close() end

function POST(request) objects.send("ledger", "book", request.name) end

-- A body of this size is stored as base64.
function PATCH(request) http.send{ url = request.name, body = string.rep("x", 300000), timeout = 120, retries = 0, done = "sent" } end
function sent(response) state.set("failed", response.error) end
