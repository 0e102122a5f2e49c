package outgoing

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strings"
)

const (
	maxItem      = 1 << 20 // the size limit of an event or a line of a stream, in bytes
	maxFraming   = 1 << 10 // further bytes for an event's type and field names
	streamBuffer = 1 << 10 // small, because thousands of streams can be open
)

// Item is a server-sent event, or a nonempty line of any other stream. Its strings are valid UTF-8.
type Item struct {
	Event string // the event's type; empty if the server named none
	Data  string
}

// ReadItems passes each item of a body with the given content type to yield, and reads no further until yield returns. If r fails,
// the incomplete item is dropped.
//
// Events are parsed as in section 9.2.6 of the HTML Standard, except that the end of the body also ends an event: some servers omit the
// last empty line. A body that starts with JSON is read as lines, because some servers label their errors as event streams too.
func ReadItems(r io.Reader, contentType string, yield func(Item)) error {
	return readItems(r, contentType, yield, func(int) error { return nil })
}

// IsEventStream reports whether a content type is that of server-sent events.
func IsEventStream(contentType string) bool {
	return strings.HasPrefix(strings.ToLower(contentType), "text/event-stream")
}

// readItems is like ReadItems, but keeps reserve informed of the number of bytes that it buffers.
func readItems(r io.Reader, contentType string, yield func(Item), reserve func(size int) error) error {
	endsAtCR := IsEventStream(contentType)
	p := itemParser{events: endsAtCR, yield: yield}
	from := bufio.NewReaderSize(r, streamBuffer)
	var line []byte
	for previous := byte(0); ; {
		c, err := from.ReadByte()
		switch {
		case err == io.EOF:
			p.addLine(line)
			p.addLine(nil)
			return nil
		case err != nil:
			return err
		case c == '\n' && previous == '\r' && endsAtCR: // the line ended at CR, because LF might never have followed
		case c == '\n' || c == '\r' && endsAtCR:
			p.addLine(line)
			line = nil
		default:
			line = append(line, c)
		}
		previous = c
		size := len(line) + len(p.event) + len(p.data)
		if size > maxItem+maxFraming {
			return fmt.Errorf("an event or line is larger than %d MiB", maxItem>>20)
		}
		if err := reserve(size); err != nil {
			return err
		}
	}
}

// itemParser combines lines into items.
type itemParser struct {
	events bool // the stream has server-sent events
	yield  func(Item)

	started bool
	event   []byte
	data    []byte // each line is followed by LF
}

func (p *itemParser) addLine(line []byte) {
	line = bytes.TrimSuffix(line, []byte("\r"))
	if !p.started {
		p.started, line = true, bytes.TrimPrefix(line, []byte("\uFEFF"))
		p.events = p.events && bytes.IndexAny(line, "{[") != 0
	}
	field, value, _ := bytes.Cut(line, []byte(":"))
	value = bytes.TrimPrefix(value, []byte(" "))
	switch {
	case len(line) == 0:
		if len(p.data) > 0 {
			p.yield(Item{Event: validText(p.event), Data: validText(p.data[:len(p.data)-1])})
		}
		p.event, p.data = nil, nil
	case !p.events:
		p.yield(Item{Data: validText(line)})
	case string(field) == "data":
		p.data = append(append(p.data, value...), '\n')
	case string(field) == "event":
		p.event = value
	}
}

func validText(b []byte) string { return strings.ToValidUTF8(string(b), "\uFFFD") }
