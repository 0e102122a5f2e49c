package install

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	disk "github.com/dbbasic/station/sdk/storage/folder"
)

// unit is the systemd unit. The .deb and .rpm packages contain the same file.
//
//go:embed station.service
var unit []byte

const (
	tokenName    = "admin"         // the token that the login link belongs to
	startTimeout = 5 * time.Minute // applies only to a service that keeps running without becoming ready
	pollInterval = 250 * time.Millisecond
	logHint      = `run "sudo journalctl -u station -n 50" to see its log`
)

// step is one change to the machine.
type step struct {
	description string
	run         func(context.Context) error
}

func (in *installation) steps() []step {
	var steps []step
	if !in.hasUser {
		steps = append(steps, step{"Create the system user " + userName, createUser})
	}
	if in.recovered.dir != "" {
		steps = append(steps, step{"Prepare " + folder + " for the recovered station", reclaimFolder})
	}
	if in.recovered.hasData {
		steps = append(steps, step{"Move the recovered data to " + serviceData, in.moveData})
	}
	if in.recovered.variables != nil {
		steps = append(steps, step{"Move the recovered variables to " + environmentFile, in.moveVariables})
	}
	switch {
	case in.recovered.dir == ".":
		steps = append(steps, step{"Write " + SettingsFile + " and remove the station from the current folder", in.finishMove})
	case in.newSettings != nil:
		steps = append(steps, step{"Create " + folder + " with the settings file station.hcl", in.createFolder})
	default:
		steps = append(steps, step{"Keep the settings and data in " + folder, claimFolder})
	}
	binary := localBinary
	if in.packaged {
		binary = packagedBinary
		check := func(ctx context.Context) error { return in.validate(ctx, binary) }
		steps = append(steps, step{"Check the settings with " + binary, check})
	} else {
		steps = append(steps,
			step{"Check the settings and install this binary as " + binary, in.installBinary},
			step{"Write the systemd unit " + localUnit, installUnit})
	}
	createLink := func(ctx context.Context) (err error) {
		in.link, err = loginLink(ctx, binary)
		return err
	}
	return append(steps,
		step{"Enable and start (or restart) " + service, restart},
		step{fmt.Sprintf("Wait for the station to start and create a login link for the token %q", tokenName), createLink})
}

func createUser(ctx context.Context) error {
	group := "--user-group"
	if _, err := user.LookupGroup(userName); err == nil {
		group = "--gid=" + userName
	}
	// Use an absolute path because on Debian, PATH does not include /usr/sbin after "su".
	_, err := output(exec.CommandContext(ctx, "/usr/sbin/useradd", "--system", group, "--home-dir", folder, "--no-create-home",
		"--shell", "/usr/sbin/nologin", userName))
	return err
}

// serviceUser returns the user and group that the service runs as.
func serviceUser() (uid, gid int, err error) {
	u, err := user.Lookup(userName)
	if err != nil {
		return 0, 0, err
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	return uid, gid, errors.Join(uidErr, gidErr)
}

// claimFolder makes the service's user the owner of the folder and its contents, unless that user already owns the folder. systemd would do
// this for a StateDirectory when it starts the service, but that is too late: the settings are checked as the service's user before then.
func claimFolder(context.Context) error {
	uid, gid, err := serviceUser()
	if err != nil {
		return err
	}
	info, err := os.Stat(folder)
	if err != nil || int(info.Sys().(*syscall.Stat_t).Uid) == uid {
		return err
	}
	root, err := os.OpenRoot(folder) // symbolic links cannot lead outside the folder
	if err != nil {
		return err
	}
	defer root.Close() //nolint:errcheck // read-only
	err = fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		return root.Lchown(name, uid, gid)
	})
	if err != nil {
		return err
	}
	if err := os.Chmod(folder, 0o700); err != nil {
		return err
	}
	return os.Chown(folder, uid, gid) // last, so that an interrupted run is repeated
}

func (in *installation) createFolder(ctx context.Context) error {
	uid, gid, err := serviceUser()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	err = replaceFile(SettingsFile, in.newSettings, 0o600, func(staged string) error { return os.Lchown(staged, uid, gid) })
	if err != nil {
		return err
	}
	return claimFolder(ctx)
}

// installBinary replaces the installed binary with the running one, unless the running binary rejects the settings.
func (in *installation) installBinary(ctx context.Context) error {
	binary, err := os.ReadFile(in.self)
	if err != nil {
		return err
	}
	return replaceFile(localBinary, binary, 0o755, func(staged string) error { return in.validate(ctx, staged) })
}

func installUnit(context.Context) error { return replaceFile(localUnit, unit, 0o644, nil) }

