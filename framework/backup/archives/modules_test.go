package archives

import (
	"archive/tar"
	"bytes"
	"io"
	"strings"
	"testing"
)

// FuzzReadModules checks that the rest of an archive begins exactly where its modules end.
func FuzzReadModules(f *testing.F) {
	f.Add("lib/a.lua", "return 1", "rest", byte(tar.TypeReg))
	f.Add("lib/a/b.lua", strings.Repeat("x", 512), strings.Repeat("\x00", 1024), byte(tar.TypeReg))
	f.Add("lib/../a.lua", "", "", byte(tar.TypeSymlink))
	f.Add("object.tsv", "x", "y", byte(tar.TypeReg))
	f.Fuzz(func(t *testing.T, name, text, rest string, kind byte) {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		if w.WriteHeader(&tar.Header{Name: name, Size: int64(len(text)), Typeflag: kind}) != nil {
			return
		}
		if _, err := io.WriteString(w, text); err != nil || w.Flush() != nil {
			return
		}
		before := b.String()
		modules, left, err := readModules(strings.NewReader(before + rest))
		if err != nil {
			return
		}
		got, err := io.ReadAll(left)
		if err != nil {
			t.Fatal(err)
		}
		want := rest
		if len(modules) == 0 {
			want = before + rest
		}
		if len(modules) < 2 && string(got) != want { // the rest may itself start with a module
			t.Errorf("after %d modules: rest = %q, input %q", len(modules), got, before+rest)
		}
	})
}
