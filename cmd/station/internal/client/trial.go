package client

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// tryObject makes a call that changes nothing, and shows what it would have changed.
func tryObject(c *call) error {
	if job := c.text("job"); job != "" {
		if len(c.args) > 1 || c.is("visitor") || c.Flags().Changed("data") {
			return cli.Usage("a job gets what it was scheduled with: leave out the request")
		}
		return c.try(map[string]any{"object_id": c.args[0], "job": job})
	}
	r, err := c.order(request{site: c.args[0], path: "/"})
	if err != nil {
		return err
	}
	trial := map[string]any{"object_id": c.args[0], "method": r.method, "path": r.path, "visitor": c.is("visitor")}
	switch {
	case r.json != nil:
		trial["body"] = r.json
	case r.body != nil:
		if trial["body_base64"], err = io.ReadAll(r.body); err != nil {
			return err
		}
		trial["headers"] = map[string]string{"Content-Type": r.header.Get("Content-Type")}
	}
	return c.try(trial)
}

// replayCall makes one of the last calls again: as a try, or for real.
func replayCall(c *call) error {
	if !c.is("live") {
		if c.is("force") {
			return cli.Usage("--force is for --live: a dry run changes nothing, so you can always run it again")
		}
		return c.try(map[string]any{"object_id": c.args[0], "repeat": c.args[1]})
	}
	if c.text("draft") != "" || c.Flags().Changed("reply") {
		return cli.Usage("--live calls the object for real, so neither --draft nor --reply can be given with it")
	}
	var t tried
	err := c.answer(request{method: http.MethodPost, path: c.object + "/calls", json: map[string]any{"repeat": c.args[1], "again": c.is("force")}}, &t)
	if f, ok := errors.AsType[*failure](err); ok && (f.Code == "already_replayed" || f.Code == "side_effects") {
		f.Text += " Use --force for that."
	}
	if err != nil || t.Answer.Status == 0 {
		return err
	}
	return cmp.Or(c.printAnswer(&t), c.outcome(&t))
}

// try has the station try what trial says, with what the flags add.
func (c *call) try(trial map[string]any) (err error) {
	if file := c.text("draft"); file != "" {
		if trial["draft"], err = c.script(file); err != nil {
			return err
		}
	}
	replies, _ := c.Flags().GetStringArray("reply")
	list := make([]map[string]any, len(replies))
	for i, reply := range replies {
		list[i] = replyOf(reply)
	}
	trial["replies"] = list
	var t tried
	if err := c.answer(request{method: http.MethodPost, path: "/api/try", json: trial}, &t); err != nil || t.Asks == nil && t.Answer.Status == 0 {
		return err
	}
	if t.Asks == nil {
		if err := c.printAnswer(&t); err != nil {
			return err
		}
	}
	return c.printChanges(&t)
}

