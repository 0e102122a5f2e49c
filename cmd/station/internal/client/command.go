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

// command is a command that asks a running station. To add one, write a row into the table of its
// subject, and describe it in cli/manual.txt.
type command struct {
	name  string
	flags string // as cli.Command takes them
	run   func(*call) error
}

// Commands gives the commands that ask a running station. own finds it where nobody names one.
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

// flags are all that the tables name.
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

// completeID completes the first argument where that is the id of an object, from the running station.
// Whoever has pressed the tab key waits for half a second at most.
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
			_ = c.ask(query(objectsPath, "limit", "1000", "prefix", begun), &found) // without an answer there are none
		}
		for _, o := range found.Objects {
			if _, err := id.ParseObject(string(o.ObjectID)); err == nil { // a shell acts on other characters
				ids = append(ids, string(o.ObjectID))
			}
		}
		return ids, cobra.ShellCompDirectiveNoFileComp
	}
}

// idFirst matches the use line of a command whose first argument is the id of an object.
var idFirst = regexp.MustCompile(`^\S+ \[?(ID|OBJECT)\b`)

// arg gives an argument, empty where it is missing.
func (c *call) arg(i int) string {
	if i < len(c.args) {
		return c.args[i]
	}
	return ""
}

// text gives the value of a flag that holds text.
func (c *call) text(flag string) string { return cli.Text(c.Command, flag) }

// limit gives the value of --limit.
func (c *call) limit() int {
	n, _ := c.Flags().GetUint16("limit")
	return int(n)
}

// is reports whether a flag is there.
func (c *call) is(flag string) bool { return cli.Is(c.Command, flag) }

// show prints what the station answers at a path, which is JSON.
func (c *call) show(path string) error {
	resp, err := c.open(request{path: path})
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	return cli.PrintJSON(c.OutOrStdout(), resp.Body)
}

// change sends a request that changes something, and prints what the station says.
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

// post is change for what takes JSON at a path.
func (c *call) post(label, path string, fields any) error {
	return c.change(label, request{method: http.MethodPost, path: path, json: fields})
}

// confirm asks on a terminal whether to go on, unless --yes says so. Any other answer than yes is an error.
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

// agree asks a question. An interrupt and the end of the input are no yes.
func agree(ctx context.Context, in io.Reader, out io.Writer, question string) error {
	fmt.Fprint(out, question, " [y/N] ")
	answers := make(chan string, 1)
	go func() { // which nobody can interrupt as it reads
		line, _ := bufio.NewReader(in).ReadString('\n') // without its end there is no answer
		answers <- strings.ToLower(line)
	}()
	line := ""
	select {
	case <-ctx.Done():
	case line = <-answers:
	}
	if ctx.Err() != nil || !strings.HasSuffix(line, "\n") {
		fmt.Fprintln(out) // the cursor is still behind the question
		return errNothingChanged
	}
	if said := strings.TrimSpace(line); said == "y" || said == "yes" {
		return nil
	}
	return errNothingChanged
}
