package storagetsv

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/logfile"
	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// scanLimits bound the work for one page.
type scanLimits struct {
	lines int
	bytes int // total size of the entries in a page
	time  time.Duration
}

// Logs implements storage.Storage.
func (s *Store) Logs(_ context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	return reading(s, "storage.Logs", q.Object, storage.CheckLogs(&q), func(o *object) (page storage.LogsPage, err error) {
		for range maxTries {
			if page, err = s.logsPage(o, q); !errors.Is(err, errGone) {
				break
			}
		}
		return page, err
	})
}

// maxTries limits the number of attempts to read a page. The read starts over if a file in the view is removed or wiped
// before the file can be opened.
const maxTries = 8

func (s *Store) logsPage(o *object, q storage.LogsQuery) (storage.LogsPage, error) {
	o.files.Lock()
	v, err := s.viewLog(o, o.snapshot())
	o.files.Unlock()
	if err != nil {
		return storage.LogsPage{}, err
	}
	defer v.close()
	p := &pager{v: v, q: q, filter: storage.NewLogFilter(&q), began: time.Now()}
	return p.run()
}

func badCursor(c string) error {
	return errs.New(errs.Invalid, "bad_cursor", "%q is not a valid cursor for this log.", c)
}

// pager builds one page from the filtered lines between two positions. It also implements record.Reader for those
// lines, returning io.EOF once the page is full.
type pager struct {
	v      *logView
	q      storage.LogsQuery
	filter *storage.LogFilter
	began  time.Time
	page   storage.LogsPage

	lines   record.Reader // reader for the current file
	file    int           // index of the current file
	scanned int           // number of lines scanned, including blank ones
	bytes   int           // total size of the page's entries
}

func (p *pager) run() (storage.LogsPage, error) {
	from, to, err := p.bounds()
	for i := from.file; err == nil && p.page.Next == "" && i <= to.file; i++ {
		p.file = i
		if !p.q.Oldest {
			p.file = from.file + to.file - i
		}
		err = p.piece(from, to)
	}
	return p.page, err
}

// bounds returns the range to scan: the query's time range, narrowed by the query's cursor. The search for a time is skipped
// if the cursor is already past the file that contains that time.
func (p *pager) bounds() (from, to logPosition, err error) {
	to = p.v.endPosition()
	if p.q.Cursor != "" {
		at, err := p.cursor()
		if err != nil {
			return from, to, err
		}
		if p.q.Oldest {
			from = at
		} else {
			to = at
		}
	}
	if t := logfile.Micro(p.q.Since); !p.q.Since.IsZero() && p.v.fileOf(t) >= from.file {
		at, err := p.v.seek(t)
		if err != nil {
			return from, to, err
		}
		if at.compare(from) > 0 {
			from = at
		}
	}
	if t := logfile.Micro(p.q.Until); !p.q.Until.IsZero() && p.v.fileOf(t) <= to.file {
		at, err := p.v.seek(t)
		if err != nil {
			return from, to, err
		}
		if at.compare(to) < 0 {
			to = at
		}
	}
	return from, to, nil
}

// piece scans the part of the range that is in the current file.
func (p *pager) piece(from, to logPosition) error {
	if p.file == to.file && to.at == 0 {
		return nil
	}
	f, err := p.v.open(p.file)
	if err != nil {
		return err
	}
	start, end := int64(0), f.size
	if p.file == from.file {
		start = from.at
	}
	if p.file == to.file {
		end = min(end, to.at)
	}
	if p.q.Oldest {
		p.lines = record.ReadForward(f.r, start, end)
	} else {
		p.lines = record.ReadBackward(f.r, start, end)
	}
	return p.v.s.eachLine(logTable(f.path), f.r, p, p.add)
}

