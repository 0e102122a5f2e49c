local login = require "station.login"
object.access = "public"
login.api_keys = true

function GET(_, call) return { user = (login.user(call)) } end

function PUT(request) assert(login.add(request.name, "golden password", "admin")) end
function PATCH(request) assert(login.import(request.name, "$2y$04$SyLojlqZoZL8YmuCfpO3Y.bKCmsdYX5LO4u0d1gsAHuaqS/xf9ALi")) end
function DELETE(request) login.remove(request.name) end

function POST(request, call)
  return { role = login.account(assert(login.check(call, request.name, request.password, request.otp))).role }
end

route("GET /otp/{seed}", function(request) return crypto.totp(request.seed, time.now()) end)
