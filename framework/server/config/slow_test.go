//go:build slow || soak

package config_test

import (
	"strings"
	"testing"
)

// TestHostileFiles loads files of the maximum size that are designed to slow down or crash the parser.
func TestHostileFiles(t *testing.T) {
	for name, unit := range map[string]string{
		"brackets": "[", "parentheses": "a = (", "blocks": "a {\n", "templates": `a = "${`, "quotes": `a = "`, "heredocs": "a = <<X\n",
		"loops": "a = [for x in ", "attributes": "a = 1\n", "lists": "env = [[[", "negations": "a = -",
		"conditions": "a = 1 ? ", "dots": "a = b.",
		"not UTF-8": "\xff\xfe", "zeros": "\x00", "labels": `storage "a" `, "comments": "/*", "operators": "a = 1 + ",
	} {
		t.Run(name, func(t *testing.T) { loadHostile(t, t.TempDir(), strings.Repeat(unit, 64<<10/len(unit))) })
	}
}
