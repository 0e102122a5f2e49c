package backup

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
	"github.com/dbbasic/station/sdk/testenv"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// exportOf returns the export of an object with one key and one version.
func exportOf(t testing.TB, object id.Object) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := archive.NewWriter(&b, archive.Header{Object: object, Incarnation: 1, Sequence: 1, Head: 1})
	must(t, err)
	text := []byte("function GET() end")
	must(t, w.State([]storage.StateChange{{Key: "k", Value: []byte("1"), Stamp: hlc.Stamp{Time: 1, Station: "s"}}}))
	must(t, w.Versions([]storage.Version{{Number: 1, Time: time.Unix(1, 0), Hash: storage.Hash(text)}},
		func(uint64) ([]byte, error) { return text, nil }))
	must(t, w.Files(nil, nil))
	must(t, w.Close())
	return b.Bytes()
}

// build returns a backup that contains the given manifest and the sections added by write.
func build(t testing.TB, m Manifest, write func(*writer)) []byte {
	t.Helper()
	var b bytes.Buffer
	w := newWriter(&b)
	write(w)
	must(t, w.jsonEntry(deploymentsEntry, nil))
	must(t, w.close(&m))
	return b.Bytes()
}

var (
	shop     = section{objectsFolder, "shop"}
	onlyShop = Manifest{Objects: []Item{{ID: "shop", Path: "shop.lua"}}}
)

func sample(t testing.TB, m Manifest, sections ...section) []byte {
	t.Helper()
	return build(t, m, func(w *writer) {
		for _, s := range sections {
			must(t, w.section(s, bytes.NewReader(exportOf(t, s.id))))
		}
	})
}

func verifyBytes(b []byte) error {
	_, err := Verify(bytes.NewReader(b))
	return err
}

func wantRefused(t *testing.T, what string, b []byte) {
	t.Helper()
	if err := verifyBytes(b); err == nil || errs.From(err).CodeOf() != "bad_backup" {
		t.Fatalf("%s: got %v, want bad_backup", what, err)
	}
}

func TestEveryByteIsChecked(t *testing.T) {
	whole := sample(t, onlyShop, shop)
	must(t, verifyBytes(whole))
	for i := 0; i < len(whole); i += testenv.Size(7, 1) {
		wantRefused(t, "truncated", whole[:i])
		whole[i] ^= 1
		wantRefused(t, "altered", whole)
		whole[i] ^= 1
	}
	wantRefused(t, "extended", append(whole, 0))
}

// TestInconsistentBackups checks that a backup with inconsistent contents is rejected even if its checksum is correct.
func TestInconsistentBackups(t *testing.T) {
	wantRefused(t, "missing section", sample(t, onlyShop))
	wantRefused(t, "unlisted section", sample(t, Manifest{}, shop))
	wantRefused(t, "repeated section", sample(t, onlyShop, shop, section{objectsFolder, "other"}, shop))
	for _, item := range []Item{
		{ID: "shop", Path: "../shop.lua"},
		{ID: "shop", Path: "other.lua"},
		{ID: "station.internal.tokens", Path: "station.internal.tokens.lua"},
	} {
		wantRefused(t, item.Path, sample(t, Manifest{Objects: []Item{item}}, section{objectsFolder, item.ID}))
	}
	must(t, verifyBytes(sample(t, Manifest{Absent: []id.Object{"shop", "cart:ada"}})))
	for _, object := range []id.Object{"", "../shop", "cart:*", "lib_m", "station.internal.tokens"} {
		wantRefused(t, "absent "+string(object), sample(t, Manifest{Absent: []id.Object{object}}))
	}
	module := Manifest{Modules: []Item{{ID: "shop", Path: "shop.lua"}}}
	wantRefused(t, "object as a module", sample(t, module, section{modulesFolder, "shop"}))

	newer := bytes.Replace(sample(t, onlyShop, shop), []byte(formatPrefix+"3"), []byte(formatPrefix+"4"), 1)
	if err := verifyBytes(newer); err == nil || !strings.Contains(err.Error(), "Upgrade the station") {
		t.Errorf("newer format: got %v, want advice to upgrade", err)
	}
}

// TestOldExport checks the advice for an export of version 0.1.0, which starts with its modules if it has any.
func TestOldExport(t *testing.T) {
	var module bytes.Buffer
	must(t, tar.NewWriter(&module).WriteHeader(header("lib/m.lua", 0)))
	for _, export := range [][]byte{exportOf(t, "shop"), append(module.Bytes(), exportOf(t, "shop")...)} {
		wantRefused(t, "export", export)
		if err := verifyBytes(export); !strings.Contains(err.Error(), "Import it into a station of that version") {
			t.Errorf("got %v, want advice on how to convert the export", err)
		}
	}
}

