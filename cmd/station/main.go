// Station runs objects: Lua scripts with state, a log and an address.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

func main() { os.Exit(run()) }

func run() int {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // else nohup has started it, so that it outlives its terminal
		signal.Notify(signals, syscall.SIGHUP)
	}
	go endBy(signals, stop)
	return execute(ctx, os.Args[1:], os.Stdout, os.Stderr)
}

// endBy stops at the first signal, and has the second end the process at once, as if there were no handler, however soon
// it comes. A hangup is never the second: when a terminal closes, the system sends one, and the shell another.
func endBy(signals chan os.Signal, stop context.CancelFunc) {
	<-signals
	signal.Ignore(syscall.SIGHUP)
	signal.Stop(signals) // whoever sees that the process stops can end it with a signal
	stop()
	for len(signals) > 0 { // they came before there was no handler
		again := <-signals
		if again == syscall.SIGHUP {
			continue
		}
		if self, err := os.FindProcess(os.Getpid()); err != nil || self.Signal(again) != nil {
			os.Exit(cli.Failed)
		}
	}
}
