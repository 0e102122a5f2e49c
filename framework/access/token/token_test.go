package token_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

func newTable(t *testing.T) *reserved.Table {
	store := &storagetest.Queued{Storage: storagetest.NewMemory().New()}
	must(t, store.Configure(t.Context(), plugin.Config{Station: "here", DataDir: "d"}))
	return reserved.NewTable(store, hlc.NewClock(time.Now, 0), "here", "tokens")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantKind(t *testing.T, what string, err error, want errs.Kind) {
	t.Helper()
	if !errs.Is(err, want) {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

func reader(name string) *token.Token {
	return &token.Token{Name: name, Can: []token.Right{token.Read}}
}

func TestScope(t *testing.T) {
	for object, want := range map[id.Object]bool{
		"shop": true, "shop_orders": true, "blog": true, "a.log": true, "myshop": false, "blog2": false, "axlog": false, "sho": false,
	} {
		if got := token.Scope("shop*,blog,*.log").Contains(object); got != want {
			t.Errorf("%s: got %t, want %t", object, got, want)
		}
	}
}

func TestInvalidTokens(t *testing.T) {
	m, read := token.NewManager(newTable(t)), []token.Right{token.Read}
	for _, invalid := range []token.Token{
		{Can: read}, {Name: "A", Can: read}, {Name: "a/b", Can: read}, {Name: "operator", Can: read}, {Name: "a"},
		{Name: "a", Can: []token.Right{"sudo"}}, {Name: "a", Can: read, Only: "a,"}, {Name: "a", Can: read, Only: "[a-z]"},
		{Name: "a", Can: []token.Right{token.Admin}, Only: "a"},
	} {
		_, err := m.Create(t.Context(), &invalid)
		wantKind(t, fmt.Sprintf("%+v", invalid), err, errs.Invalid)
	}
}

// TestExpiration checks that a login does not outlive its token, and that the name of an expired token can be reused.
func TestExpiration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m, short := t.Context(), token.NewManager(newTable(t)), reader("a")
		short.Expires = time.Now().Add(time.Minute)
		_, err := m.Create(ctx, short)
		must(t, err)
		link, err := m.NewLink(ctx, "a")
		must(t, err)
		_, err = m.Create(ctx, reader("a"))
		wantKind(t, "a taken name", err, errs.Conflict)

		time.Sleep(time.Minute)
		_, err = m.Verify(ctx, token.Link, link.Secret)
		wantKind(t, "the link of an expired token", err, errs.Unauthorized)
		_, err = m.NewLink(ctx, "a")
		wantKind(t, "a new link", err, errs.Conflict)
		_, err = m.Create(ctx, reader("a"))
		must(t, err)
	})
}

// TestLinkRace checks that if two clients have verified the same login link code, only one of them can log in.
func TestLinkRace(t *testing.T) {
	ctx, m := t.Context(), token.NewManager(newTable(t))
	_, err := m.Create(ctx, reader("a"))
	must(t, err)
	link, err := m.NewLink(ctx, "a")
	must(t, err)
	verified, err := m.Verify(ctx, token.Link, link.Secret)
	must(t, err)
	_, err = m.LogIn(ctx, verified)
	must(t, err)
	_, err = m.LogIn(ctx, verified)
	wantKind(t, "the second login", err, errs.Unauthorized)
}

func TestLoginsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m := t.Context(), token.NewManager(newTable(t))
		secret, err := m.Create(ctx, reader("a"))
		must(t, err)
		verified, err := m.Verify(ctx, token.Bearer, secret)
		must(t, err)
		sessions := make([]token.Login, 2*token.MaxLogins)
		for i := range sessions {
			sessions[i], err = m.LogIn(ctx, verified)
			must(t, err)
		}
		_, err = m.LogIn(ctx, verified)
		wantKind(t, "too many logins", err, errs.Busy)
		for i, s := range sessions {
			if _, err := m.Verify(ctx, token.Session, s.Secret); (err == nil) != (i >= token.MaxLogins) {
				t.Errorf("session %d: got the error %v", i, err)
			}
		}
		must(t, m.Recheck(verified))
	})
}

func TestMove(t *testing.T) {
	ctx, from, to := t.Context(), newTable(t), newTable(t)
	secret, err := token.NewManager(from).Create(ctx, reader("a"))
	must(t, err)
	must(t, reserved.Move(ctx, from, to))
	_, err = token.NewManager(to).Verify(ctx, token.Bearer, secret)
	must(t, err)
	must(t, from.Load(ctx))
	if left := from.Records(); len(left) > 0 {
		t.Errorf("the source still has %s", left)
	}
}

// FuzzScope checks that every scope that Create accepts matches the same objects as an equivalent regular expression. Only "*" is special
// in a pattern.
func FuzzScope(f *testing.F) {
	for _, only := range []string{"shop*,blog", "*.log", "s*o**p", "sh?p", "[r-t]hop", `\shop`, "blog,", ",", "shop\n"} {
		f.Add(only, "shop")
	}
	f.Fuzz(func(t *testing.T, only, name string) {
		object, err := id.ParseObject(name)
		if err != nil || only == "" {
			return
		}
		limited := reader("t")
		limited.Only = token.Scope(only)
		if _, err := token.NewManager(newTable(t)).Create(t.Context(), limited); err != nil {
			wantKind(t, "Create", err, errs.Invalid)
			return
		}
		pattern := strings.NewReplacer(`\*`, ".*", ",", "|").Replace(regexp.QuoteMeta(only))
		want := regexp.MustCompile("^(" + pattern + ")$").MatchString(name)
		if got := limited.Only.Contains(object); got != want {
			t.Errorf("got %t, want %t", got, want)
		}
	})
}