// TestAbortedSections interrupts an export at many points. The backup must stay valid whether or not the export is retried.
func TestAbortedSections(t *testing.T) {
	export, failure := exportOf(t, "shop"), errs.New(errs.Unavailable, "", "Storage is restarting.")
	for n := 0; n <= len(export); n += 64 {
		abort := func(w *writer) {
			if err := w.section(shop, io.MultiReader(bytes.NewReader(export[:n]), iotest.ErrReader(failure))); !errors.Is(err, failure) {
				t.Fatalf("after %d bytes: got %v, want %v", n, err, failure)
			}
		}
		must(t, verifyBytes(build(t, Manifest{}, abort)))
		wantRefused(t, "aborted section in the manifest", build(t, onlyShop, abort))
		must(t, verifyBytes(build(t, onlyShop, func(w *writer) {
			abort(w)
			must(t, w.section(shop, bytes.NewReader(export)))
		})))
	}
}

func TestReadErrorIsNotDamage(t *testing.T) {
	whole, failure := sample(t, onlyShop, shop), errors.New("input/output error")
	for n := 0; n <= len(whole); n += 256 {
		if _, err := Verify(io.MultiReader(bytes.NewReader(whole[:n]), iotest.ErrReader(failure))); !errors.Is(err, failure) {
			t.Fatalf("after %d bytes: got %v, want %v", n, err, failure)
		}
	}
}

// FuzzVerify fuzzes Verify. It appends a correct checksum to each input, since otherwise the fuzzer would never get past the checksum to
// the later checks.
func FuzzVerify(f *testing.F) {
	long := id.Object(strings.Repeat("x", 100)) // needs an extended tar header
	for _, seed := range [][]byte{
		sample(f, Manifest{}),
		sample(f, onlyShop, shop),
		sample(f, Manifest{Objects: []Item{{ID: long, Path: string(long) + ".lua"}}}, section{objectsFolder, long}),
		sample(f, Manifest{Modules: []Item{{ID: "lib_a", Path: "lib/a.lua"}}}, section{modulesFolder, "lib_a"}),
	} {
		must(f, verifyBytes(seed))
		f.Add(seed[:len(seed)-len(trailer(make([]byte, sha256.Size)))])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		sum := sha256.Sum256(body)
		whole := slices.Concat(body, trailer(sum[:]))
		m, err := Verify(bytes.NewReader(whole))
		switch {
		case err != nil && errs.From(err).CodeOf() != "bad_backup":
			t.Fatalf("got %v, want bad_backup", err)
		case err == nil && m.Size != int64(len(whole)):
			t.Fatalf("accepted %d of %d bytes", m.Size, len(whole))
		}
	})
}

// TestFormat1IsInconsistent checks that a backup of version 0.1.0, which held no messages, does not pass for a consistent cut.
func TestFormat1IsInconsistent(t *testing.T) {
	current := sample(t, onlyShop, shop)
	old := bytes.Replace(current[:len(current)-4*blockSize], []byte(formatPrefix+"3"), []byte(formatPrefix+"1"), 1)
	sum := sha256.Sum256(old)
	for want, content := range map[bool][]byte{false: current, true: append(old, trailer(sum[:])...)} {
		if m, err := ReadManifest(bytes.NewReader(content)); err != nil || m.Inconsistent != want {
			t.Errorf("got %+v, %v, want Inconsistent to be %v", m, err, want)
		}
	}
}

// TestOnlyRecoveryReadsAnImage checks that restores and verifications, which a token can start, skip the station's own records.
func TestOnlyRecoveryReadsAnImage(t *testing.T) {
	const tokens = "station.internal.tokens"
	image := build(t, onlyShop, func(w *writer) {
		must(t, w.jsonEntry(machineEntry, Machine{Env: []byte("KEY=secret")}))
		must(t, w.section(section{internalFolder, tokens}, bytes.NewReader(exportOf(t, tokens))))
		must(t, w.section(shop, bytes.NewReader(exportOf(t, shop.id))))
		must(t, w.jsonEntry(metadataEntry, Metadata{Objects: map[id.Object]Tip{"shop": {Due: 7}}}))
	})
	var restored, recovered []id.Object
	_, err := read(bytes.NewReader(image), func(s section, _ io.Reader) error {
		restored = append(restored, s.id)
		return nil
	})
	must(t, err)
	_, meta, err := ReadImage(bytes.NewReader(image), func(object id.Object, _ io.Reader) error {
		recovered = append(recovered, object)
		return nil
	})
	must(t, err)
	if !slices.Equal(restored, []id.Object{"shop"}) || !slices.Equal(recovered, []id.Object{tokens, "shop"}) ||
		meta.Objects["shop"].Due != 7 {
		t.Errorf("a restore reads %v, and a recovery %v with %v", restored, recovered, meta)
	}
	if m, err := ReadMachine(bytes.NewReader(image)); err != nil || string(m.Env) != "KEY=secret" {
		t.Errorf("got the machine %v, %v", m, err)
	}
	if m, err := ReadMachine(bytes.NewReader(sample(t, onlyShop, shop))); err != nil || m != nil {
		t.Errorf("an ordinary backup has the machine %v, %v", m, err)
	}
}
