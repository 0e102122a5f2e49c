package client

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/cmd/station/internal/release"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// FindProject returns the project that the flags and the working directory select.
type FindProject func(cmd *cobra.Command) (release.Project, error)

// DeployCommands returns the deploy, pull and deployments commands. They use the linked station even without --remote.
func DeployCommands(find FindProject) []*cobra.Command {
	inProject := func(run func(*call, *release.Runner) error) func(*call) error {
		return func(c *call) (err error) {
			s := c.runner()
			s.Project, err = find(c.Command)
			if err == nil {
				err = c.checkFolder(s.Project)
			}
			if err != nil {
				return err
			}
			return run(c, s)
		}
	}
	return build(nil, deployFlags(), []command{
		{"deploy", "scripts dry-run yes prune force discard message", inProject(deploy)},
		{"pull", "scripts yes", inProject(func(c *call, s *release.Runner) error { return s.Pull(c.Context()) })},
		{"deployments", "output limit", printDeployments},
	})
}

func deployFlags() *pflag.FlagSet {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	Flags(f)
	f.Lookup("url").Usage = "station address (default $" + URLVariable + ", or the station that this folder is linked to)"
	f.Lookup("remote").Hidden = true // the linked station is the default
	cli.OutputFlag(f)
	f.String("config", "", "path to the project's settings file")
	f.String("scripts", "", "path to the project's scripts `folder`")
	f.Bool("dry-run", false, "show the plan and run the checks, but change nothing")
	f.BoolP("yes", "y", false, "answer yes instead of asking")
	f.Bool("prune", false, "remove scripts and static files that were deployed earlier and are no longer in the project")
	f.Bool("force", false, "overwrite changes made on the station, take over another project's files, or go back past a migration")
	f.Bool("discard", false, discardUsage)
	f.StringP("message", "m", "", "description of the deployment (default: the subject of the Git commit)")
	f.Uint16P("limit", "n", 10, "maximum number of recent deployments to show (0 for all)")
	return f
}

func (c *call) runner() *release.Runner {
	return &release.Runner{
		Station: releaseAPI{c}, Address: c.at, Flags: c.targetFlags(), Out: c.OutOrStdout(), Err: c.ErrOrStderr(), Confirm: c.confirm,
		WithFlags: c.withTarget,
	}
}

// checkFolder returns an error if the command runs in a subfolder of a linked project. Pulling there would create a second project inside
// the first.
func (c *call) checkFolder(p release.Project) error {
	if _, err := os.Stat(p.Scripts); err == nil || !c.linked {
		return nil
	}
	if _, err := os.Stat(filepath.Join(p.Dir, filepath.Base(c.from))); err == nil {
		return nil
	}
	return cli.Usage("there is no folder %s here; run the command in the project's folder, %s", p.Scripts, filepath.Dir(c.from))
}

// releaseAPI implements release.Station.
type releaseAPI struct{ c *call }

// Get implements release.Station.
func (a releaseAPI) Get(path string, result any) error { return a.c.getJSON(path, result) }

// Post implements release.Station.
func (a releaseAPI) Post(path string, body, result any) error {
	return a.c.do(request{method: http.MethodPost, path: path, json: body}, result)
}

// PostTar implements release.Station.
func (a releaseAPI) PostTar(path string, archive io.Reader, result any) error {
	header := http.Header{"Content-Type": {tarType}, "Expect": {"100-continue"}}
	return a.c.do(request{method: http.MethodPost, path: path, header: header, body: archive}, result)
}

func deploy(c *call, s *release.Runner) error {
	o := release.Options{DryRun: c.is("dry-run"), Prune: c.is("prune"), Force: c.is("force"), Discard: c.is("discard")}
	o.Message = c.text("message")
	return s.Deploy(c.Context(), o)
}

func printDeployments(c *call) error {
	if len(c.args) > 0 {
		return printDeployment(c)
	}
	var list apitypes.DeploymentList
	all, err := c.decodePages(release.DeploymentsPath, "deployments", &list)
	if err != nil {
		return err
	}
	if c.text("output") == cli.JSON {
		return c.printList(all, "")
	}
	if c.text("output") == cli.Table {
		fmt.Fprintf(c.ErrOrStderr(), "Deployments on %s\n", c.at)
	}
	rows := cli.NewRows(c.Command, slices.Clone(release.Columns)...)
	for _, d := range list.Deployments {
		rows.Add(release.Cells(&d)...)
	}
	return rows.Flush()
}

// printDeployment prints one deployment and its diff.
func printDeployment(c *call) error {
	n, err := strconv.ParseUint(c.arg(0), 10, 64)
	if err != nil || n == 0 {
		return cli.Usage(`%q is not a deployment's number; "station deployments" lists them`, c.arg(0))
	}
	path := fmt.Sprintf("%s/%d", release.DeploymentsPath, n)
	switch c.text("output") {
	case cli.JSON:
		return c.show(path)
	case cli.TSV:
		return cli.Usage("a single deployment cannot be printed as tsv; use -o json")
	}
	var found apitypes.DeploymentResponse
	if err := c.getJSON(path, &found); err != nil {
		return err
	}
	c.runner().PrintRecord(&found.Deployment)
	return c.showDiff(path + "/diff")
}
