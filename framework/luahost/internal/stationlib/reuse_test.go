package stationlib

import (
	"maps"
	"strings"
	"testing"
)

func TestAllowlistedNamesExist(t *testing.T) {
	unknown := maps.Clone(reuseAfter)
	for _, library := range append(Libraries(), OS()) {
		for member := range library.Functions {
			delete(unknown, strings.TrimPrefix(library.Name+"."+member, "."))
		}
	}
	for field := range callParts {
		delete(unknown, "call."+field)
	}
	for name := range unknown {
		t.Errorf("%s is on an allowlist, but is neither a function nor a field of call", name)
	}
}
