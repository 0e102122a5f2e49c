package cli

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"
)

// Screen is a text on a terminal that others replace. What stands above it stays.
type Screen struct {
	to    *os.File
	lines int // of the text
}

// NewScreen gives an empty Screen; nil if w is no terminal.
func NewScreen(w any) *Screen {
	if f, ok := w.(*os.File); ok && IsTerminal(f) {
		return &Screen{to: f}
	}
	return nil
}

// Show replaces the text, and cuts off what the terminal has no room for.
func (s *Screen) Show(text string) error {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if width, height, err := term.GetSize(int(s.to.Fd())); err == nil && width > 0 && height > 1 { // else nobody knows it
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
