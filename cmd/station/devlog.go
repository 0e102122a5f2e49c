package main

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
)

// devLog prints what the stations of "station dev" write, in whole lines that begin with the station's name. A start has
// many lines, and warnings that pass. So they are kept until all stations are ready, and printed only if one is not.
type devLog struct {
	ready chan struct{} // closed once all stations are

	mu    sync.Mutex
	to    io.Writer
	urls  []string // of those that are ready, by number
	left  int      // how many are not
	kept  []string
	tells bool // nothing is kept any more
}

func newDevLog(to io.Writer, n int) *devLog {
	return &devLog{ready: make(chan struct{}), to: to, urls: make([]string, n), left: n}
}

// copy prints what station i writes, from 0, until it ends.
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

// aboutScripts matches lines that answer whoever saves a script.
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
	case l.left > 0, !strings.Contains(line, " level=INFO "), i == 0 && aboutScripts.MatchString(line): // the others follow the first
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

// addresses says where the stations answer.
func (l *devLog) addresses() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.urls[0][:strings.IndexAny(l.urls[0]+",", ",;")] // what else is said comes after one of these
	text := "Commands in another terminal ask the first one after: export STATION_URL=" + first + "\n"
	for i, url := range l.urls {
		text += fmt.Sprintf("%s is ready at %s\n", stationName(i), url)
	}
	return text
}

func stationName(i int) string { return fmt.Sprintf("station%d", i+1) }
