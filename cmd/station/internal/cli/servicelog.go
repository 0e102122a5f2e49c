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

// Outlive makes a command go on whatever becomes of those who read what it prints. Any
// other command ends quietly when its reader does, as in "station logs ID | head -1".
func Outlive(cmd *cobra.Command) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // else a write to a closed pipe ends the process
	root := cmd.Root()
	root.SetOut(newServiceLog(root.OutOrStdout()))
	root.SetErr(newServiceLog(root.ErrOrStderr()))
}

// lineTime is how long a line may wait for the reader of the log.
const lineTime = 200 * time.Millisecond

// ServiceLog writes lines that nobody has to read. While the reader is stopped (Ctrl-S on
// a terminal, SIGSTOP), or the disk is full, lines are left out: a call that logs
// something must not wait for that.
type ServiceLog struct {
	to   io.Writer
	busy chan struct{} // full while a line is being written
	lost atomic.Int64  // lines that were left out since one was written
}

func newServiceLog(to io.Writer) *ServiceLog {
	return &ServiceLog{to: to, busy: make(chan struct{}, 1)}
}

// Write implements io.Writer. It takes one line, and reports no error: there is nobody to
// tell it to.
func (l *ServiceLog) Write(line []byte) (int, error) {
	select {
	case l.busy <- struct{}{}:
	default:
		l.lost.Add(1)
		return len(line), nil
	}
	var out bytes.Buffer // the caller may change line when this has returned
	lost := l.lost.Swap(0)
	if lost > 0 {
		slog.New(slog.NewTextHandler(&out, nil)).Warn("lines of this log were left out, since they could not be written", "lines", lost)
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
