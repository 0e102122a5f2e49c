package model

import (
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/id"
)

// MessageMethod is the Method of a call that applies a message.
const MessageMethod = "MESSAGE"

// Message describes the message that a call applies.
type Message struct {
	Sender     id.Object
	Run        string // name of the global function to call
	Key        string // in the sender's outbox
	ReceiptKey string
	Number     uint64

	// Submitted, if not nil, is called once the call has succeeded and its commit is on the way to storage.
	Submitted func() `json:"-"`
	// After, if not nil, is a message whose commit storage may still reject. The call fails unless the receiver has its receipt.
	After *Message `json:"-"`
}

// MessageCall returns the call that applies a message at its receiver. The call has the ID of the request that sent the message.
func MessageCall(sender id.Object, m *messages.Message) Call {
	return Call{
		Object:    m.Queue.Receiver(sender),
		Method:    MessageMethod,
		RequestID: m.RequestID,
		Body:      m.Value,
		Message:   &Message{Sender: sender, Run: m.Run, Key: m.Key(), ReceiptKey: m.ReceiptKey(), Number: m.Number},
	}
}
