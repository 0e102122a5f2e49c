package main

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
)

// devLog prints the output of the "station dev" stations, with the station's name before each line. Startup is verbose
// and has transient warnings, so its output is buffered and printed only if a station fails to become ready.
type devLog struct {
	ready chan struct{} // closed once all stations are ready

	mu    sync.Mutex
	to    io.Writer
	urls  []string // by station index; empty until that station is ready
	left  int      // number of stations that are not ready
	kept  []string
	tells bool // lines are printed instead of buffered in kept
}

func newDevLog(to io.Writer, n int) *devLog {
	return &devLog{ready: make(chan struct{}), to: to, urls: make([]string, n), left: n}
}

// copy logs the output of the station with index i until it ends.
func (l *devLog) copy(i int, from io.Reader) {
	lines := bufio.NewReader(from)
	for {
		line, err := lines.ReadString('\n')
		if line != "" {
			l.add(i, strings.TrimSuffix(line, "\n"))
		}
		if err != nil {
			return
		}
	}
}

// aboutScripts matches the log lines that report the result of saving a script.
var aboutScripts = regexp.MustCompile(` level=INFO msg="?(script|module|object) `)

func (l *devLog) add(i int, line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, url, ok := strings.Cut(line, " is ready at "); ok && l.urls[i] == "" {
		l.urls[i] = url
		if l.left--; l.left == 0 {
			l.kept, l.tells = nil, true
			close(l.ready)
		}
		return
	}
	named := fmt.Sprintf("%s | %s\n", stationName(i), line)
	switch {
	case !l.tells:
		l.kept = append(l.kept, named)
	// The other stations would only repeat the first one's lines about scripts.
	case l.left > 0, !strings.Contains(line, " level=INFO "), i == 0 && aboutScripts.MatchString(line):
		fmt.Fprint(l.to, named)
	}
}

// release prints the buffered log lines, and prints later ones directly until the stations are ready.
func (l *devLog) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprint(l.to, strings.Join(l.kept, ""))
	l.kept, l.tells = nil, true
}

// addresses returns a message that lists the stations' URLs.
func (l *devLog) addresses() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.urls[0][:strings.IndexAny(l.urls[0]+",", ",;")] // drop the rest of the readiness line
	text := "Commands in another terminal ask the first one after: export STATION_URL=" + first + "\n"
	for i, url := range l.urls {
		text += fmt.Sprintf("%s is ready at %s\n", stationName(i), url)
	}
	return text
}

func stationName(i int) string { return fmt.Sprintf("station%d", i+1) }
