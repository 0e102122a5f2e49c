package luahost

import (
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

func TestRedactDeclaration(t *testing.T) {
	got := load(t, `object.redact = { "iban", "IBAN", "password" } object = { redact = { "pin" } }`).Redact()
	if !slices.Equal(got, []string{"iban", "pin"}) {
		t.Errorf("the names are %q", got)
	}
	for source, want := range map[string]string{
		`object.redact = true`:                                                 "use a list of field names",
		`object.redact = { pin = true }`:                                       "is not a list",
		`object.redact = { "pin", 7 }`:                                         "contains 7",
		`object.redact = { "" }`:                                               "use a list of field names",
		`object.redact = { ("x"):rep(65) }`:                                    "the limit is 64",
		`object.redact = {} for i = 1, 101 do object.redact[i] = "n" .. i end`: "more than 100 names",
	} {
		program, err := Compile([]byte("local x\n" + source))
		if err != nil {
			t.Fatal(err)
		}
		_, err = program.NewVM(DefaultLimits(), nil)
		if !errs.Is(err, errs.Source) || !strings.Contains(err.Error(), want) || errs.From(err).Line != 2 {
			t.Errorf("%s: got %v, want %q in line 2", source, err, want)
		}
	}
}
