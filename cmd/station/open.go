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

// consoleAt gives the address of the console. It is empty for a station that no browser can ask, such as one on a socket.
func consoleAt(transports []config.Plugin, at []net.Addr) string {
	for i, t := range transports {
		if tcp, ok := at[i].(*net.TCPAddr); ok && t.Name == "http" && !t.Serving.ObjectsOnly {
			return "http://" + tcp.String() + "/console/"
		}
	}
	return ""
}

// openConsole has the user's browser open the console. Where that fails, the station serves all the same.
func openConsole(ctx context.Context, log *slog.Logger, address string) {
	if address == "" {
		log.Warn("--open opens nothing: a browser needs the transport \"http\" at an address such as 127.0.0.1:8001")
		return
	}
	program := "xdg-open"
	if runtime.GOOS == "darwin" {
		program = "open"
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), program, address)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // else the Ctrl-C that ends the station also ends a browser that this has started
	go func() {
		if err := cmd.Run(); err != nil {
			log.Warn("no browser has opened the console: open it yourself", "address", address, "error", err)
		}
	}()
}
