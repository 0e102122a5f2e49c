// Package install implements "station install", which sets up a station as a systemd service.
//
// The command first inspects the machine without changing it (inspect.go) and then runs a list of steps (steps.go). A dry run prints those
// steps instead. Every step is idempotent, so running the command again completes an interrupted installation.
package install

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// These names must match station.service and .goreleaser.yaml.
const (
	service         = "station.service"
	environmentFile = "/etc/station.env"
	userName        = "station"
	folder          = "/var/lib/station"

	// SettingsFile is the path of the service's settings file.
	SettingsFile = folder + "/station.hcl"

	// The unit is not installed in /etc/systemd/system. That folder is left for the operator's overrides, so an update never overwrites
	// them.
	localUnit      = "/usr/local/lib/systemd/system/" + service
	localBinary    = "/usr/local/bin/station"
	packagedUnit   = "/usr/lib/systemd/system/" + service
	packagedBinary = "/usr/bin/station"
	operatorUnit   = "/etc/systemd/system/" + service
)

const termsNotice = "The station obtains its certificates from Let's Encrypt and accepts the terms of service on your behalf:\n" +
	"https://letsencrypt.org/repository/"

// Options holds the inputs of Run and DryRun.
type Options struct {
	Name      string                 // the host name or IP address; empty to use the domain setting
	IsRunning func(data string) bool // reports whether a station is using a data folder
	Stderr    io.Writer
}

// Run installs or updates the service and prints a login link. It changes nothing if the machine does not meet the requirements.
func Run(ctx context.Context, stdout io.Writer, o Options) error {
	in, err := inspect(ctx, o)
	if err != nil {
		return err
	}
	if len(in.problems) > 0 {
		return errors.Join(append(in.problems, errUnchanged)...)
	}
	in.printNotes(stdout)
	syscall.Umask(0o022) // the caller's umask must not hide new folders from the service's user
	for _, s := range in.steps() {
		fmt.Fprintln(stdout, "-", s.description)
		if err := s.run(ctx); err != nil {
			return fmt.Errorf("%w\nfix the problem and run this command again to continue", err)
		}
	}
	fmt.Fprintf(stdout, "\nThe station is running. Open this link within 15 minutes to log in. It works only once:\n%s\n", in.link)
	return nil
}

// DryRun prints the steps that Run would take and writes any problems that would stop Run to o.Stderr. It does not need root.
func DryRun(ctx context.Context, stdout io.Writer, o Options) error {
	in, err := inspect(ctx, o)
	if err != nil {
		return err
	}
	in.printNotes(stdout)
	for _, s := range in.steps() {
		fmt.Fprintln(stdout, "-", s.description)
	}
	fmt.Fprintln(stdout, "\nThis was a dry run. Nothing was changed.")
	for _, problem := range in.problems {
		if !errors.Is(problem, errNotRoot) {
			cli.PrintError(o.Stderr, fmt.Errorf("the installation would fail: %w", problem))
		}
	}
	return nil
}

func (in *installation) printNotes(stdout io.Writer) {
	for _, note := range in.notes {
		fmt.Fprintf(stdout, "%s\n\n", note)
	}
}
