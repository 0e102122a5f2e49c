package stationlib

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/luahost/internal/stdlib"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

var levels = []storage.Level{storage.Debug, storage.Info, storage.Warning, storage.Error, storage.Critical}

func logFunctions() map[string]lua.LGFunction {
	all := map[string]lua.LGFunction{"query": logQuery}
	for _, level := range levels {
		name := strings.ToLower(string(level))
		all[name] = func(L *lua.LState) int {
			s := during(L, "log")
			message := textOf(L, "log."+name, "the message", L.Get(1))
			if kind := L.Get(2).Type(); kind != lua.LTTable && kind != lua.LTNil {
				L.RaiseError("log.%s: the fields must be a table, not a %s", name, kind)
			}
			s.log(L, level, message, L.Get(2))
			return 0
		}
	}
	return all
}

func printLog(L *lua.LState) int {
	s := during(L, "print")
	var b strings.Builder
	for i := 1; i <= L.GetTop() && b.Len() <= s.Limits.Message; i++ { // Runtime.log rejects longer messages
		if i > 1 {
			b.WriteByte('\t')
		}
		b.WriteString(luavalue.Text(stdlib.TextOf(L, L.Get(i))))
	}
	s.log(L, storage.Info, b.String(), lua.LNil)
	return 0
}

// log adds a log entry.
func (s *Runtime) log(L *lua.LState, level storage.Level, message string, fields lua.LValue) {
	entry := s.newEntry(L, message, fields)
	engine.Check(L, s.Object.Log(level, entry.Message, entry.Fields))
}

// logChange implements log_change(message, fields), which only bundled modules receive. It works like log.info, but
// writes the entry only if the call succeeds, so that the log does not report a change that was rolled back.
func logChange(L *lua.LState) int {
	s := during(L, "log")
	entry := s.newEntry(L, engine.String(L, 1), L.Get(2))
	engine.Reserve(L, len(entry.Message)+len(entry.Fields))
	s.changeLog = append(s.changeLog, entry)
	return 0
}

// TakeChangeLog returns and forgets the entries that the last call passed to log_change.
func (s *Runtime) TakeChangeLog() []storage.Entry {
	entries := s.changeLog
	s.changeLog = nil
	return entries
}

// newEntry returns a log entry with only a message and fields. It replaces invalid UTF-8 instead of rejecting it,
// because authors often log data that they have not inspected yet.
func (s *Runtime) newEntry(L *lua.LState, message string, fields lua.LValue) storage.Entry {
	engine.Charge(L, 16+len(message)/16)
	if len(message) > s.Limits.Message {
		engine.Abort(L, errs.New(errs.Limit, "log_message_limit",
			"A log message exceeds the size limit of %s.", textutil.Size(int64(s.Limits.Message))))
	}
	var data []byte
	if fields != lua.LNil {
		data = s.encode(L, fields, s.Limits.Entry-len(message), luavalue.ForLog, "log", "fields")
		data = s.Redact.JSON(data)
		if data == nil || len(message)+len(data) > s.Limits.Entry { // a mask can be longer than the value that it replaces
			engine.Abort(L, errs.New(errs.Limit, "log_entry_limit",
				"A log entry exceeds the size limit of %s. Log fewer or smaller fields.", textutil.Size(int64(s.Limits.Entry))))
		}
		if data[0] != '{' {
			L.RaiseError("log: the fields must have names, as in { user = name }")
		}
		if len(data) == len("{}") {
			data = nil
		}
	}
	return storage.Entry{Message: strings.ToValidUTF8(message, "\uFFFD"), Fields: data}
}

// logPage is the number of entries fetched at once. Even at the maximum entry size, a page fits easily in a call's memory.
const logPage = 100

// logQuery implements log.query{level, limit, since, before, order, cursor, text, fields}. It returns the rows and a
// cursor for the next page. The cursor is nil if there are no more pages.
func logQuery(L *lua.LState) int {
	s := during(L, "log.query")
	q, limit := s.logsQuery(L, L.OptTable(1, L.CreateTable(0, 0)))
	rows := luavalue.NewArray(L, min(limit, logPage))
	for {
		q.Limit = min(limit-rows.Len(), logPage)
		page := s.logsPage(L, q)
		for i := range page.Entries {
			rows.Append(logRow(L, &page.Entries[i]))
		}
		q.Cursor = page.Next
		if page.Next == "" || rows.Len() >= limit || len(page.Entries) < q.Limit {
			break // there are no more entries, the row limit was reached, or the store reached its scan limit
		}
	}
	L.Push(rows)
	if q.Cursor == "" {
		return 1
	}
	L.Push(lua.LString(q.Cursor))
	return 2
}

// logsPage fetches one page of entries and charges for it.
func (s *Runtime) logsPage(L *lua.LState, q storage.LogsQuery) storage.LogsPage {
	engine.Charge(L, 1000)
	page, err := engine.Wait(L, func(ctx context.Context) (storage.LogsPage, error) { return s.Object.Logs(ctx, q) })
	if errs.Is(err, errs.Invalid) {
		L.RaiseError("log.query: %s", errs.From(err).Text())
	}
	engine.Check(L, err)
	size := 0
	for i := range page.Entries {
		size += 512 + len(page.Entries[i].Message) + len(page.Entries[i].Fields)
	}
	engine.Reserve(L, size)
	engine.Charge(L, page.Scanned+size/16)
	return page
}

