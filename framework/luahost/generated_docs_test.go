package luahost

import (
	"testing"

	"github.com/dbbasic/station/framework/api/docsite/docstest"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/luahost/imaging"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/stationlib"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
)

// TestGeneratedDocs checks that the documented script limits match the code.
func TestGeneratedDocs(t *testing.T) {
	l := DefaultLimits()
	docstest.Limits(t, "execution", []docstest.Limit{
		{"Steps per call", docstest.Count(l.Steps) + ", or more if `limits.call_time` is raised", "`step_limit` (500)"},
		{"Memory per script", docstest.Size(l.Memory) + " (`limits.script_memory`)", "`memory_limit` (500)"},
		{"Items in a list", docstest.Count(engine.MaxItems), "`memory_limit` (500)"},
		{"Nested function calls", docstest.Count(engine.MaxCallDepth), "`recursion_limit` (500)"},
		{"Values on the stack", docstest.Count(engine.MaxStackValues), "`recursion_limit` (500)"},
		{"Unfinished coroutines", docstest.Count(l.Coroutines), "`coroutine_limit` (500)"},
		{
			"Memory of all scripts on a station, beyond the first " + docstest.Size(model.SmallVM) + " of each",
			docstest.Size(DefaultBudget) + ", or twice `limits.script_memory` if that is more", "`station_memory` (429)",
		},
		{
			"Calls on a station that are waiting for a password hash",
			docstest.Count(stationlib.MaxHashes), "`busy` (429) for the object and client with the most waiting calls",
		},
		{"Total time that a call waits to hash passwords and process images", docstest.Duration(stationlib.MaxQueueWait), "`busy` (429)"},
	})
	docstest.Limits(t, "values", []docstest.Limit{
		{"Response body", docstest.Size(l.Response) + " (`limits.response_size`)", "`response_limit` (500)"},
		{"Response headers", docstest.Size(l.Header), "`response_limit` (500)"},
		{"Request passed to `objects.call`, as JSON", docstest.Size(l.Request), "`request_limit` (500)"},
		{"State key", docstest.Size(l.Key), "`key_limit` (500)"},
		{"State value, as JSON", docstest.Size(l.Value), "`value_limit` (500)"},
		{"File read with `files.get`", docstest.Size(l.Memory) + " (`limits.script_memory`)", "`file_read_limit` (500)"},
		{"Log message", docstest.Size(l.Message), "`log_message_limit` (500)"},
		{"Log entry, including its message and fields", docstest.Size(l.Entry), "`log_entry_limit` (500)"},
	})
	const tooLarge = "`image_too_large` (413)"
	docstest.Limits(t, "images", []docstest.Limit{
		{"Pixels in an image", docstest.Count(imaging.MaxPixels), tooLarge},
		{"Width or height of an image, in pixels", docstest.Count(imaging.MaxSide), tooLarge},
		{"Scans in a progressive JPEG file", docstest.Count(imaging.MaxScans), tooLarge},
		{"File written by `image.resize`", docstest.Size(imaging.MaxResult), tooLarge},
		{"Memory for resizing, per station", docstest.Size(imaging.MaxMemory), "Calls wait, or " + tooLarge + " if one image needs more"},
		{"Images that are resized concurrently", "Half the number of CPUs, from 1 to " + docstest.Count(imaging.MaxWorkers), "Calls wait"},
		{
			"Calls on a station that are waiting to resize an image",
			docstest.Count(imaging.MaxWaiters), "`busy` (429) for the object and client with the most waiting calls",
		},
		{"Total time that a call waits for its turn", docstest.Duration(stationlib.MaxQueueWait), "`busy` (429)"},
	})
	docstest.Limits(t, "source", []docstest.Limit{
		{"Size of a script", docstest.Size(MaxSource), "`source_too_large` (422)"},
		{"Time to load a script", docstest.Duration(LoadTime), "`time_limit` (422)"},
		{"Nesting levels in the source code", docstest.Count(compile.MaxNesting), "`source_invalid` (422)"},
		{"Total size of a script's route patterns", docstest.Size(routes.MaxPatterns), "`source_invalid` (422)"},
		{"Tests per script", docstest.Count(MaxTests), "`test_limit` (422)"},
		{"Length of a test name", docstest.Size(MaxTestName), "`test_limit` (422)"},
	})
}
