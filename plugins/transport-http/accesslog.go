package transporthttp

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

// Size limits, in bytes, for client-supplied values in an access log entry.
const (
	longestMethod = 64
	longestHost   = 260
	longestPath   = 512
)

// unredactedPath is logged in place of a path that the station has not redacted.
const unredactedPath = "/…"

// logRequest writes an access log entry after the response has completed or been aborted. net/http may not have flushed
// the response yet. Queries and paths can contain secret tokens, so the query is omitted and the path is logged as
// redacted by the station.
func (h *handler) logRequest(r *http.Request, w *response, began time.Time, whole bool) {
	request := ""
	if ids := w.Header()["X-Request-Id"]; len(ids) > 0 {
		request = ids[0]
	}
	client := "" // for a Unix socket
	if address, _ := transport.Client(r, h.proxies); address.IsValid() {
		client = address.String()
	}
	attrs := []slog.Attr{
		slog.String("request_id", request),
		slog.String("client", client),
		slog.String("host", clip(r.Host, longestHost)),
		slog.String("method", clip(r.Method, longestMethod)),
		slog.String("path", clip(shownPath(r, w), longestPath)),
		slog.Int("status", w.status),
		slog.Int64("bytes", w.bytes),
		slog.Float64("duration_ms", float64(time.Since(began).Microseconds())/1000),
	}
	if object := objectOf(r.URL.Path); object != "" {
		attrs = append(attrs, slog.String("object", string(object)))
	}
	if !whole || w.failed {
		attrs = append(attrs, slog.Bool("broken_off", true))
	}
	h.log.LogAttrs(context.Background(), slog.LevelInfo, "request", attrs...)
}

// objectOf returns the object ID in /objects/{id}/… or /api/objects/{id}/…, or "" for any other path.
func objectOf(path string) id.Object {
	var address string
	if rest, ok := strings.CutPrefix(strings.TrimPrefix(path, "/api"), "/objects/"); ok {
		address, _, _ = strings.Cut(rest, "/")
	}
	object, _, err := id.ParseAddress(address)
	if err != nil {
		return ""
	}
	return object
}

// shownPath returns the form of the request path that is safe to log.
func shownPath(r *http.Request, w *response) string {
	switch {
	case r.Pattern != "":
		return r.Pattern
	case w.status == 0 && r.URL.Path != "/" && r.URL.Path != "/objects/"+string(objectOf(r.URL.Path)):
		return unredactedPath // the client disconnected before the station could redact the path
	}
	return r.URL.Path
}

func clip(s string, n int) string {
	if len(s) > n {
		return strings.ToValidUTF8(s[:n], "") + "…"
	}
	return s
}
