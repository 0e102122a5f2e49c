package release

import (
	"fmt"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// maxRepeated is the maximum number of similar lines that are printed separately.
const maxRepeated = 10

// collapse replaces each group of more than maxRepeated items that have the same key with the group's first item, which merge
// turns into a summary of the group.
func collapse[T any, K comparable](items []T, key func(T) K, merge func(first *T, others int)) (out []T) {
	counts := map[K]int{}
	for _, item := range items {
		counts[key(item)]++
	}
	for _, item := range items {
		n := counts[key(item)]
		if n > maxRepeated {
			delete(counts, key(item))
			merge(&item, n-1)
		}
		if n > 0 {
			out = append(out, item)
		}
	}
	return out
}

// collapseRows collapses rows that differ only in their paths. Every pruned script keeps its row, because pruning takes a site down.
func collapseRows(rows []row) []row {
	key := func(r row) string {
		if r.action == apitypes.DeployPrune {
			return r.path
		}
		return fmt.Sprint(r.action, r.notes)
	}
	return collapse(rows, key, func(r *row, others int) { r.path += fmt.Sprintf(" and %d more", others) })
}

// outcome is the result of a check or a migration.
type outcome struct {
	before, objects, after string // the parts of the headline
	failure                string // empty for a success
}

// printOutcomes prints outcomes, and collapses those that differ only in their objects.
func (s *Runner) printOutcomes(all []outcome) {
	key := func(o outcome) [3]string { return [3]string{o.before, o.after, o.failure} }
	merge := func(o *outcome, others int) { o.objects += fmt.Sprintf(" (and %d other objects)", others) }
	for _, o := range collapse(all, key, merge) {
		headline := o.before + o.objects + o.after
		if o.failure == "" {
			s.printf("%s", headline)
		} else {
			s.report(cli.Red, "FAIL", headline, o.failure)
		}
	}
}
