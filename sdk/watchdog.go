package sdk

import (
	"fmt"
	"io"
	"os"

	"github.com/dbbasic/station/sdk/kernelside"
)

// watchLifeline exits the process when the kernel is gone. The kernel holds the write end of a pipe, which the
// operating system closes no matter how the kernel exits. There is no graceful shutdown, because every plugin must
// tolerate being killed at any time.
func watchLifeline() error {
	f, err := passed(kernelside.LifelineEnv)
	if err != nil {
		return err
	}
	if f == nil {
		return fmt.Errorf("%s is not set: the plugin and station versions do not match", kernelside.LifelineEnv)
	}
	go func() {
		// The kernel never writes to the pipe, so Copy returns only when the kernel has exited.
		_, _ = io.Copy(io.Discard, f)
		os.Exit(0)
	}()
	return nil
}
