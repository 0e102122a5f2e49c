package client

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/cmd/station/internal/release"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// RollbackCommand returns the rollback command. Without arguments, it selects its station as deploy does.
func RollbackCommand(own Locate, find FindProject) *cobra.Command {
	o := release.Options{Rollback: true}
	cmd := cli.Command("rollback", flags(), "yes discard message url remote config", func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return rollBackScript(cmd, args, own)
		}
		c, err := newCall(cmd, args, nil)
		if err != nil {
			return err
		}
		s := c.runner()
		s.Project, err = find(cmd)
		if err != nil {
			return err
		}
		o.Message, o.Discard = c.text("message"), c.is("discard")
		return s.Deploy(c.Context(), o)
	})
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "show the preview and change nothing")
	cmd.Flags().BoolVar(&o.Force, "force", false, "go back past a migration, risk the loss of instances, or overwrite a hotfix")
	cmd.Flags().Uint64Var(&o.Target, "deployment", 0, "reverse the rollback that was recorded as the deployment with this `number`")
	cmd.Flag("url").Usage = "station address: http://HOST:PORT or unix:PATH (default $" + URLVariable + ")"
	cmd.Args = cobra.ArbitraryArgs // rollBackScript checks them
	cmd.ValidArgsFunction = completeID(own)
	return cmd
}

// rollBackScript previews the rollback of one script or module, asks for confirmation, and applies it. With --yes, it skips the preview.
func rollBackScript(cmd *cobra.Command, args []string, own Locate) error {
	if len(args) != 2 || cmd.Flags().Changed("deployment") {
		return cli.Usage(`use "station rollback ID N" for one script, where N is a version from "station versions ID", ` +
			`or "station rollback" without arguments for the project's last deployment`)
	}
	name, version := args[0], strings.TrimLeft(args[1], "0") // JSON does not allow leading zeros
	object, err := objectPath(name)
	if err := cmp.Or(err, checkVersion(args[1])); err != nil {
		return err
	}
	c, err := newCall(cmd, args, own)
	if err != nil {
		return err
	}
	sent := apitypes.RollbackRequest{VersionID: json.Number(version), Message: c.text("message"), Force: c.is("force")}
	if c.is("dry-run") || !c.is("yes") {
		sent.DryRun = true
		if err := c.sendRollback(object, sent); err != nil {
			return err
		}
		if c.is("dry-run") {
			fmt.Fprintln(c.OutOrStdout(), "This was a dry run. Nothing was changed.")
			return nil
		}
		if err := c.confirm(fmt.Sprintf("Roll back %s to version %s?", name, version)); err != nil {
			return err
		}
	}
	sent.DryRun, sent.Discard = false, c.is("discard")
	return c.sendRollback(object, sent)
}

// sendRollback prints the result of a rollback, with the diff for a dry run and the reversal otherwise.
func (c *call) sendRollback(object string, sent apitypes.RollbackRequest) error {
	var done apitypes.RolledBack
	if err := c.do(request{method: http.MethodPost, path: object + "/rollback", json: sent}, &done); err != nil {
		return err
	}
	replaces := done.OldVersionID > 0 && !done.Unchanged
	if sent.DryRun && replaces {
		if err := c.showDiff(query(object+"/diff", "from", fmt.Sprint(done.OldVersionID), "to", sent.VersionID.String())); err != nil {
			return err
		}
	}
	if !sent.DryRun && !done.Unchanged {
		done.Message += fmt.Sprintf(", as version %d", done.NewVersionID)
	}
	fmt.Fprintf(c.OutOrStdout(), "%s: %s\n", c.arg(0), cli.Visible(done.Message, ""))
	c.runner().PrintNotes(done.Notes)
	if !sent.DryRun && replaces {
		c.runner().PrintReverse(fmt.Sprintf("station rollback %s %d", c.arg(0), done.OldVersionID))
	}
	return nil
}
