package cli

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// barWidth is the width of a progress bar in characters.
const barWidth = 20

// Progress shows a progress line on a terminal, with a bar if the total is known. It prints nothing if the writer is not a terminal.
type Progress struct {
	label string
	total int64 // 0 if unknown
	done  int64

	mu    sync.Mutex // a request body may still be read briefly after the response arrives
	to    io.Writer  // nil if the writer is not a terminal, and after Clear
	shown time.Time
}

// NewProgress returns a Progress that counts up to total, which is 0 if unknown.
func NewProgress(stderr io.Writer, label string, total int64) *Progress {
	p := &Progress{label: Visible(label, ""), total: total}
	if IsTerminal(stderr) {
		p.to = stderr
	}
	return p
}

// Write adds len(b) to the progress. It is meant for io.TeeReader.
func (p *Progress) Write(b []byte) (int, error) {
	p.Set(p.done + int64(len(b)))
	return len(b), nil
}

// Set sets the amount completed, and redraws the line at most every 100 ms.
func (p *Progress) Set(done int64) {
	p.done = done
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.to == nil || time.Since(p.shown) < 100*time.Millisecond {
		return
	}
	p.shown = time.Now()
	amount := fmt.Sprintf("%d MiB", done>>20)
	if p.total > 0 {
		filled := int(barWidth * min(max(done, 0), p.total) / p.total)
		amount = fmt.Sprintf("[%-*s] %3d%%", barWidth, strings.Repeat("=", filled), 100*done/p.total)
	}
	fmt.Fprintf(p.to, "\r\x1b[K%s %s", amount, p.label)
}

// SetLabel changes the text that follows the amount, from the next call of Set on.
func (p *Progress) SetLabel(label string) { p.label = Visible(label, "") }

// Clear removes the line.
func (p *Progress) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.to != nil && !p.shown.IsZero() {
		fmt.Fprint(p.to, "\r\x1b[K")
	}
	p.to = nil
}
