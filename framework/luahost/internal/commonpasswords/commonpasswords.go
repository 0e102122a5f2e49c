// Package commonpasswords recognizes the passwords that attackers try first.
//
// The list is that of github.com/trustelem/zxcvbn (see LICENSE.txt), without the passwords that are too short to be
// chosen, and with the runs and repetitions that the library finds by other means, such as "87654321". The package
// embeds a compressed copy, because importing the library would make every process allocate 1.5 MB at startup.
// TestList checks the copy against the library.
package commonpasswords

import (
	"bytes"
	"compress/gzip"
	_ "embed"
	"io"
	"slices"
	"strings"
	"sync"
)

//go:generate go test -run TestList -update

// compressed holds the passwords in lowercase, sorted, one per line.
//
//go:embed list.txt.gz
var compressed []byte

var list = sync.OnceValues(func() ([]string, error) {
	reader, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(reader)
	if err != nil {
		return nil, err
	}
	return strings.Split(string(text), "\n"), nil
})

// Contains reports whether the whole password is on the list, ignoring case. The first call loads the list, and fails
// only if the embedded file is damaged.
func Contains(password string) (bool, error) {
	passwords, err := list()
	if err != nil {
		return false, err
	}
	_, found := slices.BinarySearch(passwords, strings.ToLower(password))
	return found, nil
}
