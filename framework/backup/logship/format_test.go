package logship

import (
	"bytes"
	"io"
	"os"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

var (
	sampleKey   = []byte("0123456789abcdef0123456789abcdef")
	sampleTime  = time.Unix(1767225600, 0).UTC()
	samplePiece = piece{"STREAM", 7, sampleTime, ""}

	sampleRecords = []Record{
		{Kind: Upload, Time: sampleTime, Object: "shop", Name: "u1"},
		{Kind: Commits, Time: sampleTime, Commits: []storage.Commit{{
			Object: "shop", Incarnation: 1, Sequence: 2, Stamp: stamp, RequestID: "r", Source: 3, Position: 4,
			State: []storage.StateChange{{Key: "a", Value: []byte("1"), Stamp: stamp}, {Key: "b", Deleted: true, Stamp: stamp}},
			Entries: []storage.Entry{{
				ID: id.Entry{Station: "s", Boot: 1, Sequence: 2}, Time: sampleTime, Level: storage.Info, Message: "m", Fields: []byte("{}"),
			}},
			Version: &storage.Version{
				Number: 3, Time: sampleTime, Author: "a", Message: "m", Hash: "h", Text: []byte("t"), Path: "p", NoHosts: true,
				Uses: []storage.Use{{Module: "lib_m", Version: 1, Hash: "h", Skips: 2}},
			},
			Files: []storage.FileChange{
				{File: storage.File{Name: "f", Type: "t", Size: 7, Hash: "h", Time: sampleTime, Stamp: stamp, Deleted: true}, Upload: "u1"},
			},
			Forget: 5, Timelines: "t", Due: 6, Absent: true, Remove: true,
		}, {Object: "timer", Due: 7}}},
		{Kind: Import, Time: sampleTime, Object: "shop"},
		{Kind: File, Time: sampleTime, Name: "transports/key"},
		{Kind: NoFile, Time: sampleTime, Name: "transports/key"},
	}
)

// sample returns a piece that was written once and must never change, because such pieces are in users' buckets.
func sample(t testing.TB) (sealed, content []byte) {
	sealed, err := os.ReadFile("testdata/version1")
	must(t, err)
	content, err = unseal(sampleKey, samplePiece, sealed)
	must(t, err)
	return sealed, content
}

func TestVersion1(t *testing.T) {
	_, content := sample(t)
	var got []Record
	var contents bytes.Buffer
	must(t, decode(bytes.NewReader(content), func(r Record) error {
		_, err := contents.ReadFrom(r.Content)
		r.Content = nil
		got = append(got, r)
		return err
	}))
	if diff := cmp.Diff(sampleRecords, got); diff != "" || contents.String() != "upload archive key" {
		t.Errorf("got the contents %q, and these differences:\n%s", &contents, diff)
	}
}

func TestAlteredPiecesAreRefused(t *testing.T) {
	sealed, _ := sample(t)
	for i := range sealed {
		flipped := bytes.Clone(sealed)
		flipped[i] ^= 1
		for _, altered := range [][]byte{flipped, sealed[:i]} {
			if _, err := unseal(sampleKey, samplePiece, altered); err == nil {
				t.Fatalf("a change at byte %d was accepted", i)
			}
		}
	}
	if _, err := unseal(sampleKey, piece{"STREAM", 8, sampleTime, ""}, sealed); err == nil {
		t.Error("a renamed piece was accepted")
	}
}

func FuzzDecode(f *testing.F) {
	_, content := sample(f)
	f.Add(content)
	f.Add([]byte{byte(Commits), 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x7f})
	f.Fuzz(func(t *testing.T, content []byte) {
		visit := func(r Record) error {
			_, err := io.Copy(io.Discard, io.LimitReader(r.Content, 3))
			return err
		}
		isValid := len(content) > 0 && decode(bytes.NewReader(content), visit) == nil
		if isValid && decode(bytes.NewReader(content[:len(content)-1]), visit) == nil {
			t.Error("a truncated record was accepted")
		}
	})
}
