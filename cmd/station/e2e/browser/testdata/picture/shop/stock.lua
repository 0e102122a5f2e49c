object.description = "Tracks the remaining stock"

function GET() return state.all() end

function POST(request)
  local left = state.get(request.item, 100) - request.count
  state.set(request.item, left)
  return { left = left }
end
