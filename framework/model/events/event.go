package events

import (
	"sync"

	"github.com/dbbasic/station/sdk/id"
)

// Event is a live update that a script publishes to its object's listeners.
type Event struct {
	Topic string
	Data  []byte // JSON without line breaks
	Kind  Kind
}

// Kind says what an Event does. Except for Close, it is also the event's name in the stream.
type Kind string

// The kinds of events.
const (
	Update Kind = ""      // from events.publish
	Reply  Kind = "reply" // ends a listener's message; Data is empty if the function returned nothing
	Close  Kind = "close" // ends the topic's listeners
)

// Limits on events.
const (
	MaxData   = 64 << 10 // bytes in Event.Data
	MaxTopic  = 256      // bytes in a topic
	MaxTopics = 16       // topics in one subscription

	MaxListenerData = 2 << 10 // bytes in Options.Data
)

// Published is an event together with the object that published it.
type Published struct {
	Object id.Object
	Event
}

// Limits on the events that a Recording keeps.
const (
	maxRecorded      = 1000
	maxRecordedBytes = 4 << 20
)

// Recording collects the events of a dry run. The zero value is empty. Read the fields only after the last call to Add.
type Recording struct {
	Events  []Published
	Omitted int // number of events that exceeded the limits

	mu    sync.Mutex
	bytes int
}

// Add records the updates of one call. It is safe for concurrent use.
func (r *Recording) Add(object id.Object, events []Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range events {
		if e.Kind != Update {
			continue
		}
		r.bytes += len(e.Topic) + len(e.Data)
		if len(r.Events) == maxRecorded || r.bytes > maxRecordedBytes {
			r.Omitted++
			continue
		}
		r.Events = append(r.Events, Published{object, e})
	}
}
