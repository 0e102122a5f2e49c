package cli

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
)

// Outlive keeps a command running even if the process that reads its output blocks or exits. Without Outlive, a command
// exits quietly when that process does, as in "station logs ID | head -1".
func Outlive(cmd *cobra.Command) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // otherwise a write to a closed pipe kills the process
	root := cmd.Root()
	root.SetOut(newServiceLog(root.OutOrStdout()))
	root.SetErr(newServiceLog(root.ErrOrStderr()))
}

// lineTime is how long Write waits for a line to be written.
const lineTime = 200 * time.Millisecond

// ServiceLog is a lossy line writer. It drops lines while the reader is stopped (Ctrl-S on a terminal, SIGSTOP) or the
// disk is full, so that logging never stalls a call.
type ServiceLog struct {
	to   io.Writer
	busy chan struct{} // full while a line is being written
	lost atomic.Int64  // lines dropped since the last successful write
}

func newServiceLog(to io.Writer) *ServiceLog {
	return &ServiceLog{to: to, busy: make(chan struct{}, 1)}
}

// Write implements io.Writer. It expects one line per call, and never returns an error, because there is nowhere to
// report one.
func (l *ServiceLog) Write(line []byte) (int, error) {
	select {
	case l.busy <- struct{}{}:
	default:
		l.lost.Add(1)
		return len(line), nil
	}
	var out bytes.Buffer // a copy, because the caller may reuse line after Write returns
	lost := l.lost.Swap(0)
	if lost > 0 {
		slog.New(slog.NewTextHandler(&out, nil)).Warn("dropped log lines that could not be written", "lines", lost)
	}
	out.Write(line)
	written := make(chan struct{})
	go func() {
		if _, err := l.to.Write(out.Bytes()); err != nil {
			l.lost.Add(lost + 1)
		}
		<-l.busy
		close(written)
	}()
	select {
	case <-written:
	case <-time.After(lineTime):
	}
	return len(line), nil
}
