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

// TestFeed: of several changes of a key each follower gets the last one, once.
func TestFeed(t *testing.T) {
	f := new(changefeed.Feed)
	f.Publish(key("x", "nobody follows"))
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
		t.Error("a change wakes nobody")
	}
	if got, _ := since(f, first.Last); got != "n=0" {
		t.Errorf("then he got %q", got)
	}
	if got, _ := since(f, begin); got != "m=1 n=0" {
		t.Errorf("a slower one got %q", got)
	}
	f.Publish(key("long", strings.Repeat("x", 2000)))
	if got, _ := since(f, first.Last); got != "n=0 long=" {
		t.Errorf("a long value came as %.50q", got)
	}
}

// TestFeedBegins: who begins to follow hears of the next change of a key, also if nobody has read the one before.
func TestFeedBegins(t *testing.T) {
	f := new(changefeed.Feed)
	f.Follow()
	f.Publish(key("n", "1"))
	begin := f.Follow()
	f.Publish(key("n", "2"))
	if got, _ := since(f, begin); got != "n=2" {
		t.Errorf("he got %q", got)
	}
}

// TestFeedForgets: what is remembered is bounded, and whoever has missed something learns that.
func TestFeedForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(changefeed.Feed)
		begin := f.Follow()
		for i := range 20_000 {
			f.Publish(key(fmt.Sprint(i), "1"))
		}
		if _, p := since(f, begin); !p.Missed {
			t.Error("20,000 changes are remembered")
		}
		at := f.Follow()
		if _, p := since(f, at-10_000); p.Missed {
			t.Error("10,000 changes are not remembered")
		}
		f.Forget()
		if _, p := since(f, at); !p.Missed {
			t.Error("who follows does not learn that something is not known")
		}
		at = f.Follow()
		time.Sleep(50 * time.Second)
		f.Follow()
		time.Sleep(50 * time.Second)
		if _, p := since(f, at); p.Missed || !f.Followed() {
			t.Error("changes are forgotten though somebody asks for them")
		}
		time.Sleep(time.Minute)
		if f.Followed() {
			t.Error("changes are remembered though nobody asks for them")
		}
		f.Follow()
		if _, p := since(f, at); !p.Missed {
			t.Error("who comes back later does not learn that he has missed something")
		}
	})
}
