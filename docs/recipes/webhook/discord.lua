-- scripts/discord.lua
object.access = { POST = "public" }

local public_key = assert(env.get("DISCORD_PUBLIC_KEY"))

function POST(_, call)
  local message = (call.headers["X-Signature-Timestamp"] or "") .. call.body
  if not crypto.verify_ed25519(public_key, message, call.headers["X-Signature-Ed25519"] or "") then
    fail(401, "bad_signature", "The Discord signature is missing or invalid.")
  end

  -- Type 1 is a ping, which Discord sends to check that the endpoint verifies signatures.
  if call.json.type == 1 then
    return { type = 1 }
  end
  return { type = 4, data = { content = "Hello!" } }
end
