local login = require "station.login"

function PUT(request) assert(login.add(request.name, "golden password", "admin")) end

function POST(request, call)
  return { role = login.account(assert(login.check(call, request.name, request.password))).role }
end
