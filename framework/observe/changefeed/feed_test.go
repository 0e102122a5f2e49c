package changefeed_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/sdk/storage"
)

func key(name, value string) changefeed.Change {
	return changefeed.Change{Object: "a", Kind: changefeed.Key, Name: name, Key: storage.StateChange{Key: name, Value: []byte(value)}}
}

func since(f *changefeed.Feed, number uint64) (string, changefeed.Page) {
	p := f.Since(number, 1000, 1<<20)
	var all []string
	for _, c := range p.Changes {
		all = append(all, c.Name+"="+string(c.Key.Value))
	}
	return strings.Join(all, " "), p
}

// TestFeed checks that each follower receives only the last of several changes to a key, and only once.
func TestFeed(t *testing.T) {
	f := new(changefeed.Feed)
	f.Publish(key("x", "no followers yet"))
	begin := f.Follow()
	for i := range 100_000 {
		f.Publish(key("n", fmt.Sprint(i)))
	}
	f.Publish(key("m", "1"))
	got, first := since(f, begin)
	if got != "n=99999 m=1" {
		t.Errorf("the first follower got %q", got)
	}
	f.Publish(key("n", "0"))
	select {
	case <-first.More:
	default:
		t.Error("a change did not wake the follower")
	}
	if got, _ := since(f, first.Last); got != "n=0" {
		t.Errorf("the first follower then got %q", got)
	}
	if got, _ := since(f, begin); got != "m=1 n=0" {
		t.Errorf("a slower follower got %q", got)
	}
	f.Publish(key("long", strings.Repeat("x", 2000)))
	if got, _ := since(f, first.Last); got != "n=0 long=" {
		t.Errorf("got %.50q, want the long value omitted", got)
	}
}

// TestNewFollower checks that a new follower receives the next change to a key, even if the previous change was never read.
func TestNewFollower(t *testing.T) {
	f := new(changefeed.Feed)
	f.Follow()
	f.Publish(key("n", "1"))
	begin := f.Follow()
	f.Publish(key("n", "2"))
	if got, _ := since(f, begin); got != "n=2" {
		t.Errorf("got %q, want n=2", got)
	}
}

// TestFeedIsBounded checks that the buffer is limited, and that a follower learns when it has missed changes.
func TestFeedIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(changefeed.Feed)
		begin := f.Follow()
		for i := range 20_000 {
			f.Publish(key(fmt.Sprint(i), "1"))
		}
		if _, p := since(f, begin); !p.Missed {
			t.Error("20,000 changes were buffered")
		}
		at := f.Follow()
		if _, p := since(f, at-10_000); p.Missed {
			t.Error("10,000 changes were not buffered")
		}
		f.Forget()
		if _, p := since(f, at); !p.Missed {
			t.Error("Missed is not set after Forget")
		}
		at = f.Follow()
		time.Sleep(50 * time.Second)
		f.Follow()
		time.Sleep(50 * time.Second)
		if _, p := since(f, at); p.Missed || !f.Followed() {
			t.Error("changes were dropped although the feed has a follower")
		}
		time.Sleep(time.Minute)
		if f.Followed() {
			t.Error("changes are buffered although the feed has no followers")
		}
		f.Follow()
		if _, p := since(f, at); !p.Missed {
			t.Error("Missed is not set for a follower that returns after the feed expired")
		}
	})
}
