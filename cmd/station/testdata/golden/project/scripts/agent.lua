function GET() return { failed = state.get("failed") } end

function POST(request)
  state.delete("failed")
  http.send{ url = request.name, name = "model", chunk = "received", done = "finished" }
end

function received() end
function finished(response) state.set("failed", response.error) end
