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
	plugintest.Travels[storage.Object](t)
	plugintest.Travels[[]storage.ObjectInfo](t)
	plugintest.Travels[storage.Upload](t)
	plugintest.Travels[storage.FilesQuery](t)
	plugintest.Travels[storage.StateQuery](t)
	plugintest.Travels[storage.StatePage](t)
	plugintest.Travels[storage.VersionsQuery](t)
	plugintest.Travels[storage.LogsQuery](t)
	plugintest.Travels[storage.LogsPage](t)
}

// Commits that are sent one after the other arrive as if they had been sent together, which is what a
// station does with those that wait for another one.
func TestCommitsTogether(t *testing.T) {
	commits := []storage.Commit{{Object: "a", Sequence: 1}, {Object: "a", Sequence: 2, Due: 7}, {Object: "b", Sequence: 1, State: []storage.StateChange{{Key: "k", Value: []byte("1")}}}, {Object: "a", Sequence: 3}}
	var sent []byte
	for _, some := range [][]storage.Commit{commits[:1], commits[1:]} {
		b, err := EncodeCommits(some)
		if err != nil {
			t.Fatal(err)
		}
		if size := sizeOf(&some); len(b) > size {
			t.Errorf("%d bytes are said to be at most about %d", len(b), size)
		}
		sent = append(sent, b...)
	}
	got, err := DecodeCommits(sent)
	if d := cmp.Diff(commits, got); d != "" || err != nil {
		t.Errorf("%v (-want +got):\n%s", err, d)
	}
	if _, err := DecodeCommits(sent[:len(sent)-1]); err == nil {
		t.Error("commits that were cut are taken for whole")
	}
}

// TestDueAlone: what is written by hand is a message like any other, so that stations that do not know the field skip it.
func TestDueAlone(t *testing.T) {
	b := appendDue(nil, 1766492872000000)
	var now rest
	var older struct{ Working uint64 }
	if err := errors.Join(pluginrpc.Unmarshal(b[1:], &now), pluginrpc.Unmarshal(b[1:], &older)); err != nil || now.Due != 1766492872000000 || int(b[0]) != len(b)-1 {
		t.Errorf("%x reads as %+v, %v", b, now, err)
	}
}

// FuzzCommits: whatever another station sends is an error, or commits that travel on as they are.
func FuzzCommits(f *testing.F) {
	b, err := EncodeCommits([]storage.Commit{{Object: "a", State: []storage.StateChange{{Key: "k", Value: []byte("1")}}, Entries: []storage.Entry{{Level: storage.Info}}, Working: 1}})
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
			t.Errorf("%+v arrive as %+v, %v", commits, got, err)
		}
	})
}

func TestResultsKeepEveryError(t *testing.T) {
	want := &errs.Error{Kind: errs.OutOfSequence, Code: "c", Message: "m\xff", Status: 409, Line: 1, Traceback: "t", Allow: []string{"GET"}, RetryAfter: time.Second, Op: "o", Err: errors.New("why")}
	b, err := commit.Result.Append(nil, &[]result{nil, pluginrpc.Fail(want)})
	if err != nil {
		t.Fatal(err)
	}
	got, err := commit.Result.Parse(b)
	if err != nil || len(got) != 2 || got[0] != nil {
		t.Fatalf("no error arrives as %v, %v", got, err)
	}
	e := got[1].Arrived()
	if e.Err == nil || e.Err.Error() != "why" {
		t.Errorf("the cause arrives as %v", e.Err)
	}
	e.Err, want.Err = nil, nil
	if d := cmp.Diff(want, e); d != "" {
		t.Errorf("(-sent +arrived):\n%s", d)
	}
}
