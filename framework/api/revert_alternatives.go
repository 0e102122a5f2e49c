package api

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/services/revert"
)

// selectionParams are the parameters that determine what an undo does.
var selectionParams = strings.Fields("request_id version to prefix field since until with_code skip_conflicts force")

// maxSuggested limits the jobs, requests and prefixes that alternatives name.
const maxSuggested = 5

// alternatives returns what to try after conflicts have prevented the operation that query describes. An alternative is not planned in
// advance, so it can have conflicts of its own.
func (r *revertRequest) alternatives(plan *revert.Plan, query url.Values) (all []apitypes.RevertAlternative) {
	maps.DeleteFunc(query, func(name string, _ []string) bool { return !slices.Contains(selectionParams, name) })
	with := func(name string, values ...string) url.Values {
		changed := maps.Clone(query)
		changed[name] = values
		return changed
	}
	add := func(q url.Values, title, caution string) {
		path := "history/undo?" + q.Encode()
		all = append(all, apitypes.RevertAlternative{Title: title, Caution: caution, Command: r.command("undo", q), Path: path})
	}
	if slices.ContainsFunc(plan.Conflicts, func(k revert.Key) bool { return k.NeedsForce && !k.Messages && !k.Job }) {
		add(with("force", "true"), "Go back past the migration anyway", "The listed keys may end up in the wrong format.")
	}
	if slices.ContainsFunc(plan.Conflicts, func(k revert.Key) bool { return k.Messages }) {
		add(with("force", "true"), "Revert this object anyway", "The other objects keep their side of each message.")
		if len(plan.Conflicts) == 1 {
			return all
		}
	}
	later := map[string]bool{}
	for _, k := range plan.Conflicts {
		if k.Job && len(all) < maxSuggested {
			command := fmt.Sprintf("station jobs cancel %s %s", r.object, apitypes.ShellQuote(k.Name))
			all = append(all, apitypes.RevertAlternative{Title: "Cancel the job and try again", Command: command, Path: "jobs"})
		}
		for _, request := range k.Later {
			later[request] = true
		}
	}
	if slices.ContainsFunc(plan.Conflicts, func(k revert.Key) bool { return k.Job && k.NeedsForce }) {
		return all // an open request prevents the other alternatives too
	}
	const splits = "This splits transactions. Use it for independent records, never for balances."
	earlier := plan.Earlier.UTC().Format(time.RFC3339Nano)
	if !r.To.IsZero() {
		if !plan.Earlier.IsZero() {
			add(with("to", earlier), "Undo to the preceding full minute", "This also discards the changes in between.")
		}
		add(with("skip_conflicts", "true"), "Skip the conflicts", splits)
		return all
	}
	if len(r.Requests) > 0 && len(later) > 0 && len(later) < maxSuggested {
		requests := slices.Concat(r.Requests, slices.Sorted(maps.Keys(later)))
		add(with("request_id", requests...), "Undo the later requests too", "")
	}
	if len(r.Prefixes) > 0 && len(plan.Changes) > 0 {
		add(with("skip_conflicts", "true"), "Skip the conflicts", splits)
	} else if prefixes := recordPrefixes(plan.Changes); len(prefixes) > 0 && len(prefixes) <= maxSuggested {
		q := with("prefix", prefixes...)
		q.Set("skip_conflicts", "true")
		add(q, "Undo only the records without conflicts", splits)
	}
	if !plan.Earlier.IsZero() {
		add(url.Values{"to": {earlier}}, "Undo to the time before these changes", "This discards all later changes to all keys.")
	}
	manual := apitypes.RevertAlternative{Title: "Repair by hand from the history", Path: "history"}
	manual.Command = r.command("history", url.Values{"request_id": r.Requests, "version": query["version"]})
	return append(all, manual)
}

// recordPrefixes returns prefixes such as "order:" for the keys that have one. Other keys tend to be counters or totals, which must not be
// reverted while some of their records stay.
func recordPrefixes(keys []revert.Key) (prefixes []string) {
	for _, k := range keys {
		if group := history.Group(k.Name); group != k.Name {
			prefixes = append(prefixes, group)
		}
	}
	return slices.Compact(prefixes)
}

// command returns the command line that is equivalent to an operation's query.
func (r *revertRequest) command(operation string, query url.Values) string {
	words := []string{"station", operation, apitypes.ShellQuote(string(r.object))}
	for _, name := range selectionParams {
		flag := "--" + strings.ReplaceAll(strings.TrimSuffix(name, "_id"), "_", "-")
		for _, value := range query[name] {
			if name != "with_code" && name != "skip_conflicts" && name != "force" {
				words = append(words, flag, apitypes.ShellQuote(value))
			} else if value == "true" {
				words = append(words, flag)
			}
		}
	}
	return strings.Join(words, " ")
}
