package main

import (
	"context"
	"log/slog"
	"net"
	"os/exec"
	"runtime"
	"syscall"

	"github.com/dbbasic/station/framework/server/config"
)

// consoleAt returns the console's URL, or "" if a browser cannot reach the station, as with a Unix socket.
func consoleAt(transports []config.Plugin, at []net.Addr) string {
	for i, t := range transports {
		if tcp, ok := at[i].(*net.TCPAddr); ok && t.Name == "http" && !t.Serving.ObjectsOnly {
			return "http://" + tcp.String() + "/console/"
		}
	}
	return ""
}

// openConsole opens the console in the user's browser. A failure is only logged.
func openConsole(ctx context.Context, log *slog.Logger, address string) {
	if address == "" {
		log.Warn("ignoring --open: the console needs an HTTP listener on a TCP address such as 127.0.0.1:8001")
		return
	}
	program := "xdg-open"
	if runtime.GOOS == "darwin" {
		program = "open"
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), program, address)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // keep Ctrl-C from also killing the browser
	go func() {
		if err := cmd.Run(); err != nil {
			log.Warn("cannot open the console in a browser", "address", address, "error", err)
		}
	}()
}
