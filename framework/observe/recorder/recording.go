package recorder

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// MaxRequest is how many bytes of a request are kept, beside its headers.
	MaxRequest = 64 << 10
	// maxAnswers is how many bytes are kept of the answers that a script got of others.
	maxAnswers = 256 << 10
	// overhead is what a piece of memory takes beside its bytes, about.
	overhead = 16
)

// recording is what it takes to repeat a call.
type recording struct {
	id      string     // see host.EndedCall.CallID
	warning string     // see host.Sent.Warning
	call    model.Call // without a body that is too large
	answers model.Memo
	size    int // bytes of the body, or of the fields of a multipart form

	repeated atomic.Pointer[replay] // the last one for real; nil if there was none
	looked   atomic.Int64           // when somebody last tried to repeat it, in seconds since 1970
}

// lookTime is how long a call outlives newer ones after somebody has repeated it: he may be mending the script.
const lookTime = time.Hour

func (k *recording) isLookedAt() bool {
	return k != nil && time.Since(time.Unix(k.looked.Load(), 0)) < lookTime
}

// replay says when a call was made again, and with which request id.
type replay struct {
	at time.Time
	as string
}

// record keeps what a repetition needs, and says how many bytes that takes.
func record(e *kernel.CallEvent) (k *recording, size int) {
	sent := *e.Call
	k = &recording{id: id.NewRequest(), warning: warning(e), size: len(sent.Body)}
	if k.size == 0 {
		for _, f := range sent.Form {
			k.size += len(f.Name) + len(f.Value)
		}
	}
	if k.size > MaxRequest {
		sent.Body, sent.Form = nil, nil
	}
	k.call, size = clone(&sent)
	size += int(unsafe.Sizeof(*k)+unsafe.Sizeof(replay{})) + id.MaxLength // those of a repetition, which may come
	size += len(k.id) + len(k.warning) + 2*overhead
	if n := e.Memo.Size(); n <= maxAnswers {
		k.answers = e.Memo.Clone()
		size += n
	}
	return k, size
}

// warning describes what the call already did, which a replay would do again. It is empty if the call had no effect.
func warning(e *kernel.CallEvent) string {
	var done []string
	switch {
	case e.Saved && e.Err == nil:
		done = append(done, "saved its changes")
	case e.Saved: // storage did not confirm the commit
		done = append(done, "may have saved its changes")
	}
	if e.External {
		done = append(done, "may have changed another object or sent a request with side effects")
	}
	if done == nil {
		return ""
	}
	return "Before it failed, this call " + strings.Join(done, " and ") + ". A replay could do that a second time."
}

// hasID reports whether name is the call's request id or call id.
func (c *call) hasID(name string) bool {
	return c.RequestID == name || c.recording != nil && c.recording.id == name
}

// list returns the call for a listing, unmasked. Unless whole is set, it leaves out the query, headers and body.
func (c *call) list(whole bool) EndedCall {
	listed := c.EndedCall
	if !whole {
		listed.Omitted, listed.Query = true, ""
	}
	k := c.recording
	if k == nil {
		return listed
	}
	listed.CallID = k.id
	if r := k.repeated.Load(); r != nil {
		listed.ReplayedAs = r.as
	}
	listed.Sent = &Sent{Type: k.call.Type, Size: k.size, Lost: c.lost(), Warning: k.warning}
	if !whole {
		return listed
	}
	listed.Sent.Header, listed.Sent.Form, listed.Sent.Uploads = k.call.Header, k.call.Form, k.call.Uploads
	if strings.HasSuffix(k.call.Type, "json") {
		listed.Sent.Body = string(k.call.Body)
	}
	return listed
}

// lost says why a call cannot be repeated; empty if it can.
func (c *call) lost() string {
	switch k := c.recording; {
	case k == nil:
		return fmt.Sprintf("it ended with the status %d, and headers and body are kept only of calls that fail.", c.Status)
	case len(k.call.Uploads) > 0:
		return fmt.Sprintf("uploaded files are not kept, and it had %q.", textutil.Clip(k.call.Uploads[0].Name, 64))
	case k.size > MaxRequest:
		return fmt.Sprintf("its body has %d bytes, and bodies of more than %d are not kept.", k.size, MaxRequest)
	}
	return ""
}

// clone copies a call, but for what is of one run alone, and says how many bytes the copy takes beside itself. The copy
// shares nothing with the call, whose texts may be parts of larger buffers.
func clone(c *model.Call) (copied model.Call, size int) {
	text := func(s string) string {
		if s == "" {
			return ""
		}
		size += len(s) + overhead
		return strings.Clone(s)
	}
	fields := func(all []model.Field) []model.Field {
		return each(all, &size, func(f model.Field) model.Field { return model.Field{Name: text(f.Name), Value: text(f.Value)} })
	}
	return model.Call{
		Object: id.Object(text(string(c.Object))),
		Method: text(c.Method),
		Path:   text(c.Path),
		Route:  text(c.Route),
		Host:   text(c.Host),
		IP:     c.IP,
		Secure: c.Secure,
		Query:  fields(c.Query),
		Header: fields(c.Header),
		Form:   fields(c.Form),
		Type:   text(c.Type),
		Body:   each(c.Body, &size, func(b byte) byte { return b }),
		Uploads: each(c.Uploads, &size, func(u model.Uploaded) model.Uploaded {
			return model.Uploaded{Field: text(u.Field), Name: text(u.Name), Type: text(u.Type), Size: u.Size}
		}),
		RawQuery:  text(c.RawQuery),
		Redact:    each(c.Redact, &size, text),
		RequestID: text(c.RequestID),
		Caller:    id.Caller{User: text(c.Caller.User), Roles: each(c.Caller.Roles, &size, text)},
		Visitor:   c.Visitor,
		Chain:     each(c.Chain, &size, func(o id.Object) id.Object { return id.Object(text(string(o))) }),
	}, size
}

// each copies a list with a copy of each item, and adds the bytes of the list to size.
func each[T any](list []T, size *int, one func(T) T) []T {
	if len(list) == 0 {
		return nil
	}
	copied := make([]T, len(list))
	for i := range list {
		copied[i] = one(list[i])
	}
	*size += len(list)*int(unsafe.Sizeof(list[0])) + overhead
	return copied
}
