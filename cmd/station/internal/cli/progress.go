package cli

import (
	"fmt"
	"io"
	"sync"
	"time"
)

// Progress is a line on a terminal that says how much of something is done. Elsewhere nothing is printed.
type Progress struct {
	label string
	total int64 // 0 if unknown
	done  int64

	mu    sync.Mutex // since a request may be sent for a moment after its answer
	to    io.Writer  // nil where there is no terminal, and behind the end
	shown time.Time
}

// NewProgress begins with nothing done of total, which is 0 if nobody knows it.
func NewProgress(stderr io.Writer, label string, total int64) *Progress {
	p := &Progress{label: Visible(label, ""), total: total}
	if IsTerminal(stderr) {
		p.to = stderr
	}
	return p
}

// Write counts bytes that are done, for io.TeeReader.
func (p *Progress) Write(b []byte) (int, error) {
	p.Set(p.done + int64(len(b)))
	return len(b), nil
}

// Set says how much is done.
func (p *Progress) Set(done int64) {
	p.done = done
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.to == nil || time.Since(p.shown) < 100*time.Millisecond {
		return
	}
	p.shown = time.Now()
	much := fmt.Sprintf("%d MiB", done>>20)
	if p.total > 0 {
		much = fmt.Sprintf("%d%%", 100*done/p.total)
	}
	fmt.Fprintf(p.to, "\r\x1b[K%s %s", much, p.label)
}

// Clear removes the line.
func (p *Progress) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.to != nil && !p.shown.IsZero() {
		fmt.Fprint(p.to, "\r\x1b[K")
	}
	p.to = nil
}
