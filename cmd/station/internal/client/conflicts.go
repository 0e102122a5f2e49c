package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/pflag"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model/instance"
)

const conflictsPath = "/api/cluster/conflicts"

var conflictCommands = []command{
	{"ls", "output", func(c *call) error {
		listed, _, err := c.conflicts()
		if err != nil {
			return err
		}
		return c.printList(listed, "id=conflict_id object=object_id from=from_station")
	}},
	{"show", "", func(c *call) error { return c.show(conflictsPath + "/" + url.PathEscape(c.arg(0))) }},
	{"apply", "all force yes", func(c *call) error {
		c.warn("applying writes keys and files without running the script, so it " +
			"can break the script's rules, such as one booking per seat")
		return c.resolveConflicts("Apply", "Applied", http.MethodPost, c.withSwitches("/apply", "force"))
	}},
	{"discard", "all yes", func(c *call) error {
		return c.resolveConflicts("Permanently discard", "Discarded", http.MethodDelete, "")
	}},
}

func conflictFlags() *pflag.FlagSet {
	f := flags()
	f.Lookup("all").Usage = "select all conflicts"
	f.Lookup("force").Usage = "also overwrite keys and files that the object's home has changed"
	return f
}

// conflicts returns the station's response, both raw and decoded. It warns if the list may be incomplete.
func (c *call) conflicts() (listed page, all apitypes.ConflictList, err error) {
	listed, err = c.decodePages(conflictsPath, "conflicts", &all)
	for _, station := range all.MissingStations {
		c.warn(fmt.Sprintf("the station %q is not responding, so its conflicts are not included", station))
	}
	return listed, all, err
}

// selectConflicts returns the conflicts that the argument or --all selects. Those of mounted instances come last, because another
// conflict may create their tenant. partial means that a station that is not responding may hold more.
func (c *call) selectConflicts() (selected []apitypes.Conflict, partial bool, err error) {
	if c.is("all") == (c.arg(0) != "") {
		return nil, false, cli.Usage("specify either a conflict, a pattern or --all (see %s --help)", c.CommandPath())
	}
	_, all, err := c.conflicts()
	var first, last []apitypes.Conflict
	for _, conflict := range all.Conflicts {
		_, mounted := conflict.ObjectID.Tenant()
		switch {
		case conflict.ConflictID != c.arg(0) && !token.Scope(c.arg(0)).Contains(conflict.ObjectID): // an empty scope contains all objects
		case mounted:
			last = append(last, conflict)
		default:
			first = append(first, conflict)
		}
	}
	selected = slices.Concat(first, last)
	partial = len(all.MissingStations) > 0 && (len(selected) != 1 || selected[0].ConflictID != c.arg(0))
	if err == nil && len(selected) == 0 && !partial && !c.is("all") {
		err = cli.Exit(cli.NotFound, fmt.Errorf("no conflict matches %q; it may have been applied or discarded already", c.arg(0)))
	}
	return selected, partial, err
}

// resolveConflicts sends a request for each selected conflict, names those that are refused, and prints a summary.
func (c *call) resolveConflicts(verb, done, method, suffix string) error {
	selected, partial, err := c.selectConflicts()
	if err == nil && len(selected) > 0 {
		err = c.confirm(fmt.Sprintf("%s %s?", verb, cli.Counted(len(selected), "conflict", "conflicts")))
	}
	if err != nil {
		return err
	}
	resolved := 0
	defer func() { fmt.Fprintf(c.OutOrStdout(), "%s %s.\n", done, cli.Counted(resolved, "conflict", "conflicts")) }()
	for _, conflict := range selected {
		path := conflictsPath + "/" + url.PathEscape(conflict.ConflictID) + suffix
		err := c.do(request{method: method, path: path}, new(apitypes.ConflictResolved))
		switch code := cli.ExitCode(err); {
		case err == nil:
			resolved++
		case code == cli.Unreachable, code == cli.Denied, c.Context().Err() != nil:
			return err
		default:
			fmt.Fprintf(c.OutOrStdout(), "%s: %s\n", cli.Visible(conflict.ConflictID, ""), cli.Visible(err.Error(), ""))
		}
	}
	if resolved < len(selected) {
		return fmt.Errorf("refused %s", cli.Counted(len(selected)-resolved, "conflict", "conflicts"))
	}
	if partial {
		return errors.New("more conflicts may be on a station that is not responding; start it, and run the command again")
	}
	return nil
}

// warnOfConflicts names the conflicts that still hold data of the objects that "station rm" has deleted.
func (c *call) warnOfConflicts() {
	_, all, err := c.conflicts()
	if err != nil && cli.ExitCode(err) != cli.Denied { // conflicts are not the concern of a limited token
		c.warn("cannot check whether conflicts still hold some of the data: " + err.Error())
	}
	var left []string
	for _, conflict := range all.Conflicts {
		if instance.Selector(c.arg(0)).Has(conflict.ObjectID) {
			left = append(left, conflict.ConflictID)
		}
	}
	if len(left) > 0 {
		c.warn(fmt.Sprintf(`conflicts still hold some of the data: %s; delete them with "station cluster conflicts discard '%s'"`,
			someOf(left), c.arg(0)))
	}
}
