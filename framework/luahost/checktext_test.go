package luahost

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

func TestCheckText(t *testing.T) {
	for text, want := range map[string]string{
		"return 1":                     "",
		"-- caf\u00e9 \ufffd":          "",
		"":                             "script.lua: the script is empty",
		"-- \ufffd\n\n-- caf\xe9\n-- ": "script.lua:3: the byte 0xe9 is not valid UTF-8",
		"-- cut off \xc3":              "script.lua:1: the byte 0xc3 is not valid UTF-8",
	} {
		err := CheckText("", []byte(text))
		if want == "" && err != nil || want != "" && (!errs.Is(err, errs.Source) || !strings.HasPrefix(err.Error(), want)) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
