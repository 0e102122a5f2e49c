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
	bytes int // of the lines that the page gives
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

// maxTries is how often a page is begun again because a file that its view
// names was removed, or closed files were wiped, before it was opened.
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
	return errs.New(errs.Invalid, "bad_cursor", "%q is not a cursor of this log.", c)
}

// pager makes one page: the lines between two places, filtered, to a limit. It is also the
// record.Reader of these lines, which end where the page is full.
type pager struct {
	v      *logView
	q      storage.LogsQuery
	filter *storage.LogFilter
	began  time.Time
	page   storage.LogsPage

	lines  record.Reader // of one file
	file   int           // its number
	looked int           // lines, blank ones included
	bytes  int           // of the entries of the page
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

// bounds gives the range of the page: that of the times, from the cursor on. A time
// is looked for only where the cursor does not lie behind it.
func (p *pager) bounds() (from, to place, err error) {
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

// piece takes the lines of the range that stand in one file.
func (p *pager) piece(from, to place) error {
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
	if p.lines = record.ReadBackward(f.r, start, end); p.q.Oldest {
		p.lines = record.ReadForward(f.r, start, end)
	}
	return p.v.s.eachLine(logTable(f.path), f.r, p, p.add)
}

// Next implements record.Reader. A full page ends before a line that is there.
func (p *pager) Next() (line []byte, at int64, err error) {
	line, at, err = p.lines.Next()
	if err == nil && at == 0 && record.IsHeader(line, text.LogHeader) {
		line, at, err = p.lines.Next()
	}
	if err != nil {
		return nil, 0, err
	}
	if p.full() {
		next := place{p.file, at}
		if !p.q.Oldest {
			next.at += int64(len(line)) + 1
		}
		p.page.Next = p.cursorAt(p.q.Oldest, next)
		return nil, 0, io.EOF
	}
	p.looked++
	return line, at, nil
}

func (p *pager) prefix(oldest bool) string {
	d := "n"
	if oldest {
		d = "o"
	}
	return d + strconv.FormatUint(p.v.Incarnation, 10) + "."
}

func (p *pager) cursorAt(oldest bool, at place) string {
	name := p.v.name(at.file)
	return p.prefix(oldest) + name.String() + "." + strconv.FormatInt(name.Trimmed+at.at, 10)
}

// cursor reads the query's cursor: the name of a file, and an offset in it
// where a line begins. An offset behind the end of a file that was closed since
// counts on in the next one. Where the file has been removed since, what is left
// of the log is newer. Offsets count the bytes that were trimmed from the file.
func (p *pager) cursor() (place, error) {
	rest, ok := strings.CutPrefix(p.q.Cursor, p.prefix(p.q.Oldest))
	file, digits, dot := strings.Cut(rest, ".")
	name, named := logfile.ParseCursor(file)
	at, err := strconv.ParseInt(digits, 10, 64)
	if !ok || !dot || !named || err != nil || at < 0 {
		return place{}, badCursor(p.q.Cursor)
	}
	i, there := p.v.find(name)
	r := p.v.removed
	if r != nil && r.name.Compare(name) == 0 && at > r.end {
		i, there = p.v.find(r.next)
		at += logHeaderSize - r.end
	}
	if !there && p.v.Sequence > 0 { // there was a log
		return place{i, 0}, nil
	}
	for n := i; there && n <= p.v.last(); n++ {
		f, err := p.v.open(n)
		if err != nil {
			return place{}, err
		}
		if n > i {
			at += int64(len(text.LogHeader))
		}
		trimmed := p.v.name(n).Trimmed
		at -= trimmed
		if trimmed > 0 && at < logHeaderSize {
			return place{n, 0}, nil
		}
		if at > f.size {
			at -= f.size
			continue
		}
		before := []byte{'\n'}
		if at > 0 {
			err = vfs.ReadFull(f.r, before, at-1)
		}
		if there = before[0] == '\n'; there || err != nil {
			return place{n, at}, err
		}
	}
	return place{}, badCursor(p.q.Cursor)
}

// full reports whether the page ends here. It has looked at one line at least.
func (p *pager) full() bool {
	n, l := p.looked, &p.v.s.scan
	return len(p.page.Entries) >= p.q.Limit || p.bytes >= l.bytes || n >= l.lines ||
		n > 0 && n%256 == 0 && time.Since(p.began) > l.time
}

// add appends the row's entry to the page if it matches the query.
func (p *pager) add(r row) (ok bool, err error) {
	p.page.Scanned++
	if r.how == text.Whole && !p.filter.TakesLevel(storage.Level(r.cols[2])) {
		return true, nil
	}
	e, ok := text.ParseEntry(r.cols, r.how)
	if !ok || !p.filter.Takes(&e) {
		return ok, nil
	}
	p.page.Entries = append(p.page.Entries, e)
	p.bytes += len(e.Message) + len(e.Fields)
	if p.q.Places {
		p.page.Cursors = append(p.page.Cursors, p.cursorAt(true, place{p.file, r.end}))
	}
	return true, nil
}
