package events

import (
	"testing"

	"github.com/dbbasic/station/framework/api/docsite/docstest"
)

// TestGeneratedDocs checks the documented limits on live updates.
func TestGeneratedDocs(t *testing.T) {
	const refused, closed = "`listener_limit` (429)", "The stream is closed"
	l := DefaultLimits()
	docstest.Limits(t, "events", []docstest.Limit{
		{"Data of an event or a reply, as JSON", docstest.Size(MaxData), "`event_limit` (500)"},
		{"Length of a topic", docstest.Count(MaxTopic) + " bytes", "`script_failed` (500)"},
		{"Topics per subscription", docstest.Count(MaxTopics), "`script_failed` (500)"},
		{"Data of a listener, as JSON", docstest.Size(MaxListenerData), "`script_failed` (500)"},
		{"Listeners on a station", docstest.Count(l.Total) + " (`limits.listeners`)", refused},
		{"Listeners from one visitor address", docstest.Count(l.PerClient) + " (`limits.listeners_per_client`)", refused},
		{"Events waiting for one listener", docstest.Size(MaxBehind), closed},
		{"Events of one object that are waiting for the disk", docstest.Size(maxPending), "The object's streams are closed"},
		{"Duration of a stream", docstest.Duration(MinLifetime) + " to " + docstest.Duration(2*MinLifetime), closed},
	})
}
