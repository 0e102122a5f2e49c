// Package messages defines how messages between objects are stored: in the sender's outbox until they are delivered, and as receipts in
// the receiver, which make a repeated delivery harmless. The package does no I/O. See DESIGN.md.
package messages

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// ReceiptTTL is how long a receiver keeps a receipt after the last message that it applied from the receipt's stream.
	ReceiptTTL = 7 * 24 * time.Hour
	// MaxAge is the age up to which a message is delivered automatically. It is a day less than ReceiptTTL, because clocks differ.
	MaxAge = ReceiptTTL - 24*time.Hour
	// JobPrefix starts the name of every delivery job. Scripts cannot use it for their own jobs.
	JobPrefix = "messages to "
)

// Queue identifies the messages that an object has sent to one receiver. It is the receiver's ID, or Self.
type Queue string

// Self is the queue of the messages that an object sends to itself. They follow an object that is imported under another ID.
const Self Queue = "."

// QueueOf returns the sender's queue for a receiver.
func QueueOf(sender, receiver id.Object) Queue {
	if receiver == sender {
		return Self
	}
	return Queue(receiver)
}

// Receiver returns the object that receives the queue's messages.
func (q Queue) Receiver(sender id.Object) id.Object {
	if q == Self {
		return sender
	}
	return id.Object(q)
}

// JobName returns the name of the job that delivers the queue.
func (q Queue) JobName() string {
	if q == Self {
		return JobPrefix + "this object"
	}
	return JobPrefix + string(q)
}

// Prefix returns the key prefix of the queue's messages.
func (q Queue) Prefix() string { return keyspace.Outbox + string(q) + " " }

// LengthKey returns the key that holds the number of messages in the queue. The key does not exist if the queue is empty.
func (q Queue) LengthKey() string { return keyspace.QueueLength + string(q) }

// Message is a request to call a global function of another object.
type Message struct {
	Queue     Queue           `json:"queue"`
	Stream    string          `json:"stream"` // the sender's ID and a random number; see DESIGN.md
	Number    uint64          `json:"number"` // increases within the queue and within the stream, possibly with gaps
	Sent      time.Time       `json:"sent"`
	RequestID string          `json:"request_id"` // the ID of the request that sent the message
	Run       string          `json:"run"`        // name of the global function to call
	Value     json.RawMessage `json:"value,omitempty"`
}

// Key returns the message's key in the sender's state. The keys of a queue sort in the order in which the messages were sent.
func (m *Message) Key() string {
	return fmt.Sprintf("%s%016x %s", m.Queue.Prefix(), m.Number, m.Stream)
}

// SplitKey returns the queue and the number in an outbox key. The number is 0 if the key is damaged.
func SplitKey(key string) (q Queue, number uint64) {
	queue, rest, _ := strings.Cut(strings.TrimPrefix(key, keyspace.Outbox), " ")
	digits, _, _ := strings.Cut(rest, " ")
	number, err := strconv.ParseUint(digits, 16, 63)
	if err != nil {
		number = 0
	}
	return Queue(queue), number
}

// ReceiptKey returns the key in the receiver's state that holds the number of the last message applied from m's stream and queue.
func (m *Message) ReceiptKey() string { return keyspace.Receipt + m.Stream + " " + string(m.Queue) }

// Parse decodes a stored message. ok is false if the key is not an outbox key, or if the row is damaged.
func Parse(key string, value []byte) (m Message, ok bool) {
	if !keyspace.IsOutbox(key) || json.Unmarshal(value, &m) != nil {
		return m, false
	}
	return m, m.Number > 0 && m.Key() == key
}

// FormatNumber returns the stored form of a receipt or a queue length.
func FormatNumber(n uint64) []byte { return strconv.AppendUint(nil, n, 10) }

// ParseNumber reverses FormatNumber. It returns 0 if the value is missing or damaged.
func ParseNumber(value []byte) uint64 {
	n, err := strconv.ParseUint(string(value), 10, 64)
	if err != nil {
		return 0
	}
	return n
}
