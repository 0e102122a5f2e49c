package storagerpc

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/internal/plugintest"
	"github.com/dbbasic/station/sdk/storage"
)

func TestMessagesKeepEveryField(t *testing.T) {
	plugintest.RoundTrip(t, func(commits []storage.Commit) []storage.Commit {
		b, err := EncodeCommits(commits)
		if err != nil {
			t.Fatal(err)
		}
		out, err := DecodeCommits(b)
		if err != nil {
			t.Fatal(err)
		}
		clear(b)
		return out
	})
	plugintest.MarshalRoundTrip[storage.Object](t)
	plugintest.MarshalRoundTrip[[]storage.ObjectInfo](t)
	plugintest.MarshalRoundTrip[storage.Upload](t)
	plugintest.MarshalRoundTrip[storage.FilesQuery](t)
	plugintest.MarshalRoundTrip[storage.StateQuery](t)
	plugintest.MarshalRoundTrip[storage.StatePage](t)
	plugintest.MarshalRoundTrip[storage.VersionsQuery](t)
	plugintest.MarshalRoundTrip[storage.LogsQuery](t)
	plugintest.MarshalRoundTrip[storage.LogsPage](t)
}

// TestConcatenatedCommits checks that separately encoded commits decode as one list. A station relies on this for the
// commits that it queues for another station.
func TestConcatenatedCommits(t *testing.T) {
	commits := []storage.Commit{
		{Object: "a", Sequence: 1},
		{Object: "a", Sequence: 2, Due: 7},
		{Object: "b", Sequence: 1, State: []storage.StateChange{{Key: "k", Value: []byte("1")}}},
		{Object: "a", Sequence: 3},
	}
	var sent []byte
	for _, some := range [][]storage.Commit{commits[:1], commits[1:]} {
		b, err := EncodeCommits(some)
		if err != nil {
			t.Fatal(err)
		}
		if size := sizeOf(&some); len(b) > size {
			t.Errorf("encoded %d bytes, but sizeOf estimated %d", len(b), size)
		}
		sent = append(sent, b...)
	}
	got, err := DecodeCommits(sent)
	if d := cmp.Diff(commits, got); d != "" || err != nil {
		t.Errorf("%v (-want +got):\n%s", err, d)
	}
	if _, err := DecodeCommits(sent[:len(sent)-1]); err == nil {
		t.Error("DecodeCommits accepted truncated input")
	}
}

// TestDueAlone checks that the hand-encoded Due is valid CBOR, so that stations can skip the field if they do
// not recognize it.
func TestDueAlone(t *testing.T) {
	b := appendDue(nil, 1766492872000000)
	var now rest
	var older struct{ Forget uint64 }
	err := errors.Join(pluginrpc.Unmarshal(b[1:], &now), pluginrpc.Unmarshal(b[1:], &older))
	if err != nil || now.Due != 1766492872000000 || int(b[0]) != len(b)-1 {
		t.Errorf("decoding %x: got %+v, %v; want the original Due", b, now, err)
	}
}

// FuzzCommits checks that any input either fails to decode or yields commits that round-trip.
func FuzzCommits(f *testing.F) {
	b, err := EncodeCommits([]storage.Commit{{
		Object: "a", Forget: 1,
		State:   []storage.StateChange{{Key: "k", Value: []byte("1")}},
		Entries: []storage.Entry{{Level: storage.Info}},
	}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		commits, err := DecodeCommits(b)
		if err != nil {
			return
		}
		again, err := EncodeCommits(commits)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := DecodeCommits(again); err != nil || !cmp.Equal(commits, got, cmpopts.EquateEmpty(), cmpopts.EquateNaNs()) {
			t.Errorf("got %+v, %v; want %+v", got, err, commits)
		}
	})
}

func TestResultsKeepEveryError(t *testing.T) {
	want := &errs.Error{
		Kind: errs.OutOfSequence, Code: "c", Message: "m\xff", Status: 409, Line: 1, Traceback: "t",
		Allow: []string{"GET"}, RetryAfter: time.Second, Op: "o", Err: errors.New("why"),
	}
	b, err := commit.Result.Append(nil, &[]result{nil, pluginrpc.Fail(want)})
	if err != nil {
		t.Fatal(err)
	}
	got, err := commit.Result.Parse(b)
	if err != nil || len(got) != 2 || got[0] != nil {
		t.Fatalf("got results %v, %v; want nil and one failure", got, err)
	}
	e := got[1].ToError()
	if e.Err == nil || e.Err.Error() != "why" {
		t.Errorf("got cause %v, want it preserved", e.Err)
	}
	e.Err, want.Err = nil, nil
	if d := cmp.Diff(want, e); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}
