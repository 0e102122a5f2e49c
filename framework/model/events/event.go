package events

import "github.com/dbbasic/station/sdk/id"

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
