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
	followPause = time.Second // before a station is asked again that went away
	maxEvent    = 16 << 20    // bytes of a line of a stream
)

// follower prints log entries as they are written. The stream of changes has the new ones. The log has those from before, and
// those that were written while the stream was broken off.
type follower struct {
	*call
	out     *entries
	log     string  // path of the log, with the filters
	object  string  // whose log it is; empty for all
	changes request // the stream, from where it was broken off
	began   string  // the time of the station when the stream began; empty before
}

// follow prints a log as it is written, until the context ends, which is no error.
func (c *call) follow(path string, filters []string, out *entries) error {
	switch {
	case c.text("until") != "":
		return cli.Usage("what is followed has no end: leave --until or -f out")
	case c.text("since") != "" && c.Flags().Changed("limit"):
		return cli.Usage("with -f, --since says where to begin: leave --limit out")
	}
	if c.text("since") != "" {
		if err := c.Flags().Set("limit", "0"); err != nil {
			return err
		}
	}
	out.seen = new(seen)
	f := follower{call: c, out: out, log: query(path, filters...), changes: request{path: query("/api/changes", "logs", "true"), header: http.Header{}}}
	f.changes.path = query(f.changes.path, filters...)
	if path != allLogs {
		f.object, _, _ = strings.Cut(c.arg(0), "@")
		f.changes.path = query(f.changes.path, "object", f.object)
	}
	for begun := false; ; {
		heard, err := f.stream()
		begun = begun || heard
		if c.Context().Err() != nil {
			return nil //nolint:nilerr // an interrupt is the end that was asked for
		}
		if !begun || !passing(err) {
			return err
		}
		if heard {
			fmt.Fprintln(c.ErrOrStderr(), "station: the station is away, and is waited for")
		}
		_ = c.pause(followPause) // the next request says whether it was interrupted
	}
}

// passing reports whether a stream that ended so can go on later.
func passing(err error) bool {
	if f, ok := errors.AsType[*failure](err); ok {
		return f.body.Code == "stopping" || f.http == http.StatusServiceUnavailable ||
			f.http == http.StatusTooManyRequests || f.http == http.StatusGatewayTimeout
	}
	return cli.ExitCode(err) == cli.Unreachable
}

// stream prints entries until the stream ends. The next one goes on behind them. heard says that this one had begun.
func (f *follower) stream() (heard bool, err error) {
	resp, err := f.open(f.changes)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxEvent)
	event := map[string]string{}
	for lines.Scan() {
		name, value, _ := strings.Cut(lines.Text(), ":")
		if event[name] = strings.TrimPrefix(value, " "); lines.Text() != "" {
			continue
		}
		if event["event"] == "end" {
			return true, ended(event["data"])
		}
		if event["data"] != "" {
			if err := f.hear(event["data"]); err != nil {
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

// hear prints the entries of an event, and before them those that the stream lacks.
func (f *follower) hear(data string) error {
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
			return cli.Exit(cli.NotFound, fmt.Errorf("the object %s is gone", cli.Visible(f.object, "")))
		}
	}
	return nil
}

// catchUp prints what the log has: at the beginning the entries that the flags ask for, later those since a time.
func (f *follower) catchUp(since string) error {
	if f.began != "" {
		return f.logs(query(f.log, "since", max(since, f.began)), f.out)
	}
	path := f.log
	if first := moment(f.text("since")); first != "" {
		path = query(path, "since", first)
	}
	if err := f.logs(path, f.out); err != nil {
		return err
	}
	f.began = since
	return f.Flags().Set("limit", "0")
}

// ended gives the error of an event that ends a stream, such as that the station stops.
func ended(data string) error {
	e := &failure{}
	if err := json.Unmarshal([]byte(data), &e.body); err != nil {
		return err
	}
	return cli.Exit(cli.NotFound, e)
}

// seen knows the last entries that were printed, so that none is printed twice.
type seen struct{ before, now map[string]bool }

// remembered is how many entries seen knows at least, once there were as many.
const remembered = 100_000

// add reports whether an entry is new.
func (s *seen) add(entry string) bool {
	if s.before[entry] || s.now[entry] {
		return false
	}
	if s.now == nil || len(s.now) == remembered {
		s.before, s.now = s.now, map[string]bool{}
	}
	s.now[entry] = true
	return true
}
