package stationtest

import (
	"fmt"
	"strings"
)

// RowsScript stores numbered rows. PUT creates rows, POST writes to one row, and GET summarizes 1,000 rows. POST fails unless the row has
// been converted exactly once by each of the script's migrations.
const RowsScript = `local function key(i) return string.format("row:%06d", i) end
local function expected() return object and #object.migrations or 0 end

function PUT(request)
  for i = tonumber(request.from), request.from + 999 do state.set(key(i), { converted = 0, writes = 0 }) end
end

function POST(request)
  local row = state.get(key(request.row))
  assert(row.converted == expected(), "converted " .. row.converted .. " times")
  row.writes = row.writes + 1
  state.set(key(request.row), row)
  return { count = state.incr("writes") }
end

function GET(request)
  local correct, writes = 0, 0
  for i = tonumber(request.from), request.from + 999 do
    local row = state.get(key(i))
    writes = writes + row.writes
    if row.converted == 1 then correct = correct + 1 end
  end
  return { count = correct, writes = writes, all_writes = state.get("writes", 0) }
end
`

// RowsMigration returns RowsScript with a migration that converts the given number of rows per batch. The Lua statements in hook
// run at the end of each batch, and can use the variables cursor, rows and after.
func RowsMigration(batch int, hook ...string) string {
	return RowsScript + fmt.Sprintf(`
object.migrations = { "convert" }
function convert(cursor)
  cursor = cursor or { batch = 0 }
  local rows = state.list{ prefix = "row:", after = cursor.after, limit = %d }
  local after = cursor.after
  for _, row in ipairs(rows) do
    row.value.converted = row.value.converted + 1
    state.set(row.key, row.value)
    after = row.key
  end
  %s
  return #rows > 0 and { batch = cursor.batch + 1, after = after }
end
`, batch, strings.Join(hook, "\n"))
}