// logRow converts an entry to a table in the public log format: the script's fields plus the station's metadata.
func logRow(L *lua.LState, e *storage.Entry) *lua.LTable {
	v, err := decode(L, []byte(cmp.Or(string(e.Fields), "{}")))
	row, ok := v.(*lua.LTable)
	if !ok {
		engine.Abort(L, errs.Wrap(errs.Corrupt, "luahost.log", err, "The fields of log entry %s are not a JSON object.", e.ID))
	}
	row.RawSetString("entry_id", lua.LString(e.ID.String()))
	row.RawSetString("timestamp", lua.LString(e.Time.UTC().Format("2006-01-02T15:04:05.000000Z")))
	row.RawSetString("level", lua.LString(e.Level))
	row.RawSetString("message", lua.LString(e.Message))
	return row
}

// logsQuery parses the options of log.query. It treats json.null as unset.
func (s *Runtime) logsQuery(L *lua.LState, options *lua.LTable) (q storage.LogsQuery, limit int) {
	onlyOptions(L, "log.query", options, "level", "limit", "since", "before", "order", "cursor", "text", "fields")
	limit = listLimit
	for key, v := options.Next(lua.LNil); key != lua.LNil; key, v = options.Next(key) {
		engine.Charge(L, 1)
		if v == luavalue.Null {
			continue
		}
		switch name := key.String(); name {
		case "level":
			q.Levels = logLevels(L, v)
		case "limit":
			limit = limitOption(L, "log.query", v)
		case "since":
			q.Since = logTime(L, name, v)
		case "before":
			q.Until = logTime(L, name, v)
		case "order":
			q.Oldest = v == lua.LString("asc")
			if !q.Oldest && v != lua.LString("desc") {
				L.RaiseError("log.query: order must be 'asc' or 'desc', not %s", luavalue.Shown(v))
			}
		case "cursor":
			q.Cursor = textOption(L, "log.query", name, v)
		case "text":
			q.Text = textOption(L, "log.query", name, v)
		case "fields":
			q.Fields = s.logFields(L, v)
		}
	}
	return q, limit
}

// logTime parses a time: Unix seconds as a number or numeric string, or any string that time.parse accepts.
func logTime(L *lua.LState, name string, v lua.LValue) time.Time {
	var t time.Time
	s, ok := engine.Number(L, v)
	if ok {
		t, ok = timeOf(s)
	} else if text, is := v.(lua.LString); is {
		var err error
		t, err = parseTime(string(text), time.UTC)
		ok = err == nil
	}
	if !ok {
		L.RaiseError("log.query: %s must be seconds since 1970 or a string such as 2006-01-02T15:04:05Z, not %s", name, luavalue.Shown(v))
	}
	return t
}

// logLevels parses log levels, ignoring case. v is one level, a comma-separated string of levels, or a list.
func logLevels(L *lua.LState, v lua.LValue) (found []storage.Level) {
	var names []string
	switch v := v.(type) {
	case lua.LString:
		names = strings.Split(textutil.Clip(string(v), 256), ",")
	case *lua.LTable:
		for i := 1; i <= min(v.Len(), 16); i++ {
			names = append(names, v.RawGetInt(i).String())
		}
	default:
		L.RaiseError("log.query: level must be a string or a list, not a %s", luavalue.TypeName(v))
	}
	for _, name := range names {
		level := storage.Level(strings.ToUpper(strings.TrimSpace(name)))
		if !slices.Contains(levels, level) {
			L.RaiseError("log.query: level must be one or more of DEBUG, INFO, WARNING, ERROR and CRITICAL, not '%s'",
				textutil.Clip(name, 64))
		}
		found = append(found, level)
	}
	return found
}

// logFields converts a table of names and values to filters, sorted by name.
func (s *Runtime) logFields(L *lua.LState, v lua.LValue) (filters []storage.FieldFilter) {
	t, ok := v.(*lua.LTable)
	if !ok {
		L.RaiseError("log.query: fields must be a table, not a %s", luavalue.TypeName(v))
	}
	for key, v := t.Next(lua.LNil); key != lua.LNil; key, v = t.Next(key) {
		name, ok := key.(lua.LString)
		if !ok || len(filters) == storage.MaxFields {
			L.RaiseError("log.query: fields must be a table of at most %d named values", storage.MaxFields)
		}
		text, ok := v.(lua.LString)
		if !ok {
			b, err := s.Encoder.Encode(v, storage.MaxText, luavalue.ForLog)
			if err != nil {
				L.RaiseError("log.query: %s", err.At("fields"+luavalue.Member(string(name))))
			}
			text = lua.LString(b)
		}
		filters = append(filters, storage.FieldFilter{Name: string(name), Value: string(text)})
	}
	slices.SortFunc(filters, func(a, b storage.FieldFilter) int { return strings.Compare(a.Name, b.Name) })
	return filters
}