// replaceFile creates or replaces a file atomically. If prepare is not nil, it is called with the path of the complete
// temporary file, and can prevent the replacement by returning an error.
func replaceFile(path string, content []byte, mode fs.FileMode, prepare func(staged string) error) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close())
	if err == nil && prepare != nil {
		err = prepare(f.Name())
	}
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return disk.Sync(filepath.Dir(path))
}

// validate checks the settings file together with the settings in the environment file.
func (in *installation) validate(ctx context.Context, binary string) error {
	cmd, err := stationCommand(ctx, binary, "config", "validate", SettingsFile)
	if err != nil {
		return err
	}
	cmd.Env = append(cmd.Env, settingVariables(string(in.environment()))...)
	if _, err := output(cmd); err != nil {
		return fmt.Errorf("%w\nthe service was not changed", err)
	}
	return nil
}

// settingVariables returns the STATION_ variables in a systemd environment file. It supports one variable per line, with
// optional quotes around the value.
func settingVariables(text string) []string {
	var variables []string
	for line := range strings.Lines(text) {
		name, value, ok := strings.Cut(line, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if !ok || !strings.HasPrefix(name, "STATION_") {
			continue
		}
		if len(value) >= 2 && (value[0] == '"' || value[0] == '\'') && value[len(value)-1] == value[0] {
			if value[0] == '"' {
				value = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, `$`, "\\`", "`").Replace(value)
			}
			value = value[1 : len(value)-1]
		}
		variables = append(variables, name+"="+value)
	}
	return variables
}

func restart(ctx context.Context) error {
	for _, args := range [][]string{{"daemon-reload"}, {"enable", service}, {"restart", service}} {
		if _, err := output(exec.CommandContext(ctx, "systemctl", args...)); err != nil {
			return err
		}
	}
	return nil
}

// isActive reports whether the service is running. It returns false while systemd waits to restart a failed service.
func isActive(ctx context.Context) bool {
	return exec.CommandContext(ctx, "systemctl", "is-active", "--quiet", service).Run() == nil
}

// loginLink waits for the station, creates the admin token if it is missing, and returns a login link for the token.
func loginLink(ctx context.Context, binary string) (string, error) {
	tokens, err := awaitTokens(ctx, binary)
	if err != nil {
		return "", err
	}
	if !slices.ContainsFunc(tokens, func(t apitypes.Token) bool { return t.Name == tokenName }) {
		// Discard the secret so that it does not end up in a terminal's history or a provisioning log.
		if _, err := runStation(ctx, binary, "token", "create", tokenName, "--can", "admin"); err != nil {
			return "", err
		}
	}
	link, err := runStation(ctx, binary, "token", "link", tokenName)
	return strings.TrimSpace(string(link)), err
}

// awaitTokens returns the station's tokens as soon as the station responds.
func awaitTokens(ctx context.Context, binary string) ([]apitypes.Token, error) {
	deadline := time.Now().Add(startTimeout)
	for {
		text, err := runStation(ctx, binary, "token", "ls", "--output", "json")
		switch {
		case err == nil:
			var list apitypes.TokenList
			err = json.Unmarshal(text, &list)
			return list.Tokens, err
		case !isActive(ctx) && ctx.Err() == nil:
			return nil, errors.New("the service failed to start; " + logHint)
		case time.Now().After(deadline):
			return nil, fmt.Errorf("%w\nthe station was not ready within %v; %s", err, startTimeout, logHint)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(pollInterval):
		}
	}
}

func runStation(ctx context.Context, binary string, args ...string) ([]byte, error) {
	cmd, err := stationCommand(ctx, binary, args...)
	if err != nil {
		return nil, err
	}
	return output(cmd)
}

// stationCommand returns a station command that runs in the service's folder. It runs as the service's user, not as root: that user can
// edit the settings, and the settings can name programs to start, so the user could otherwise gain root access. The environment is reset so
// that the caller's STATION_URL has no effect.
func stationCommand(ctx context.Context, binary string, args ...string) (*exec.Cmd, error) {
	uid, gid, err := serviceUser()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Args[0] = "station"
	cmd.Dir = folder
	cmd.Env = []string{"HOME=" + folder, "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	// Starting a new session denies the process access to root's terminal.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	return cmd, nil
}

// output runs a command and returns its standard output. An error includes everything that the command printed.
func output(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		message := fmt.Sprintf("%q failed: %v\n%s%s", strings.Join(cmd.Args, " "), err, stdout, &stderr)
		return nil, errors.New(strings.TrimSpace(message))
	}
	return stdout, nil
}
