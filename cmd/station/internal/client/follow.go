package client

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

const (
	followPause = time.Second // delay before reconnecting to a station
	maxEvent    = 16 << 20    // maximum length of a line in the stream, in bytes
)

// follower prints log entries as they are written. It reads new entries from the change stream. Older entries, and entries
// missed while disconnected, are fetched from the log.
type follower struct {
	*call
	out       *entries
	log       string  // path of the log, with the filters
	object    string  // the object whose log is followed; empty for all objects
	changes   request // resumes the stream after the last event
	startedAt string  // the station's time when the stream first started; empty until then
}

// checkFollowFlags rejects flags that conflict with --follow and removes the default limit if --since is set.
func (c *call) checkFollowFlags() error {
	switch {
	case c.text("until") != "":
		return cli.Usage("--until cannot be combined with --follow")
	case c.text("since") != "" && c.Flags().Changed("limit"):
		return cli.Usage("--since and --limit cannot be combined when following a log")
	case c.text("since") != "":
		return c.Flags().Set("limit", "0")
	}
	return nil
}

// follow prints a log as it is written. It returns nil when the command is interrupted.
func (c *call) follow(path string, filters []string, out *entries) error {
	if err := c.checkFollowFlags(); err != nil {
		return err
	}
	out.seen = new(seen)
	f := follower{
		call:    c,
		out:     out,
		log:     query(path, filters...),
		changes: request{path: query("/api/changes", "logs", "true"), header: http.Header{}},
	}
	f.changes.path = query(f.changes.path, filters...)
	if path != allLogs {
		f.object, _, _ = strings.Cut(c.arg(0), "@")
		f.changes.path = query(f.changes.path, "object", f.object)
	}
	for connected := false; ; {
		opened, err := f.stream()
		connected = connected || opened
		if c.Context().Err() != nil {
			return nil //nolint:nilerr // an interrupt is the normal way to stop
		}
		if !connected || !isTransient(err) {
			return err
		}
		if opened {
			fmt.Fprintln(c.ErrOrStderr(), "station: connection lost; waiting to reconnect")
		}
		_ = c.pause(followPause) // the next request detects an interrupt
	}
}

// isTransient reports whether err is temporary, which means that the request can be retried.
func isTransient(err error) bool {
	if f, ok := errors.AsType[*failure](err); ok {
		return f.body.Code == "stopping" || f.http == http.StatusServiceUnavailable ||
			f.http == http.StatusTooManyRequests || f.http == http.StatusGatewayTimeout
	}
	return cli.ExitCode(err) == cli.Unreachable
}

// stream prints entries until the stream ends, and records the position for the next call. opened reports whether the
// stream was opened.
func (f *follower) stream() (opened bool, err error) {
	resp, err := f.open(f.changes)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxEvent)
	event := map[string]string{}
	for lines.Scan() {
		name, value, _ := strings.Cut(lines.Text(), ":")
		event[name] = strings.TrimPrefix(value, " ")
		if lines.Text() != "" {
			continue
		}
		if event["event"] == "end" {
			return true, f.streamError(event["data"])
		}
		if event["data"] != "" {
			if err := f.handleEvent(event["data"]); err != nil {
				return true, err
			}
			f.changes.header.Set("Last-Event-Id", event["id"])
		}
		clear(event)
	}
	if err = lines.Err(); err == nil {
		err = io.ErrUnexpectedEOF
	}
	return true, f.unreachable(err)
}

// handleEvent prints an event's log entries. After a reset, it first fetches the missed entries.
func (f *follower) handleEvent(data string) error {
	var event apitypes.ChangeEvent
	if err := json.Unmarshal([]byte(data), &event); err != nil {
		return f.noStation("%w", err)
	}
	if event.Reset && event.Since != nil {
		if err := f.catchUp(event.Since.String()); err != nil {
			return err
		}
	}
	for _, entry := range event.Logs {
		if string(entry.ObjectID) == f.object {
			entry.ObjectID = "" // as in the log of a single object
		}
		if err := f.out.print(encoded(entry)); err != nil {
			return err
		}
	}
	for _, o := range event.Objects {
		if o.Deleted && string(o.ObjectID) == f.object {
			return cli.Exit(cli.NotFound, fmt.Errorf("the object %s was deleted", cli.Visible(f.object, "")))
		}
	}
	return nil
}

// catchUp prints entries from the log. The first call prints the entries that the flags select; later calls print the
// entries written since the given time.
func (f *follower) catchUp(since string) error {
	if f.startedAt != "" {
		return f.logs(query(f.log, "since", max(since, f.startedAt)), f.out)
	}
	path := f.log
	if first := resolveAge(f.text("since")); first != "" {
		path = query(path, "since", first)
	}
	if err := f.logs(path, f.out); err != nil {
		return err
	}
	f.startedAt = since
	return f.Flags().Set("limit", "0")
}

// streamError returns the error in a stream's final event, for example that the station is stopping.
func (f *follower) streamError(data string) error {
	e := &failure{}
	if err := json.Unmarshal([]byte(data), &e.body); err != nil {
		return err
	}
	if isDenial(e.body.Code) {
		return f.denied(e)
	}
	return cli.Exit(cli.NotFound, e)
}

// seen remembers the most recently printed entries, to suppress duplicates.
type seen struct{ before, now map[string]bool }

// seenLimit is the number of entries in each of seen's two sets.
const seenLimit = 100_000

// add records an entry and reports whether it is new.
func (s *seen) add(entry string) bool {
	if s.before[entry] || s.now[entry] {
		return false
	}
	if s.now == nil || len(s.now) == seenLimit {
		s.before, s.now = s.now, map[string]bool{}
	}
	s.now[entry] = true
	return true
}