// answer gives what the station answers. With -o json it prints that instead.
func (c *call) answer(r request, t *tried) error {
	if c.text("output") != cli.JSON {
		return c.do(r, t)
	}
	resp, err := c.open(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	return cli.PrintJSON(c.OutOrStdout(), resp.Body)
}

// replyOf reads [STATUS] BODY.
func replyOf(text string) map[string]any {
	reply := map[string]any{}
	status, body, _ := strings.Cut(text, " ")
	if n, err := strconv.Atoi(status); err == nil && len(status) == 3 && n >= 100 {
		reply["status"], text = n, body
	}
	if reply["body"] = text; json.Valid([]byte(text)) {
		reply["body"] = json.RawMessage(text)
	}
	return reply
}

// tried is the station's answer.
type tried struct {
	Asks   *struct{ Method, URL, Body string }
	Answer struct {
		Status  int
		Headers map[string]string
		Body    string
		Bytes   []byte `json:"body_base64"`
	}
	Omitted int

	Log, State, Files, Jobs []object
}

// printAnswer shows what the object answers.
func (c *call) printAnswer(t *tried) error {
	resp := &http.Response{
		Proto: "HTTP/1.1", Status: strconv.Itoa(t.Answer.Status) + " " + http.StatusText(t.Answer.Status), StatusCode: t.Answer.Status,
		Header: http.Header{}, ContentLength: -1, Request: &http.Request{},
	}
	for name, value := range t.Answer.Headers {
		resp.Header.Set(name, value)
	}
	if c.is("include") {
		c.printHead(resp)
	} else {
		fmt.Fprintln(c.OutOrStdout(), resp.Status)
	}
	body := slices.Concat([]byte(t.Answer.Body), t.Answer.Bytes)
	if len(body) > 0 && !bytes.HasSuffix(body, []byte("\n")) {
		body = append(body, '\n')
	}
	return c.printBody(resp, bytes.NewReader(body))
}

// printChanges shows what the call would have logged and changed.
func (c *call) printChanges(t *tried) error {
	out := c.OutOrStdout()
	others := slices.ContainsFunc(slices.Concat(t.Log, t.State, t.Files, t.Jobs), func(o object) bool { return cell("", o["object_id"]) != c.args[0] })
	if len(t.Log) > 0 {
		fmt.Fprintln(out, "\nIt would log:")
		log := newEntries(c, others)
		for _, e := range t.Log {
			if !others {
				delete(e, "object_id")
			}
			if err := log.print(encoded(e)); err != nil {
				return err
			}
		}
	}
	if t.Asks != nil { // the changes so far may be taken back
		return c.outcome(t)
	}
	if len(t.State)+len(t.Files)+len(t.Jobs) == 0 {
		fmt.Fprintln(out, "\nIt would change nothing.")
		return c.outcome(t)
	}
	fmt.Fprintln(out, "\nIt would change:")
	r := changesTable{Rows: cli.NewRows(c.Command, slices.Concat([]string{"what", "name", "before", "after"}, map[bool][]string{true: {"object"}}[others])...), others: others}
	for _, o := range t.State {
		r.add(o, "state", cell("", o["key"]), cell("value", o["before"]), cell("value", o["after"]))
	}
	for _, o := range t.Files {
		r.add(o, "file", cell("", o["name"]), fileCell(o["before"]), fileCell(o["after"]))
	}
	for _, o := range t.Jobs {
		due := cell("", o["due"])
		if len(o["cancelled"]) > 0 {
			r.add(o, "job", cell("", o["does"]), due, "")
		} else {
			r.add(o, "job", cell("", o["does"]), "", due)
		}
	}
	if err := r.Flush(); err != nil {
		return err
	}
	if t.Omitted > 0 {
		fmt.Fprintf(out, "and %d changes or log entries more\n", t.Omitted)
	}
	return c.outcome(t)
}

// outcome gives the error of a call that would have failed.
func (c *call) outcome(t *tried) error {
	if t.Asks != nil {
		return cli.Exit(cli.Refused, fmt.Errorf("the dry run stopped where the script sends %s %s: supply the response with --reply '{…}'",
			cli.Visible(t.Asks.Method, ""), cli.Visible(t.Asks.URL, "")))
	}
	if t.Answer.Status >= http.StatusBadRequest {
		return cli.Exit(cli.Refused, fmt.Errorf("the object answered %d", t.Answer.Status))
	}
	return nil
}

type changesTable struct {
	*cli.Rows
	others bool // other objects would change, too
}

func (t *changesTable) add(o object, cells ...string) {
	for i := range cells {
		cells[i] = cmp.Or(cells[i], "-")
	}
	if t.others {
		cells = append(cells, cell("", o["object_id"]))
	}
	t.Add(cells...)
}

func fileCell(raw json.RawMessage) string {
	var f struct{ Size json.Number }
	if json.Unmarshal(raw, &f) != nil || f.Size == "" {
		return ""
	}
	return f.Size.String() + " bytes"
}
