package cli

import (
	"context"
	"os/exec"
	"runtime"
	"syscall"
)

// Browse opens a URL in the user's browser. On some systems, it returns only when the browser exits.
func Browse(ctx context.Context, url string) error {
	program := "xdg-open"
	if runtime.GOOS == "darwin" {
		program = "open"
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), program, url)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // keep Ctrl-C from also killing the browser
	return cmd.Run()
}
