package sites

import (
	"strings"
	"testing"
)

// TestDescription checks that the description is taken from the declarations and truncated if it is long.
func TestDescription(t *testing.T) {
	for fields, want := range map[string]string{
		``: "", `{"name":"x"}`: "", `{"description":"Counts"}`: "Counts", `{"description":7}`: "",
		`{"description":"` + strings.Repeat("ü", 200) + `"}`: strings.Repeat("ü", 126) + "…",
	} {
		if got := description([]byte(fields)); got != want {
			t.Errorf("description(%.40s) = %q", fields, got)
		}
	}
}
