package client

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

var objectCommands = []command{
	{"ls", "output long", listObjects},
	{"run", "data include", runObject},
	{"try", "data include draft reply visitor job output", tryObject},
	{"replay", "include draft reply live force output", replayCall},
	{"logs", "output limit=100 follow query since until level", printLogs},
	{"calls", "output errors", printCalls},
	{"status", "output", printStatus},
	{"health", "output", printHealth},
	{"top", "output sort since once", printTop},
	{"source", "version", printSource},
	{"save", "author message if-match", saveSource},
	{"versions", "output limit=10", func(c *call) error {
		columns := "version=version_id timestamp author message"
		if c.text("output") == cli.TSV { // hashes are for programs
			columns += " hash"
		}
		return c.list(c.object+"/versions", "versions", columns)
	}},
	{"diff", "", printDiff},
	{"rollback", "author message", rollBack},
	{"rm", "yes if-match", func(c *call) error {
		if err := c.confirm("Delete " + c.arg(0) + " with its script, versions, state, log and files permanently?"); err != nil {
			return err
		}
		return c.change(c.arg(0), request{method: http.MethodDelete, path: c.object})
	}},
	{"export", "force", exportObject},
}

func listObjects(c *call) error {
	path := query(objectsPath, "prefix", c.arg(0))
	if !c.is("long") {
		return c.list(path, "objects", "object_id version path")
	}
	all, err := c.whole(query(path, "sizes", "true"), "objects")
	if err == nil {
		err = c.printList(all, "object_id version size path")
	}
	if err != nil || c.text("output") != cli.Table {
		return err
	}
	var answer struct {
		Objects []struct{ Size int64 }
		Disk    struct{ Free, Total int64 }
	}
	if err := json.Unmarshal(all.answer, &answer); err != nil {
		return c.noStation("%w", err)
	}
	size := int64(0)
	for _, o := range answer.Objects {
		size += o.Size
	}
	_, err = fmt.Fprintf(c.OutOrStdout(), "%s: %s; on the disk %s of %s are free\n",
		cli.Counted(len(answer.Objects), "object", "objects"), cli.Size(size), cli.Size(answer.Disk.Free), cli.Size(answer.Disk.Total))
	return err
}

func printSource(c *call) error {
	var text string
	if number := c.text("version"); number != "" {
		if err := checkVersion(number); err != nil {
			return err
		}
		var answer struct{ Version struct{ Content string } }
		if err := c.ask(c.object+"/versions/"+number, &answer); err != nil {
			return err
		}
		text = answer.Version.Content
	} else {
		var answer struct{ Source string }
		if err := c.ask(c.object+"/source", &answer); err != nil {
			return err
		}
		text = answer.Source
	}
	return cli.PrintText(c.OutOrStdout(), strings.NewReader(text))
}

// checkVersion refuses what is no number of a version.
func checkVersion(s string) error {
	if n, err := strconv.ParseUint(s, 10, 64); err != nil || n == 0 {
		return cli.Usage("%q is not the number of a version: they begin at 1", s)
	}
	return nil
}

func saveSource(c *call) error {
	sent, err := c.script(c.arg(1))
	if err != nil {
		return err
	}
	maps.Copy(sent, c.noted())
	err = c.change(c.arg(0), request{method: http.MethodPut, path: c.object + "/source", json: sent})
	if err == nil {
		c.tellTrouble()
	}
	return err
}

// script gives the source that a file has, as the station takes it.
func (c *call) script(file string) (map[string]any, error) {
	text, err := c.readInput(file)
	if err != nil {
		return nil, err
	}
	if err := luahost.CheckText(file, text); err != nil { // JSON would change it
		return nil, errors.New(errs.From(err).Text())
	}
	files, err := scriptdir.Embedded(file, text)
	return map[string]any{"code": string(text), "files": files}, err
}

// noted gives the fields of a request that say what a new version says of itself.
func (c *call) noted() map[string]any {
	sent := map[string]any{}
	for _, name := range []string{"author", "message"} {
		if value := c.text(name); value != "" {
			sent[name] = value
		}
	}
	return sent
}

