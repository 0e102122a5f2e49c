-- Only an object that has a job is paused when it is imported.
function PUT() schedule.at("2099-01-01T00:00:00Z", "close") end
function close() end

function POST(request) objects.send("ledger", "book", request.name) end
