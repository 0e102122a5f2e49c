package errs

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"testing"

	"google.golang.org/grpc/codes"
)

func TestTableCoversEveryKind(t *testing.T) {
	snake := regexp.MustCompile(`^[a-z][a-z_]*$`)
	seen := map[string]Kind{}
	for k := range kinds {
		r := table[k]
		if !snake.MatchString(r.code) || r.text == "" || http.StatusText(r.http) == "" || r.http < 400 || r.grpc == codes.OK {
			t.Errorf("kind %d has an invalid table row: %+v", k, r)
		}
		if other, ok := seen[r.code]; ok {
			t.Errorf("kinds %d and %d share the code %q", other, k, r.code)
		}
		seen[r.code] = k
	}
}

// TestKindsAreAppendOnly pins the numeric values, which processes of different versions exchange.
func TestKindsAreAppendOnly(t *testing.T) {
	for k, want := range map[Kind]uint8{
		Internal: 0, Invalid: 1, Forbidden: 2, NotFound: 3, MethodNotAllowed: 4, BodyTimeout: 5, Conflict: 6, Precondition: 7, TooLarge: 8,
		Unsupported: 9, Range: 10, Source: 11, Refused: 12, Busy: 13, HeadersTooLarge: 14, Script: 15, Limit: 16, Peer: 17, Unavailable: 18,
		Unknown: 19, Timeout: 20, Loop: 21, OutOfSequence: 22, Fenced: 23, Corrupt: 24, Unauthorized: 25,
	} {
		if uint8(k) != want {
			t.Errorf("kind %v = %d, want %d", k, k, want)
		}
	}
	if kinds != 26 {
		t.Errorf("got %d kinds, want 26; add the new kinds to this test", kinds)
	}
}

func TestErrors(t *testing.T) {
	cause := errors.New("disk on fire")
	err := fmt.Errorf("outer: %w", Wrap(Unavailable, "storage.Load", cause, "try %s", "later"))
	if !Is(err, Unavailable) || Is(err, Internal) || Is(nil, Internal) || !errors.Is(err, cause) {
		t.Errorf("KindOf(%v) = %v, want Unavailable with the cause preserved", err, KindOf(err))
	}
	if got := From(err).Text(); got != "try later" {
		t.Errorf("Text() = %q, want only the message", got)
	}
	if got := err.Error(); got != "outer: storage.Load: try later: disk on fire" {
		t.Errorf("Error() = %q, want the operation, message and cause", got)
	}
	plain := From(cause)
	if plain.Kind != Internal || plain.Text() == cause.Error() || plain.HTTPStatus() != 500 {
		t.Errorf("From(plain error) = %+v with text %q, want an Internal error that hides the cause", plain, plain.Text())
	}
	if From(nil) != nil || Kind(200).String() != "internal" {
		t.Error("want From(nil) to be nil and an unknown kind to be internal")
	}
}

func TestCustomStatusAppliesOnlyToRefused(t *testing.T) {
	for _, c := range []struct {
		e    Error
		want int
	}{
		{Error{Kind: Refused, Status: 409}, 409}, {Error{Kind: Refused}, 422}, {Error{Kind: Refused, Status: 204}, 422},
		{Error{Kind: Refused, Status: 600}, 422}, {Error{Kind: Script, Status: 200}, 500},
	} {
		if got := c.e.HTTPStatus(); got != c.want {
			t.Errorf("HTTPStatus of %+v = %d, want %d", c.e, got, c.want)
		}
	}
}
