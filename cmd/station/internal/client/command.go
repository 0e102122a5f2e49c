package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/id"
)

// command is a command that talks to a running station. To add one, add a row to the table for its topic and describe
// it in cli/manual.txt.
type command struct {
	name  string
	flags string // in the format of cli.Command
	run   func(*call) error
}

// Commands returns the commands that talk to a running station. They use own to find the station if no address is
// given.
func Commands(own Locate) []*cobra.Command {
	return append(build(own, slices.Concat(objectCommands, memberCommands)),
		cli.Group("jobs", "See what objects do by themselves, and steer it", build(own, jobCommands)...),
		cli.Group("state", "Look at the state of an object, or change it", build(own, stateCommands)...),
		cli.Group("files", "Look at the files of an object, or change them", build(own, filesCommands)...),
		cli.Group("cluster", "Found or mend a cluster of stations", build(own, clusterCommands)...),
		cli.Group("conflicts", "List and resolve replication conflicts", build(own, conflictCommands)...),
		cli.Group("plugin", "See the plugins of a station", build(own, pluginCommands)...),
	)
}

func build(own Locate, table []command) (commands []*cobra.Command) {
	for _, row := range table {
		cmd := cli.Command(row.name, flags(), row.flags+" url config", func(cmd *cobra.Command, args []string) error {
			c, err := newCall(cmd, args, own)
			if err == nil && strings.Contains(cmd.Use, " ID") {
				c.object, err = objectPath(args[0])
			}
			if err != nil {
				return err
			}
			return row.run(c)
		})
		cmd.ValidArgsFunction = completeID(own)
		commands = append(commands, cmd)
	}
	return commands
}

// flags returns all flags that the command tables refer to.
func flags() *pflag.FlagSet {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	Flags(f)
	cli.OutputFlag(f)
	f.String("config", "", "file with the station's settings, which name its data folder")
	f.BoolP("yes", "y", false, "do not ask")
	f.Bool("force", false, "overwrite an existing file; with --live, replay a call again")
	f.Uint16P("limit", "n", 0, "at most so many, the newest; 0 for all")
	f.Bool("text", false, "the value is a text, written without the quotes and escapes of JSON")
	f.String("type", "", "content `type` of the file, such as text/plain")

	f.BoolP("long", "l", false, "what each object takes on disk, and how much room there is")

	f.StringP("data", "d", "", "`body` of JSON, @FILE for that of a file, - for the standard input")
	f.String("draft", "", "`script` that runs instead of the object's: FILE, or - for the standard input")
	f.StringArray("reply", nil, "`answer` for a request that the script sends: [STATUS] BODY; the first one for the first request")
	f.Bool("live", false, "for real: the object changes what it changes")
	f.Bool("visitor", false, "as a visitor, not as an operator")
	f.String("job", "", "the name of a job, which runs as if it were due")
	f.BoolP("include", "i", false, "print the status and the headers too")

	f.String("version", "", "`number` of the version, instead of the one in service")
	f.String("if-match", "", "`hash` that the newest version must have, else nothing is changed")
	f.String("author", "", "who made the version")
	f.StringP("message", "m", "", "what the version changes")

	f.Bool("errors", false, "only calls that failed")
	f.BoolP("follow", "f", false, "go on with what is written, until interrupted")
	f.StringP("query", "q", "", "entries with this `text` alone, in the message or a field")
	f.String("sort", "errors", "which objects come first: those with most `errors`, the slow or the busy ones")
	f.Bool("once", false, "print the stats once, even on a terminal")
	f.String("since", "", "only what happened from this `time` on: 2026-01-31T12:00:00Z, or 90m, 12h or 7d ago")
	f.String("until", "", "entries before this `time`, written like that of --since")
	f.String("level", "", "entries of these levels alone: DEBUG, INFO, WARNING, ERROR, CRITICAL, separated by commas")

	f.String("cluster-listen", "", "`HOST:PORT` at which the other stations reach this one (default 0.0.0.0:8002)")
	f.String("advertise", "", "`HOST:PORT` at which they find it, where that is not this machine's own address")
	f.Bool("undo", false, "let the station get objects again")
	return f
}

