package plugintest

import (
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// anything makes values of any type, with times and numbers that a message can carry.
var anything = rapid.MakeConfig{Types: map[reflect.Type]*rapid.Generator[any]{
	reflect.TypeFor[int](): rapid.IntRange(0, 1<<30).AsAny(),
	reflect.TypeFor[time.Time](): rapid.Map(rapid.Int64Range(0, 1<<50), func(n int64) (t time.Time) {
		if n > 0 { // otherwise it is none
			t = time.UnixMicro(n).UTC()
		}
		return t
	}).AsAny(),
}}

// RoundTrip sends random values through a conversion there and back: one that forgets a field,
// or mixes up two, does not give them as they were.
func RoundTrip[T any](t *testing.T, through func(T) T) {
	t.Helper()
	values := rapid.MakeCustom[T](anything)
	rapid.Check(t, func(rt *rapid.T) {
		v := values.Draw(rt, "value")
		if d := cmp.Diff(v, through(v), cmpopts.EquateEmpty()); d != "" {
			rt.Errorf("%T (-sent +arrived):\n%s", v, d)
		}
	})
}

// Travels sends random values as messages.
func Travels[T any](t *testing.T) {
	t.Helper()
	RoundTrip(t, func(v T) (out T) {
		b, err := pluginrpc.Marshal(&v)
		if err == nil {
			err = pluginrpc.Unmarshal(b, &out)
		}
		if err != nil {
			t.Fatal(err)
		}
		clear(b) // the next message may get its memory
		return out
	})
}
