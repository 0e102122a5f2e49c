package client

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/backup/schedule"
	"github.com/dbbasic/station/framework/model/instance"
)

const (
	restorePath     = "/api/restore"
	maxRestoreEvent = 256 << 20 // in bytes; the first and the last event list every object
)

// buildRestore returns "station restore" and "station rename".
func buildRestore(own Locate) []*cobra.Command {
	f := flags()
	f.String("from", "", "restore from this backup `FILE` (- for standard input)")
	f.String("backup", "", "restore from a backup that the station keeps: latest, an ID from \"station backup ls\", "+
		"or the newest one from this `time` or earlier, such as '2026-01-31 14:00' or 2d")
	f.String("as", "", "restore the selection as a copy with this `ID` or wildcard, leaving the original unchanged")
	f.Bool("accounts", false,
		"take the backup's accounts and delete newer ones; old credentials and removed users return")
	f.Bool("dry-run", false, "show the preview and change nothing")
	f.Lookup("discard").Usage = "restore even if the data that it replaces cannot be saved first"
	f.Lookup("force").Usage = "accept lost state, replace another tenant, or restore a script that does not fit the instances that stay"
	return build(own, f, []command{
		{"restore", "from backup as accounts dry-run yes discard force", restoreBackup},
		{"rename", "dry-run yes", rename},
	})
}

func rename(c *call) error {
	object, err := objectPath(c.arg(0))
	if err != nil {
		return err
	}
	path, out := query(object+"/rename", "to", c.arg(1)), c.OutOrStdout()
	preview := func(plan *apitypes.RestoreResult) {
		moved := slices.DeleteFunc(slices.Clone(plan.Objects), func(o apitypes.RestoredObject) bool { return o.Deleted })
		if len(moved) == 0 {
			fmt.Fprintf(out, "On %s, an interrupted rename has already moved the data. It will be finished.\n", c.at)
			return
		}
		fmt.Fprintf(out, "On %s, %s will become %s, with %s.\n", c.at, c.arg(0), c.arg(1),
			cli.Counted(len(moved)-1, "mounted instance", "mounted instances"))
		fmt.Fprintln(out, "Writes are refused meanwhile. The old name is retired, and messages to it are forwarded.")
		c.printRestoreNotes(plan)
	}
	if c.is("dry-run") || !c.is("yes") {
		plan, err := c.sendRestore(query(path, "dry_run", "true"), nil)
		if err != nil {
			return err
		}
		preview(plan)
		if c.is("dry-run") {
			fmt.Fprintln(out, "Nothing was changed.")
			return nil
		}
		if err := c.confirm("Rename it?"); err != nil {
			return err
		}
		preview = func(*apitypes.RestoreResult) {}
	}
	result, err := c.sendRestore(path, preview)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "Renamed %s to %s.\n", c.arg(0), c.arg(1))
	c.printRestoreNotes(result)
	c.runner().PrintReverse(result.Reverse)
	return nil
}

func restoreBackup(c *call) error {
	path, once, err := c.restoreQuery()
	if err != nil {
		return err
	}
	replace, preview := c.is("yes"), c.printPreview
	if c.is("dry-run") || !replace && !once {
		plan, err := c.sendRestore(query(path, "dry_run", "true"), nil)
		if err != nil {
			return err
		}
		c.printPreview(plan)
		if c.is("dry-run") {
			fmt.Fprintln(c.OutOrStdout(), "Nothing was changed.")
			return c.reportMissing(plan)
		}
		preview = func(*apitypes.RestoreResult) {}
		replace = slices.ContainsFunc(plan.Objects, func(o apitypes.RestoredObject) bool { return o.Replaced })
		if replace {
			if err := c.confirm("Restore this backup?"); err != nil {
				return err
			}
		}
	}
	if replace {
		path = query(path, "replace", "true")
	}
	result, err := c.sendRestore(path, preview)
	if f, ok := errors.AsType[*failure](err); ok && f.body.Code == "object_exists" {
		return fmt.Errorf("%w To do so, pass --yes", err)
	} else if err != nil {
		return err
	}
	c.printRestored(c.OutOrStdout(), result)
	c.printRestoreNotes(result)
	if result.Reverse != "" {
		c.runner().PrintReverse(result.Reverse)
	}
	return c.reportMissing(result)
}

