//go:build external || soak

package schedule

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestResticLeftovers uses a real repository to check how leftovers from interrupted backups and other programs are handled.
func TestResticLeftovers(t *testing.T) {
	testenv.Program(t, "restic")
	t.Setenv("RESTIC_PASSWORD", "swordfish")
	t.Setenv("RESTIC_CACHE_DIR", t.TempDir())
	ctx, r := t.Context(), &restic{repository: filepath.Join(t.TempDir(), "repository")}
	whole := func(w io.Writer) (backup.Manifest, error) {
		n, err := io.WriteString(w, "whole")
		return backup.Manifest{Size: int64(n), Inconsistent: true}, err
	}
	errBroken := errors.New("the stream broke off")
	err := r.save(ctx, ourSeries, func(w io.Writer) (backup.Manifest, error) {
		_, err := w.Write(make([]byte, 1<<20))
		return backup.Manifest{Size: 1 << 20}, errors.Join(err, errBroken)
	})
	if !errors.Is(err, errBroken) {
		t.Fatalf("got %v, want the stream's error", err)
	}
	_, _, err = r.upload(ctx, ourSeries, whole) // the station is killed before it can tag the snapshot
	must(t, err)
	other := r.command(ctx, "backup", "--stdin", "--tag", "not-a-station")
	other.Stdin = strings.NewReader("other")
	must(t, other.run())

	killed := r.command(ctx, "backup", "--stdin")
	_, err = killed.StdinPipe()
	must(t, err)
	must(t, killed.start())
	testenv.Until(t, "restic has locked the repository", func() bool {
		locks, err := os.ReadDir(filepath.Join(r.repository, "locks"))
		must(t, err)
		return len(locks) > 0 && !strings.Contains(locks[0].Name(), "tmp")
	})
	must(t, killed.Process.Kill())
	_ = killed.wait(nil) // reports the signal

	must(t, r.save(ctx, ourSeries, whole))
	found, err := r.list(ctx)
	must(t, err)
	backups := found.Backups
	if len(backups) != 1 || backups[0].State != Good || backups[0].Size != 5 || backups[0].Series != ourSeries || !backups[0].Inconsistent {
		t.Fatalf("got %+v, want one good but inconsistent backup", backups)
	}
	must(t, r.remove(ctx, []string{backups[0].ID}))
	var out bytes.Buffer
	remaining := r.command(ctx, "snapshots", "--json")
	remaining.Stdout = &out
	must(t, remaining.run())
	if text := out.String(); strings.Contains(text, stationTag) || !strings.Contains(text, "not-a-station") {
		t.Errorf("got the snapshots %s, want only the other program's", text)
	}

	must(t, os.WriteFile(filepath.Join(r.repository, "snapshots", strings.Repeat("ab", 32)), make([]byte, 300), 0o600))
	if found, err := r.list(ctx); err != nil || len(found.Unreadable) != 1 {
		t.Errorf("with a damaged snapshot: got %+v (%v), want it to be named", found, err)
	}
}
