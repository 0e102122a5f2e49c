package model

import (
	"cmp"
	"slices"
)

// Warning is a likely mistake in a script. It does not prevent the script from loading.
type Warning struct {
	File    string // a script, a module or an embedded file, relative to the scripts folder
	Line    int
	Message string
}

// MaxWarnings is the maximum number of warnings reported for a script or a deployment.
const MaxWarnings = 100

// MergeWarnings merges the lists and returns the first MaxWarnings distinct warnings, ordered by file and line.
func MergeWarnings(lists ...[]Warning) []Warning {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b Warning) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Message, b.Message))
	})
	all = slices.Compact(all)
	return all[:min(len(all), MaxWarnings)]
}
