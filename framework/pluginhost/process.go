package pluginhost

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"

	goplugin "github.com/hashicorp/go-plugin"

	"github.com/dbbasic/station/sdk/plugin"
)

// environment lists the variables that every plugin inherits. Others are withheld because they may hold secrets.
var environment = []string{"HOME", "LANG", "LC_ALL", "TMPDIR", "TZ", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GOTRACEBACK", "GOCOVERDIR"}

// command builds the command for a plugin. The process inherits files, and finds each one's descriptor number in the
// environment variable that its key names.
func (h *Host) command(s Spec, files map[string]*os.File) *exec.Cmd {
	cmd := exec.Command(s.Command.Path, s.Command.Args...) //nolint:noctx // it outlives any context; the supervisor stops it
	// A transport gets half of the kernel's CPUs, because more would not increase throughput.
	if s.Kind == plugin.Transport {
		cmd.Env = append(cmd.Env, "GOMAXPROCS="+strconv.Itoa(max(1, h.processors/2)))
	}
	for _, name := range slices.Concat(environment, s.Command.Env) { // if a name occurs twice, the last value wins
		if v, ok := os.LookupEnv(name); ok {
			cmd.Env = append(cmd.Env, name+"="+v)
		}
	}
	cmd.Env = append(cmd.Env, goplugin.EnvUnixSocketDir+"="+h.run.path)
	for name, f := range files {
		if f != nil {
			cmd.ExtraFiles = append(cmd.ExtraFiles, f)
			cmd.Env = append(cmd.Env, name+"="+strconv.Itoa(2+len(cmd.ExtraFiles)))
		}
	}
	// With a separate process group, a terminal's interrupt reaches only the kernel, which stops its plugins
	// gracefully.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	endWithParent(cmd.SysProcAttr)
	return cmd
}

// check verifies that the program is a regular file with the expected checksum.
func (c Command) check() error {
	info, err := os.Stat(c.Path)
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular(): // opening a pipe would block, and reading a device might never end
		return fmt.Errorf("%s is no program: it is no regular file", c.Path)
	case c.SHA256 == "":
		return nil
	}
	want, err := hex.DecodeString(c.SHA256)
	if err != nil || len(want) != sha256.Size {
		return fmt.Errorf("its checksum %q is no SHA-256: write %d hex digits, as sha256sum prints them", c.SHA256, 2*sha256.Size)
	}
	sum := sha256.New()
	same, err := (&goplugin.SecureConfig{Checksum: want, Hash: sum}).Check(c.Path)
	if err == nil && !same {
		err = fmt.Errorf("%s is not the program that the configuration names, and is not run: its SHA-256 is %x, not %x",
			c.Path, sum.Sum(nil), want)
	}
	return err
}
