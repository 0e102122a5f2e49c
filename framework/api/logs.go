package api

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/internal/rfc3339"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// logs serves GET /api/objects/{id}/logs and, if object is empty, GET /api/logs.
func (x monitorHandler) logs(ctx context.Context, object id.Object, p args) (*apitypes.LogPage, error) {
	q, err := logsQuery(object, p, logsParams)
	if err != nil {
		return nil, err
	}
	page, err := x.Logs.Within(x.req.scope()).Read(ctx, q)
	if page.Next == "" || len(page.Entries) == q.Limit {
		page.Scanned = 0 // reported only if the scan stopped early
	}
	note := ""
	if object == "" && len(x.Instances.Scripts()) > 0 {
		note = "Instances' logs are not searched, but their warnings and errors are copied to their script's log."
	}
	return &apitypes.LogPage{
		ObjectID:   object,
		Logs:       convertAll(page.Entries, toStoredLogEntry),
		Count:      len(page.Entries),
		NextCursor: page.Next,
		Scanned:    page.Scanned,
		Note:       note,
	}, err
}

// toLogEntry converts a stored entry, leaving out its IDs.
func toLogEntry(e *storage.Entry) apitypes.LogEntry {
	return apitypes.LogEntry{
		Timestamp: apitypes.Time(e.Time),
		Level:     string(e.Level),
		Message:   e.Message,
		Fields:    apitypes.ParseExtra(e.Fields),
	}
}

func toStoredLogEntry(e *logs.Entry) apitypes.LogEntry {
	entry := toLogEntry(&e.Entry)
	entry.ObjectID, entry.EntryID = e.Object, e.ID.String()
	return entry
}

// logsPage is the default page size for log entries.
const logsPage = 100

// logsQuery parses a log query. own lists the operation's own parameters. Any other parameter is a field filter.
func logsQuery(object id.Object, p args, own params) (q storage.LogsQuery, err error) {
	q = storage.LogsQuery{Object: object, Cursor: p["cursor"], Text: p["q"], Oldest: p["order"] == "asc"}
	q.Fields, err = fieldFilters(p, own)
	if err != nil {
		return q, err
	}
	q.Limit = p.number("limit", logsPage)
	q.Since, q.Until = parseTime(p["since"]), parseTime(p["until"])
	q.Levels, err = levels(p)
	return q, err
}

// fieldPrefix marks a log field whose name is also the name of a parameter or an alias flag.
const fieldPrefix = "field."

// columns lists the built-in fields of a log entry. They shadow any script-defined fields with the same names.
const columns = "entry_id timestamp level message object_id"

// fieldFilters returns a filter for each parameter that is not in own. It returns errs.Invalid for a reserved name.
func fieldFilters(p args, own params) ([]storage.FieldFilter, error) {
	reserved := append(logsParams.names(), strings.Fields(columns)...)
	values := map[string]string{}
	for name, value := range p {
		switch field, asField := strings.CutPrefix(name, fieldPrefix); {
		case asField:
			values[field] = value
		case own.has(name):
		case slices.Contains(reserved, name):
			return nil, errs.New(errs.Invalid, "unknown_parameter",
				"The parameter %q is not supported here. Use %s, or the name of a log field. "+
					"To filter by a field with a reserved name, write %sNAME.",
				name, strings.Join(own.names(), ", "), fieldPrefix)
		default:
			if _, prefixed := p[fieldPrefix+name]; !prefixed {
				values[name] = value
			}
		}
	}
	if len(values) > storage.MaxFields {
		return nil, errs.New(errs.Invalid, "bad_field",
			"The query filters on %d fields, but the limit is %d.", len(values), storage.MaxFields)
	}
	var fields []storage.FieldFilter
	for _, name := range slices.Sorted(maps.Keys(values)) {
		fields = append(fields, storage.FieldFilter{Name: name, Value: values[name]})
	}
	return fields, nil
}

// parseTime parses a time from 1970 onward, in RFC 3339 or as Unix seconds. It returns the zero time if s is empty or invalid.
func parseTime(s string) time.Time {
	at, ok := parseUnix(s)
	if !ok {
		// An unescaped "+" before the zone offset arrives as a space.
		if n := len(s) - len(" 01:00"); n > 0 && s[n] == ' ' {
			s = s[:n] + "+" + s[n+1:]
		}
		at, ok = rfc3339.Parse(s)
		ok = ok && at.Unix() >= 0
	}
	if !ok {
		return time.Time{}
	}
	if at.UnixMicro() == 0 {
		at = time.UnixMicro(1) // a zero timestamp would be interpreted as unset
	}
	return at
}

// parseUnix parses Unix seconds with an optional fraction, up to the year 9999.
func parseUnix(s string) (time.Time, bool) {
	whole, fraction, _ := strings.Cut(s, ".")
	seconds, err := strconv.ParseUint(whole, 10, 64)
	if err != nil || seconds > 253402300799 || strings.HasSuffix(s, ".") || len(fraction) > 9 {
		return time.Time{}, false
	}
	nanos, err := strconv.ParseUint((fraction + "000000000")[:9], 10, 64)
	return time.Unix(int64(seconds), int64(nanos)), err == nil
}

// levels parses the "level" parameter, a case-insensitive, comma-separated list.
func levels(p args) ([]storage.Level, error) {
	s, ok := p["level"]
	if !ok {
		return nil, nil
	}
	known := []storage.Level{storage.Debug, storage.Info, storage.Warning, storage.Error, storage.Critical}
	var found []storage.Level
	for name := range strings.SplitSeq(s, ",") {
		level := storage.Level(strings.ToUpper(strings.TrimSpace(name)))
		if !slices.Contains(known, level) {
			return nil, errs.New(errs.Invalid, "bad_parameter",
				`Unknown log level %q. Use one or more of DEBUG, INFO, WARNING, ERROR and CRITICAL, separated by commas.`, clip(name))
		}
		found = append(found, level)
	}
	return found, nil
}