// Next implements record.Reader. A full page gets a cursor only if more lines follow.
func (p *pager) Next() (line []byte, at int64, err error) {
	line, at, err = p.lines.Next()
	if err == nil && at == 0 && record.IsHeader(line, text.LogHeader) {
		line, at, err = p.lines.Next()
	}
	if err != nil {
		return nil, 0, err
	}
	if p.full() {
		next := logPosition{p.file, at}
		if !p.q.Oldest {
			next.at += int64(len(line)) + 1
		}
		p.page.Next = p.cursorAt(p.q.Oldest, next)
		return nil, 0, io.EOF
	}
	p.scanned++
	return line, at, nil
}

func (p *pager) prefix(oldest bool) string {
	d := "n"
	if oldest {
		d = "o"
	}
	if p.v.removals > 0 { // incarnations restart after a removal
		d += strconv.FormatUint(p.v.removals, 10) + "-"
	}
	return d + strconv.FormatUint(p.v.Incarnation, 10) + "."
}

func (p *pager) cursorAt(oldest bool, at logPosition) string {
	name := p.v.name(at.file)
	return p.prefix(oldest) + name.String() + "." + strconv.FormatInt(name.Trimmed+at.at, 10)
}

// cursor resolves the query's cursor, which consists of a file name and the offset of a line. Offsets include any bytes
// trimmed from the file. An offset past the end of a file that has since been closed continues in the next file. If the
// file has been removed, the cursor resolves to the start of the next remaining file.
func (p *pager) cursor() (logPosition, error) {
	rest, ok := strings.CutPrefix(p.q.Cursor, p.prefix(p.q.Oldest))
	file, digits, dot := strings.Cut(rest, ".")
	name, named := logfile.ParseCursor(file)
	at, err := strconv.ParseInt(digits, 10, 64)
	if !ok || !dot || !named || err != nil || at < 0 {
		return logPosition{}, badCursor(p.q.Cursor)
	}
	i, there := p.v.find(name)
	r := p.v.removed
	if r != nil && r.name.Compare(name) == 0 && at > r.end {
		i, there = p.v.find(r.next)
		at += logHeaderSize - r.end
	}
	if !there && p.v.Sequence > 0 { // the log existed, so the file was removed
		return logPosition{i, 0}, nil
	}
	for n := i; there && n <= p.v.last(); n++ {
		f, err := p.v.open(n)
		if err != nil {
			return logPosition{}, err
		}
		if n > i {
			at += int64(len(text.LogHeader))
		}
		trimmed := p.v.name(n).Trimmed
		at -= trimmed
		if trimmed > 0 && at < logHeaderSize {
			return logPosition{n, 0}, nil
		}
		if at > f.size {
			at -= f.size
			continue
		}
		before := []byte{'\n'}
		if at > 0 {
			err = vfs.ReadFull(f.r, before, at-1)
		}
		there = before[0] == '\n'
		if there || err != nil {
			return logPosition{n, at}, err
		}
	}
	return logPosition{}, badCursor(p.q.Cursor)
}

// full reports whether the page has reached a limit. A page always scans at least one line.
func (p *pager) full() bool {
	n, l := p.scanned, &p.v.s.scan
	return len(p.page.Entries) >= p.q.Limit || p.bytes >= l.bytes || n >= l.lines ||
		n > 0 && n%256 == 0 && time.Since(p.began) > l.time
}

// add appends the row's entry to the page if the entry matches the query.
func (p *pager) add(r row) (ok bool, err error) {
	p.page.Scanned++
	if r.how == text.Whole && !p.filter.MatchLevel(storage.Level(r.cols[2])) {
		return true, nil
	}
	e, ok := text.ParseEntry(r.cols, r.how)
	if !ok || !p.filter.Match(&e) {
		return ok, nil
	}
	p.page.Entries = append(p.page.Entries, e)
	p.bytes += len(e.Message) + len(e.Fields)
	if p.q.WithCursors {
		p.page.Cursors = append(p.page.Cursors, p.cursorAt(true, logPosition{p.file, r.end}))
	}
	return true, nil
}
