package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/sdk/id"
)

// addressFile is the file in a data folder that says where its station answers the operator. The
// station locks it for as long as it lives: the port of one that has ended may be another's by now.
const addressFile = "address"

// writeAddress has the commands for a data folder find the station that runs on it. The lock ends
// with the file that it gives.
func writeAddress(c *config.Config, at []net.Addr) (*os.File, error) {
	address := ""
	for i, t := range c.Transports {
		if t.Name != "http" || t.Serving.ObjectsOnly || at[i] == nil {
			continue
		}
		address = "http://" + at[i].String()
		if at[i].Network() == "unix" {
			path, err := filepath.Abs(at[i].String())
			if err != nil {
				return nil, err
			}
			address = "unix:" + path
		}
		break
	}
	f, err := os.OpenFile(filepath.Join(c.Data, addressFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if _, err = f.WriteString(address + "\n"); err == nil {
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX) // a command that looks at the lock has it for a moment
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// ownStation says where the station answers that runs on the data folder of the settings, and which
// file says so. It is never the station of another folder.
func ownStation(cmd *cobra.Command) (at, from string, err error) {
	over := map[string]config.Override{}
	if data := os.Getenv("STATION_DATA"); data != "" { // the other settings do not count here, and --data of "station run" is its body
		over["data"] = config.Override{Value: data, From: config.Variable, At: "STATION_DATA"}
	}
	c, err := readConfig(cmd, config.Sources{Over: over})
	if err != nil {
		return "", "", err
	}
	from = filepath.Join(c.Data, addressFile)
	f, err := os.Open(from)
	if err == nil {
		defer f.Close() //nolint:errcheck // it was only read
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
	}
	switch {
	case err == nil || errors.Is(err, fs.ErrNotExist):
		return "", "", cli.Exit(cli.Unreachable, fmt.Errorf("no station runs on the data folder %s: start one with \"station serve\", or name another with --url, such as http://%s", c.Data, config.DefaultListen))
	case !errors.Is(err, syscall.EWOULDBLOCK):
		return "", "", fmt.Errorf("which station runs on the data folder cannot be seen; name it with --url: %w", err)
	}
	text, err := io.ReadAll(f)
	if at = strings.TrimSpace(string(text)); err == nil && at == "" {
		err = cli.Usage("the station on the data folder %s has no transport \"http\" for you: say with --url where it answers", c.Data)
	}
	return at, from, err
}

// siteAddress says where a browser on this machine finds an object's website: at the station of the data folder, or
// where that will answer.
func siteAddress(cmd *cobra.Command, object id.Object) (string, error) {
	at, _, err := ownStation(cmd)
	if err != nil {
		c, err := loadConfig(cmd)
		if err != nil {
			return "", err
		}
		if i := slices.IndexFunc(c.Transports, func(t config.Plugin) bool { return t.Name == "http" && !t.Serving.ObjectsOnly }); i >= 0 {
			at = c.Transports[i].Listen.Text
		}
	}
	host := string(object) + ".localhost"
	if _, port, err := net.SplitHostPort(strings.TrimPrefix(at, "http://")); err == nil { // a unix socket has none
		host = net.JoinHostPort(host, port)
	}
	return "http://" + host, nil
}
