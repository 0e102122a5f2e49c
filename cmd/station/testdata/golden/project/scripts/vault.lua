local key = "a key that is at least 32 bytes long"

function GET() return crypto.decrypt(key, state.get("sealed"), "golden") end
function POST(request) state.set("sealed", crypto.encrypt(key, request.name, "golden")) end
