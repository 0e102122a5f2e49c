package luavalue

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
	"pgregory.net/rapid"
)

// plain converts a Lua value to the form that encoding/json uses.
func plain(v lua.LValue) any {
	switch v := v.(type) {
	case lua.LBool:
		return bool(v)
	case lua.LNumber:
		return float64(v)
	case lua.LString:
		return string(v)
	case *lua.LTable:
		if IsArray(v) {
			a := []any{}
			for i := range v.Len() {
				a = append(a, plain(v.RawGetInt(i+1)))
			}
			return a
		}
		m := map[string]any{}
		v.ForEach(func(k, x lua.LValue) { m[k.String()] = plain(x) })
		return m
	}
	return nil
}

func values(L *lua.LState, depth int) *rapid.Generator[lua.LValue] {
	number := rapid.Float64().Filter(func(f float64) bool { return math.Abs(f) <= MaxWhole })
	leaves := []*rapid.Generator[lua.LValue]{
		rapid.Just[lua.LValue](Null),
		rapid.Map(rapid.Bool(), func(b bool) lua.LValue { return lua.LBool(b) }),
		rapid.Map(number, func(f float64) lua.LValue { return lua.LNumber(f) }),
		rapid.Map(rapid.Int64Range(-MaxWhole, MaxWhole), func(n int64) lua.LValue { return lua.LNumber(n) }),
		rapid.Map(rapid.String().Filter(utf8.ValidString), func(s string) lua.LValue { return lua.LString(s) }),
	}
	if depth > 0 {
		leaves = append(leaves, rapid.Custom(func(t *rapid.T) lua.LValue {
			a := L.CreateTable(0, 0)
			a.Metatable = ArrayMark
			for _, v := range rapid.SliceOfN(values(L, depth-1), 0, 4).Draw(t, "array") {
				a.Append(v)
			}
			return a
		}), rapid.Custom(func(t *rapid.T) lua.LValue {
			o := L.CreateTable(0, 0)
			for k, v := range rapid.MapOfN(rapid.String().Filter(utf8.ValidString), values(L, depth-1), 0, 4).Draw(t, "object") {
				o.RawSetString(k, v)
			}
			return o
		}))
	}
	return rapid.OneOf(leaves...)
}

// TestRoundTrip checks that an encoded value decodes to an equal value with both Decode and encoding/json, and that the
// encoding is canonical.
func TestRoundTrip(t *testing.T) {
	L := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer L.Close()
	rapid.Check(t, func(t *rapid.T) {
		var first, second Encoder
		v := values(L, 3).Draw(t, "value")
		b, e := first.Encode(v, 1<<20, ForState)
		if e != nil {
			t.Fatalf("encode: %s", e.At("value"))
		}
		back, err := Decode(L, b, nil, func(int) {})
		if err != nil || !reflect.DeepEqual(plain(v), plain(back)) {
			t.Fatalf("%s reads back as %v (%v), not %v", b, plain(back), err, plain(v))
		}
		if again, e := second.Encode(back, 1<<20, ForState); e != nil || string(again) != string(b) {
			t.Fatalf("%s is written again as %s", b, again)
		}
		var other any
		if err := json.Unmarshal(b, &other); err != nil || !reflect.DeepEqual(other, plain(v)) {
			t.Fatalf("encoding/json decodes %s as %v (%v)", b, other, err)
		}
	})
}

// FuzzDecode compares the decoder with encoding/json.
func FuzzDecode(f *testing.F) {
	for _, s := range []string{
		`{"a":[1,-2.5e3,"\u00e9\ud83d\ude00\ud800x",null,true,false]}`, `[]`, ` {} `, `"\/\b\f"`, `-0`, `01`, `1.`, `1e400`,
		`{"a":1,"a":2}`, "\"\xff\"", `[1,]`, `"a`, `12345678901234567890`, `[9007199254740992,-9007199254740993,1e17]`, `tru`,
		"\ufeff[1]", "\ufeff", `123456789012345678901.5`,
	} {
		f.Add([]byte(s))
	}
	L := lua.NewState(lua.Options{SkipOpenLibs: true})
	f.Fuzz(func(t *testing.T, data []byte) {
		v, err := Decode(L, data, nil, func(int) {})
		other, want := oracle(bytes.TrimPrefix(data, []byte("\ufeff")))
		if want == nil && !utf8.Valid(data) {
			want = err // Decode rejects invalid UTF-8, which encoding/json replaces
		}
		if depth(other) > maxDepth {
			return
		}
		if (err == nil) != (want == nil) {
			t.Fatalf("%q: got %v, encoding/json %v", data, err, want)
		}
		if err != nil {
			return
		}
		if !reflect.DeepEqual(plain(v), other) && utf8.Valid(data) {
			t.Fatalf("%q: got %v, encoding/json %v", data, plain(v), other)
		}
		var e Encoder
		b, refused := e.Encode(v, 1<<30, ForOthers)
		if refused != nil {
			t.Fatalf("%q cannot be written: %s", data, refused.At("value"))
		}
		var back any
		if err := json.Unmarshal(b, &back); err != nil || !reflect.DeepEqual(back, plain(v)) {
			t.Fatalf("%q was written as %q: %v", data, b, err)
		}
	})
}

// oracle decodes data with encoding/json, and converts large integers to strings.
func oracle(data []byte) (any, error) {
	if err := json.Unmarshal(data, new(json.RawMessage)); err != nil {
		return nil, err
	}
	var v any
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	return withoutNumbers(v)
}

func withoutNumbers(v any) (any, error) {
	var errs error
	switch v := v.(type) {
	case json.Number:
		if strings.ContainsAny(v.String(), ".eE") { // Int64 would report an overflow before it reaches the fraction
			return v.Float64()
		}
		n, err := v.Int64()
		if errors.Is(err, strconv.ErrRange) || n > MaxWhole || n < -MaxWhole {
			return v.String(), nil
		}
		return v.Float64()
	case []any:
		for i := range v {
			var err error
			v[i], err = withoutNumbers(v[i])
			errs = errors.Join(errs, err)
		}
	case map[string]any:
		for k := range v {
			var err error
			v[k], err = withoutNumbers(v[k])
			errs = errors.Join(errs, err)
		}
	}
	return v, errs
}

func depth(v any) int {
	n := 0
	switch v := v.(type) {
	case []any:
		for _, x := range v {
			n = max(n, depth(x))
		}
	case map[string]any:
		for _, x := range v {
			n = max(n, depth(x))
		}
	default:
		return 0
	}
	return n + 1
}
