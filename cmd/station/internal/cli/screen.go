package cli

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"
)

// Screen is a terminal region that is redrawn in place. The output above it is preserved.
type Screen struct {
	to    *os.File
	lines int // height of the current text
}

// NewScreen returns an empty Screen, or nil if w is not a terminal.
func NewScreen(w any) *Screen {
	if f, ok := w.(*os.File); ok && IsTerminal(f) {
		return &Screen{to: f}
	}
	return nil
}

// Show replaces the text, truncating it to the size of the terminal.
func (s *Screen) Show(text string) error {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	// Do not truncate if the size is unknown.
	if width, height, err := term.GetSize(int(s.to.Fd())); err == nil && width > 0 && height > 1 {
		lines = lines[:min(len(lines), height-1)]
		for i, line := range lines {
			if runes := []rune(line); len(runes) > width {
				lines[i] = string(runes[:width])
			}
		}
	}
	frame := strings.Join(lines, "\x1b[K\n") + "\x1b[K\n\x1b[J"
	if s.lines > 0 {
		frame = fmt.Sprintf("\x1b[%dA", s.lines) + frame
	}
	s.lines = len(lines)
	_, err := s.to.WriteString(frame)
	return err
}
