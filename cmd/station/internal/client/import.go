package client

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/cmd/station/internal/records"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// importBatchBytes limits the keys and values in one request, unless it has a single row. It suits the default of a reverse proxy.
const importBatchBytes = 512 << 10

func importFlags() *pflag.FlagSet {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.String("key", "", "the `column` that follows PREFIX in each key (default: the column \"key\", or else the row number)")
	f.StringArray("text", nil, "store this `column` as text, even if it holds numbers (repeatable)")
	f.Bool("overwrite", false, "replace the keys that have a different value")
	f.Bool("discard", false, "run an import that cannot be undone even if the data cannot be saved first")
	f.Bool("dry-run", false, "check the file, show the preview and change nothing")
	f.AddFlagSet(flags())
	return f
}

// importRows checks a whole file, previews it, and then stores it.
func importRows(c *call) error {
	table, err := c.readTable(c.arg(2))
	if err != nil {
		return err
	}
	batches, sum := batchesOf(table.Rows), sha256.New()
	for _, b := range batches {
		sum.Write(b.rows)
	}
	r := apitypes.ImportRequest{Name: hex.EncodeToString(sum.Sum(nil)), Overwrite: c.is("overwrite")}
	r.Plan, err = c.sendBatches("Checking", "/check", r, batches)
	if err != nil {
		return fmt.Errorf("nothing was imported: %w", err)
	}
	if r.Plan.Retyped != "" && table.LacksTypes {
		return fmt.Errorf("nothing was imported, because stored values in the field %q would change their type; "+
			"pass --text %s if all are strings, or else check the column's cells or use JSON",
			r.Plan.Retyped, apitypes.ShellQuote(r.Plan.Retyped))
	}
	if err := c.previewImport(table, &r.Plan); err != nil {
		return err
	}
	out, changes := c.OutOrStdout(), r.Plan.New+r.Plan.Replaced
	if c.is("dry-run") || changes == 0 && !r.Plan.Continues {
		fmt.Fprintln(out, "Nothing was changed.")
		return nil
	}
	if err := c.confirm(fmt.Sprintf("Import these rows into %s?", c.arg(0))); err != nil {
		return err
	}
	var begun apitypes.ImportBegun
	path := c.withSwitches(c.object+"/state/import", "discard")
	if err := c.do(request{method: http.MethodPost, path: path, json: r}, &begun); err != nil {
		return err
	}
	_, err = c.sendBatches("Importing", "/rows", r, batches)
	if err == nil {
		fmt.Fprintf(out, "%s: Imported %s\n", c.arg(0), cli.Counted(changes, "row", "rows"))
	} else {
		fmt.Fprintln(out, "The import was interrupted, so some rows may be missing. To finish it, run the same command again.")
	}
	if begun.Reverse != "" {
		c.runner().PrintReverse(begun.Reverse)
	}
	if begun.Caution != "" {
		fmt.Fprintln(out, cli.Visible(begun.Caution, ""))
	}
	return err
}

func (c *call) readTable(name string) (*records.Table, error) {
	in, err := c.input(name)
	if err != nil {
		return nil, err
	}
	defer in.Close() //nolint:errcheck // read-only
	var text strings.Builder
	if _, err := io.Copy(&text, in); err != nil {
		return nil, err
	}
	table, err := records.Read(text.String(), records.Options{Prefix: c.arg(1), Key: c.text("key"), Text: c.repeated("text")})
	if err != nil {
		return nil, fmt.Errorf("nothing was imported from %s: %w", name, err)
	}
	return table, nil
}

// batch holds the rows of one request, which are sent twice.
type batch struct {
	offset, line int    // of the first row
	rows         []byte // a JSON array
}

func batchesOf(rows []apitypes.ImportRow) (batches []batch) {
	for start, end := 0, 0; start < len(rows); start = end {
		for size := 0; end < min(len(rows), start+apitypes.MaxImportRows); end++ {
			size += len(rows[end].Key) + len(rows[end].Value)
			if end > start && size > importBatchBytes {
				break
			}
		}
		batches = append(batches, batch{start, rows[start].Line, encoded(rows[start:end])})
	}
	return batches
}

// sendBatches sends all rows to one step of an import, and shows its progress. It returns the plan in the last response.
func (c *call) sendBatches(label, step string, r apitypes.ImportRequest, batches []batch) (apitypes.ImportPlan, error) {
	progress := cli.NewProgress(c.ErrOrStderr(), label, int64(len(batches)))
	defer progress.Clear()
	post := request{method: http.MethodPost, path: c.object + "/state/import" + step}
	post.header = http.Header{"Content-Type": {"application/json"}}
	for i, b := range batches {
		progress.Set(int64(i))
		r.Offset = b.offset
		post.body = bytes.NewReader(slices.Concat([]byte(`{"rows":`), b.rows, []byte(","), encoded(r)[len("{"):]))
		var response apitypes.ImportChecked
		err := c.do(post, &response)
		if HasCode(err, "too_large") {
			err = fmt.Errorf("line %d: %w", b.line, err)
		}
		if err != nil {
			return r.Plan, err
		}
		r.Plan = response.Plan
	}
	return r.Plan, nil
}

func (c *call) previewImport(table *records.Table, p *apitypes.ImportPlan) error {
	out, columns := c.OutOrStdout(), cli.NewRows(c.Command, "column", "type", "example")
	columns.Add("(key)", "text", abbreviate(encoded(table.Rows[0].Key), false))
	for _, column := range table.Columns {
		if column.Types != nil {
			columns.Add(column.Name, strings.Join(column.Types, ", "), abbreviate([]byte(column.Example), false))
		}
	}
	err := columns.Flush()
	fmt.Fprintf(out, "%s: %d to add, %d to replace, %d unchanged.\n",
		cli.Counted(len(table.Rows), "row", "rows"), p.New, p.Replaced, p.Unchanged)
	if p.Retyped != "" {
		fmt.Fprintf(out, "Warning: Stored values in the field %q change their type.\n", p.Retyped)
	} else if table.LacksTypes && p.New > 0 { // there are no stored values to compare with
		fmt.Fprintln(out, "Warning: CSV has no types, so those above are inferred. An export with -o json keeps them exactly.")
	}
	if p.Continues {
		fmt.Fprintln(out, "This finishes an interrupted import.")
	} else if p.Saves {
		fmt.Fprintf(out, "This import is too large to undo, or has keys without a history, so %s is saved first.\n", c.arg(0))
	}
	return err
}
