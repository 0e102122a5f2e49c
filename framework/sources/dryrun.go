package sources

import (
	"github.com/dbbasic/station/framework/model"
)

// Trial is a call that is made on copies of the objects: it changes nothing.
type Trial struct {
	Call    model.Call   // of a repetition, and of a job, the Object and the RequestID
	Job     string       // the name of a job of the object, which runs as if it were due; empty for Call
	Repeats string       // the request id of one of the object's last calls, which is made again; empty for Call
	Draft   *Publication // runs in place of the object's source: its Text and Files count; nil for that of the object
	Replies []Reply      // that http.fetch gets instead of sending: the first one for the first request
}

// Reply is an answer to a request that a trial does not send.
type Reply struct {
	Status int
	Header []model.Field
	Body   []byte
	Error  string // why there is no answer; the other fields do not count then
}