// restoreQuery checks the command line, and returns the path of the restore request. once is set if the backup is a stream, which can be
// read only once.
func (c *call) restoreQuery() (path string, once bool, err error) {
	if err := c.checkSelector("from"); err != nil {
		return "", false, err
	}
	path = restorePath
	if len(c.args) > 0 {
		path = query(path, "object", c.arg(0))
	}
	if c.Flags().Changed("as") {
		if err := instance.Selector(c.text("as")).Check(); err != nil {
			return "", false, cli.Exit(cli.Misused, err)
		}
		path = query(path, "as", c.text("as"))
	}
	path = c.withSwitches(path, "accounts", "discard", "force")
	switch {
	case c.Flags().Changed("from") == c.Flags().Changed("backup"):
		return "", false, cli.Usage(`specify either --from FILE or --backup TIME|latest|ID; to take back wrong writes, use "station undo"`)
	case c.Flags().Changed("from"):
		info, err := os.Stat(c.text("from"))
		return path, c.text("from") == "-" || err == nil && !info.Mode().IsRegular(), nil
	case schedule.IsReplaced(c.text("backup")): // works even while the destination cannot be listed
		return query(path, "backup_id", c.text("backup")), false, nil
	}
	b, err := c.selectBackup()
	if err != nil {
		return "", false, err
	}
	fmt.Fprintf(c.ErrOrStderr(), "Selected the backup of %s (%s).\n", backupTime(b), cli.Size(b.Size))
	return query(path, "backup_id", b.BackupID), false, nil
}

// sendRestore sends a restore request, with the backup if --from is set. preview is as for awaitRestore.
func (c *call) sendRestore(path string, preview func(*apitypes.RestoreResult)) (*apitypes.RestoreResult, error) {
	c.waitForever() // the station responds only after it has checked the whole backup
	if !c.Flags().Changed("from") {
		return c.awaitRestore(request{method: http.MethodPost, path: path}, preview)
	}
	in, err := c.input(c.text("from"))
	if err != nil {
		return nil, err
	}
	defer in.Close() //nolint:errcheck // read-only
	sent := cli.NewProgress(c.ErrOrStderr(), "Uploading", sizeOf(in))
	defer sent.Clear()
	return c.awaitRestore(request{
		method: http.MethodPut,
		path:   path,
		header: http.Header{"Content-Type": {tarType}, "Expect": {"100-continue"}},
		body:   io.TeeReader(in, sent),
		size:   sizeOf(in),
		sent:   sent,
	}, preview)
}

// awaitRestore sends a restore request and shows the progress until the result arrives. It calls preview with the plan, unless
// the request is a dry run.
func (c *call) awaitRestore(r request, preview func(*apitypes.RestoreResult)) (*apitypes.RestoreResult, error) {
	resp, err := c.open(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	if r.sent != nil {
		r.sent.Clear()
	}
	saving, restoring := cli.NewProgress(io.Discard, "", 0), cli.NewProgress(io.Discard, "", 0)
	var replicating *cli.Progress
	defer func() {
		saving.Clear()
		restoring.Clear()
		if replicating != nil {
			replicating.Clear()
		}
	}()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxRestoreEvent)
	for lines.Scan() {
		data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
		var e apitypes.RestoreEvent
		if !ok || json.Unmarshal(data, &e) != nil { // a blank line, or a line that was cut off
			continue
		}
		switch {
		case e.Error != nil:
			return nil, &failure{body: *e.Error}
		case e.Result != nil:
			return e.Result, nil
		case e.Preview != nil:
			preview(e.Preview)
			saving = cli.NewProgress(c.ErrOrStderr(), "Preparing", int64(e.Total))
			restoring = cli.NewProgress(c.ErrOrStderr(), "Restoring", int64(e.Total))
		case e.Saving:
			saving.Set(int64(e.Done))
		case e.Replicating:
			if replicating == nil {
				replicating = cli.NewProgress(c.ErrOrStderr(), "Replicating", int64(e.Total))
			}
			replicating.Set(int64(e.Done))
		default:
			restoring.Set(int64(e.Done))
		}
	}
	return nil, cli.Exit(cli.Unreachable, errors.New("the connection ended before the restore finished; "+
		`if the station is still running, it continues the restore and records the outcome in "station audit"; `+
		"otherwise start the station and run the command again"))
}