func printDiff(c *call) error {
	for _, number := range c.args[1:] {
		if err := checkVersion(number); err != nil {
			return err
		}
	}
	resp, err := c.open(request{path: query(c.object+"/diff", "from", c.arg(1), "to", c.arg(2))})
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	return paintDiff(c.OutOrStdout(), resp.Body)
}

// paintDiff prints a unified diff, in colours where people read it.
func paintDiff(w io.Writer, r io.Reader) error {
	p := cli.Painting(w)
	if !p {
		return cli.PrintText(w, r)
	}
	colours := map[byte]string{'+': cli.Green, '-': cli.Red, '@': cli.Cyan}
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxSent) // a line may be a whole script
	for lines.Scan() {
		line := lines.Text()
		fmt.Fprintln(w, p.In(colours[(line + " ")[0]], cli.Visible(line, "\t")))
	}
	return lines.Err()
}

func rollBack(c *call) error {
	if err := checkVersion(c.arg(1)); err != nil {
		return err
	}
	sent := c.noted()
	sent["version_id"] = c.arg(1)
	return c.post(c.arg(0), c.object+"/rollback", sent)
}

func printStatus(c *call) error {
	path := c.object + "/status"
	if c.text("output") == cli.JSON {
		return c.show(path)
	}
	var s object
	if err := c.ask(path, &s); err != nil {
		return err
	}
	r := cli.NewRows(c.Command, "what", "value")
	for _, row := range [][2]string{{"home", "home"}, {"since", "home_since"}, {"running", "running"}, {"calls that wait", "queued"}, {"in memory", "warm"}, {"calls that ran twice", "ran_twice"}} {
		if value := cell("", s[row[1]]); value != "" {
			r.Add(row[0], value)
		}
	}
	var copies []object
	_ = json.Unmarshal(s["copies"], &copies) // a station on its own has none
	for _, other := range copies {
		lacks := "unknown"
		if n, err := strconv.Atoi(cell("", other["missing_commits"])); err == nil {
			lacks = "lacks " + cli.Counted(n, "change", "changes")
		}
		if lacks == "lacks 0 changes" {
			lacks = "complete"
		}
		r.Add("replica on "+cell("", other["station_id"]), lacks)
	}
	return r.Flush()
}

// Trouble is why a station does not run what the file of a script holds.
type Trouble struct {
	Kind    string
	File    string // below the scripts folder
	Line    int
	Message string
	Serving uint64 `json:"serving_version"`
}

// Troubles asks a running station for those of scripts. What it does not have is left out.
func Troubles(cmd *cobra.Command, own Locate, objects []id.Object, each func(Trouble)) error {
	c, err := newCall(cmd, nil, own)
	if err != nil {
		return err
	}
	for _, o := range objects {
		t, err := c.trouble(objectsPath + "/" + string(o))
		if err != nil && cli.ExitCode(err) != cli.NotFound {
			return err
		}
		if t != nil {
			each(*t)
		}
	}
	return nil
}

func (c *call) trouble(object string) (*Trouble, error) {
	var answer struct{ Metadata struct{ Trouble *Trouble } }
	err := c.ask(object, &answer)
	return answer.Metadata.Trouble, err
}

// tellTrouble says why the script's file holds something else than the version that is live. That takes a request, so
// programs are not told.
func (c *call) tellTrouble() {
	if !cli.IsTerminal(c.ErrOrStderr()) {
		return
	}
	t, err := c.trouble(c.object)
	if err != nil || t == nil || t.Serving == 0 { // the answer was an error, which says why
		return
	}
	at := t.File
	if t.Line > 0 {
		at += ":" + strconv.Itoa(t.Line)
	}
	fmt.Fprintf(c.ErrOrStderr(), "station: version %d is live, and not what the file holds: %s\n", t.Serving, cli.Visible(at+": "+t.Message, ""))
}
