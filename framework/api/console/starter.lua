-- The object OBJECT is live as soon as you save this text. Change what you like.

object = {
  description = "Keeps a list of notes",
  -- access = "public", -- then visitors may call it, too
}

-- This function answers GET requests. What it returns becomes JSON.
function GET(request, call)
  return { notes = state.get("notes", json.array()) }
end

-- `request` has what the client sent. `state` is the object's own memory: it is on
-- disk before the answer leaves. A call that fails changes nothing.
function POST(request, call)
  if type(request.text) ~= "string" or request.text == "" then
    fail(422, "text_required", "Send a text.")
  end
  local notes = state.get("notes", {})
  table.insert(notes, request.text)
  state.set("notes", notes)
  log.info("note added", { count = #notes })
  return { count = #notes }, 201
end

-- Functions named test_ are tests, each with a state of its own.
function test_keeps_notes(request, call)
  assert(#GET({}, call).notes == 0)
  assert(POST({ text = "Buy milk" }, call).count == 1)
  assert(GET({}, call).notes[1] == "Buy milk")
end

function test_wants_a_text(request, call)
  local ok, why = pcall(POST, {}, call)
  assert(not ok and why.code == "text_required")
end
