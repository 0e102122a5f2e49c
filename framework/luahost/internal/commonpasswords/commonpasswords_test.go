package commonpasswords

import (
	"bytes"
	"compress/gzip"
	"errors"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/trustelem/zxcvbn/frequency"
)

var update = flag.Bool("update", false, "rewrite the embedded list")

// minLength is the length of the shortest password that station.login accepts.
const minLength = 8

// patterns returns runs such as "abcdefgh" and repetitions such as "12341234", with up to 12 characters.
func patterns() (all []string) {
	const maxLength = 12
	units := strings.Split(" !#$*+-.?@_", "")
	for _, order := range []string{"01234567890", "09876543210", "abcdefghijklmnopqrstuvwxyz", "zyxwvutsrqponmlkjihgfedcba"} {
		for start := range order {
			for end := start + 1; end <= len(order); end++ {
				units = append(units, order[start:end])
			}
		}
	}
	for _, unit := range units {
		for password := unit; len(password) <= maxLength; password += unit {
			all = append(all, password)
		}
	}
	return all
}

func TestList(t *testing.T) {
	var want []string
	for _, password := range slices.Concat(frequency.FrequencyLists["passwords"], patterns()) {
		if len(password) >= minLength {
			want = append(want, strings.ToLower(password))
		}
	}
	slices.Sort(want)
	want = slices.Compact(want)

	if *update {
		var file bytes.Buffer
		writer := gzip.NewWriter(&file)
		_, err := writer.Write([]byte(strings.Join(want, "\n")))
		if err := errors.Join(err, writer.Close(), os.WriteFile("list.txt.gz", file.Bytes(), 0o644)); err != nil {
			t.Fatal(err)
		}
		return
	}
	got, err := list()
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the list has %d passwords (%v), and the library %d: run go generate", len(got), err, len(want))
	}
}

func TestContains(t *testing.T) {
	for password, want := range map[string]bool{
		"password": true, "PassWord": true, "qwertyuiop": true,
		"00000000": true, "87654321": true, "12341234": true, "abcdefgh": true, "        ": true,
		"password horse": false, " password": false, "": false,
	} {
		if got, err := Contains(password); got != want || err != nil {
			t.Errorf("Contains(%q) = %v, %v; want %v", password, got, err, want)
		}
	}
}