// printPreview prints what a restore will do.
func (c *call) printPreview(plan *apitypes.RestoreResult) {
	var created, replaced, deleted, remnants []string
	for _, o := range plan.Objects {
		switch {
		case o.Deleted && !o.Replaced:
			remnants = append(remnants, string(o.ObjectID))
		case o.Deleted:
			deleted = append(deleted, string(o.ObjectID))
		case o.Replaced:
			replaced = append(replaced, string(o.ObjectID))
		default:
			created = append(created, string(o.ObjectID))
		}
	}
	out := c.OutOrStdout()
	fmt.Fprintf(out, "On %s, restoring the backup of %s will:\n", c.at, time.Time(plan.BackupTime).Format(time.RFC3339))
	list := func(verb string, names []string) {
		if len(names) > 0 {
			fmt.Fprintf(out, "  %s %s: %s\n", verb, cli.Counted(len(names), "object", "objects"), someOf(names))
		}
	}
	list("create", created)
	list("replace", replaced)
	list("delete", deleted)
	list("restore only the messages or retired names of", remnants)
	fmt.Fprintln(out, "Changes that were made after the backup are not in it.")
	if len(replaced)+len(deleted) > 0 {
		fmt.Fprintln(out, "The current data is saved first, and kept for 7 days.")
	}
	c.printRestoreNotes(plan)
	if len(plan.Missing) > 0 {
		c.warn("the backup lacks data, such as that of " + cli.Visible(plan.Missing[0].Name, ""))
	}
}

func (c *call) printRestored(w io.Writer, result *apitypes.RestoreResult) {
	var removed, renumbered, paused []string
	var restored, replaced, deleted int
	for _, o := range result.Objects {
		name := string(o.ObjectID)
		if !o.Deleted {
			restored++
		}
		if o.Replaced && o.Deleted {
			deleted++
		} else if o.Replaced {
			replaced++
		}
		if o.Removed {
			removed = append(removed, name)
		}
		if o.RenumberedBy > 0 {
			renumbered = append(renumbered, fmt.Sprintf("%s +%d", name, o.RenumberedBy))
		}
		if o.PausedJobs > 0 {
			paused = append(paused, name)
		}
	}
	fmt.Fprintf(w, "Restored %s from the backup of %s", cli.Counted(restored, "object", "objects"),
		time.Time(result.BackupTime).Format(time.RFC3339))
	if replaced > 0 {
		fmt.Fprintf(w, ", replacing %d", replaced)
	}
	if deleted > 0 {
		fmt.Fprintf(w, ", and deleted %d", deleted)
	}
	fmt.Fprintln(w, ".")
	var written, kept []string
	for _, m := range result.Modules {
		if m.Kept {
			kept = append(kept, m.Path)
		} else {
			written = append(written, m.Path)
		}
	}
	note := func(format string, names []string) {
		if len(names) > 0 {
			fmt.Fprintln(w, c.withTarget(fmt.Sprintf(format, someOf(names))))
		}
	}
	note("Restored modules: %s.", written)
	note("Kept this station's modules: %s. The restored objects use the module versions from the backup.", kept)
	note("Restored without a script, as in the backup: %s.", removed)
	note("Renumbered versions, because the earlier numbers were in use: %s.", renumbered)
	for _, o := range result.Objects {
		note(cli.Visible(string(o.ObjectID), "")+" does not serve %s because the object is a copy or the host name is already in use.",
			o.WithheldHosts)
	}
	note(`Jobs are paused until you run "station jobs resume ID" or "station jobs resume --all": %s.`, paused)
}

// printRestoreNotes prints the warnings of a plan or a result.
func (c *call) printRestoreNotes(result *apitypes.RestoreResult) {
	var notes []apitypes.DeployNote
	for _, warning := range result.Warnings {
		notes = append(notes, apitypes.DeployNote{Warning: true, Message: warning})
	}
	for _, o := range result.Objects {
		notes = append(notes, o.Notes...)
	}
	if more := len(notes) - maxRefusals; more > 1 {
		notes = append(notes[:maxRefusals], apitypes.DeployNote{Warning: true, Message: fmt.Sprintf("There are %d more warnings.", more)})
	}
	c.runner().PrintNotes(notes)
}

// reportMissing is reportIncomplete for the selected objects.
func (c *call) reportMissing(result *apitypes.RestoreResult) error {
	var m backup.Manifest
	for _, f := range result.Missing {
		m.Failed = append(m.Failed, backup.Failure{Name: f.Name, Error: f.Message, Lost: f.Lost})
	}
	return c.reportIncomplete(m)
}

// someOf lists the first few names.
func someOf(names []string) string {
	const limit = 10
	list := cli.Visible(strings.Join(names[:min(len(names), limit)], ", "), "")
	if len(names) > limit {
		list += fmt.Sprintf(" and %d more", len(names)-limit)
	}
	return list
}
