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

// anything generates values of any type, limiting times and numbers to those that a message can represent.
var anything = rapid.MakeConfig{Types: map[reflect.Type]*rapid.Generator[any]{
	reflect.TypeFor[int](): rapid.IntRange(0, 1<<30).AsAny(),
	reflect.TypeFor[time.Time](): rapid.Map(rapid.Int64Range(0, 1<<50), func(n int64) (t time.Time) {
		if n > 0 { // 0 stands for the zero time
			t = time.UnixMicro(n).UTC()
		}
		return t
	}).AsAny(),
}}

// RoundTrip checks that random values are unchanged after being encoded and decoded by the given function. It catches
// conversions that drop or swap fields.
func RoundTrip[T any](t *testing.T, through func(T) T) {
	t.Helper()
	values := rapid.MakeCustom[T](anything)
	rapid.Check(t, func(rt *rapid.T) {
		v := values.Draw(rt, "value")
		if d := cmp.Diff(v, through(v), cmpopts.EquateEmpty()); d != "" {
			rt.Errorf("%T (-want +got):\n%s", v, d)
		}
	})
}

// MarshalRoundTrip checks that random values of type T survive pluginrpc.Marshal and pluginrpc.Unmarshal.
func MarshalRoundTrip[T any](t *testing.T) {
	t.Helper()
	RoundTrip(t, func(v T) (out T) {
		b, err := pluginrpc.Marshal(&v)
		if err == nil {
			err = pluginrpc.Unmarshal(b, &out)
		}
		if err != nil {
			t.Fatal(err)
		}
		clear(b) // the next message may reuse the buffer
		return out
	})
}
