// Station serves Lua scripts as objects, each with its own state, log and URL.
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
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP so that the process outlives its terminal
		signal.Notify(signals, syscall.SIGHUP)
	}
	go handleSignals(signals, stop)
	return execute(ctx, os.Args[1:], os.Stdout, os.Stderr)
}

// handleSignals calls stop on the first signal. A second signal kills the process, no matter how soon that signal arrives.
// SIGHUP never counts as the second signal, because both the system and the shell send SIGHUP when a terminal closes.
func handleSignals(signals chan os.Signal, stop context.CancelFunc) {
	<-signals
	signal.Ignore(syscall.SIGHUP)
	signal.Stop(signals) // do this before calling stop, so that a signal sent during shutdown kills the process
	stop()
	for len(signals) > 0 { // resend the signals that arrived before signal.Stop
		again := <-signals
		if again == syscall.SIGHUP {
			continue
		}
		if self, err := os.FindProcess(os.Getpid()); err != nil || self.Signal(again) != nil {
			os.Exit(cli.Failed)
		}
	}
}