// completeID returns a shell completion function for an object ID in the first argument. It queries the running station
// with a timeout of half a second.
func completeID(own Locate) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begun string) (ids []cobra.Completion, _ cobra.ShellCompDirective) {
		if len(args) > 0 || !idFirst.MatchString(cmd.Use) {
			return nil, cobra.ShellCompDirectiveDefault
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), 500*time.Millisecond)
		defer cancel()
		cmd.SetContext(ctx)
		var found apitypes.ObjectList
		if c, err := newCall(cmd, args, own); err == nil {
			_ = c.ask(query(objectsPath, "limit", "1000", "prefix", begun), &found) // on error there are no completions
		}
		for _, o := range found.Objects {
			if _, err := id.ParseObject(string(o.ObjectID)); err == nil { // other characters could be special to the shell
				ids = append(ids, string(o.ObjectID))
			}
		}
		return ids, cobra.ShellCompDirectiveNoFileComp
	}
}

// idFirst matches the usage line of a command whose first argument is an object ID.
var idFirst = regexp.MustCompile(`^\S+ \[?(ID|OBJECT)\b`)

// arg returns argument i, or "" if it is missing.
func (c *call) arg(i int) string {
	if i < len(c.args) {
		return c.args[i]
	}
	return ""
}

// text returns the value of a string flag.
func (c *call) text(flag string) string { return cli.Text(c.Command, flag) }

// limit returns the value of --limit.
func (c *call) limit() int {
	n, _ := c.Flags().GetUint16("limit")
	return int(n)
}

// is returns the value of a boolean flag.
func (c *call) is(flag string) bool { return cli.Is(c.Command, flag) }

// show prints the JSON response to a GET of path.
func (c *call) show(path string) error {
	resp, err := c.open(request{path: path})
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	return cli.PrintJSON(c.OutOrStdout(), resp.Body)
}

// change sends a request that changes something, and prints the station's confirmation.
func (c *call) change(label string, r request) error {
	var done apitypes.RolledBack // other confirmations fill in only the message
	if hash := c.text("if-match"); hash != "" {
		r.header = http.Header{"If-Match": {`"` + hash + `"`}}
	}
	if err := c.do(r, &done); err != nil {
		return err
	}
	if r.sent != nil {
		r.sent.Clear()
	}
	if done.NewVersionID > 0 {
		done.Message = fmt.Sprintf("%s, as version %d", done.Message, done.NewVersionID)
	}
	fmt.Fprintf(c.OutOrStdout(), "%s: %s\n", cli.Visible(label, ""), cli.Visible(done.Message, ""))
	return nil
}

// post calls change with a JSON POST.
func (c *call) post(label, path string, fields any) error {
	return c.change(label, request{method: http.MethodPost, path: path, json: fields})
}

// confirm asks the user for confirmation on the terminal, unless --yes is set. It returns an error for any answer but
// yes.
func (c *call) confirm(question string) error {
	if c.is("yes") {
		return nil
	}
	if !cli.IsTerminal(c.InOrStdin()) {
		return cli.Usage("there is no terminal to ask on: say --yes (see %s --help)", c.CommandPath())
	}
	return agree(c.Context(), c.InOrStdin(), c.ErrOrStderr(), question)
}

var errNothingChanged = errors.New("nothing was changed")

// agree asks a yes-or-no question. An interrupt or EOF counts as no.
func agree(ctx context.Context, in io.Reader, out io.Writer, question string) error {
	fmt.Fprint(out, question, " [y/N] ")
	answers := make(chan string, 1)
	go func() { // the read cannot be interrupted
		line, _ := bufio.NewReader(in).ReadString('\n') // a line without a newline is not an answer
		answers <- strings.ToLower(line)
	}()
	line := ""
	select {
	case <-ctx.Done():
	case line = <-answers:
	}
	if ctx.Err() != nil || !strings.HasSuffix(line, "\n") {
		fmt.Fprintln(out) // end the prompt's line
		return errNothingChanged
	}
	if said := strings.TrimSpace(line); said == "y" || said == "yes" {
		return nil
	}
	return errNothingChanged
}
