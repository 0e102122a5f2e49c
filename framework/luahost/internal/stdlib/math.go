package stdlib

import (
	"math"
	"math/rand/v2"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
)

// mathFunctions returns gopher-lua's math functions, with string arguments converted by Lua's rules instead of Go's,
// and with the random functions replaced.
func mathFunctions() functions {
	all := engine.Original(lua.OpenMath)
	for name, fn := range all {
		all[name] = func(L *lua.LState) int {
			engine.Charge(L, L.GetTop()/8)
			for i := range L.GetTop() {
				if L.Get(i+1).Type() == lua.LTString {
					L.Replace(i+1, lua.LNumber(engine.Float(L, i+1)))
				}
			}
			return fn(L)
		}
	}
	all["mod"], all["random"], all["randomseed"] = all["fmod"], mathRandom, mathRandomSeed
	return all
}

// mathRandom implements math.random. It uses the process's random source, unless the current call has seeded its own source
// with math.randomseed.
func mathRandom(L *lua.LState) int {
	vm := engine.Of(L)
	vm.Restrict(model.Personal, "calls math.random")
	float, intn := rand.Float64, rand.Int64N
	if vm.Random != nil {
		float, intn = vm.Random.Float64, vm.Random.Int64N
	}
	if L.GetTop() == 0 {
		return engine.Return(L, lua.LNumber(float()))
	}
	low, high := int64(1), int64(engine.Float(L, 1))
	if L.GetTop() > 1 {
		low, high = high, int64(engine.Float(L, 2))
	}
	if low > high || high-low < 0 || high-low >= luavalue.MaxWhole {
		L.ArgError(L.GetTop(), "interval is empty or too large")
	}
	return engine.Return(L, lua.LNumber(low+intn(high-low+1)))
}

func mathRandomSeed(L *lua.LState) int {
	engine.Of(L).Random = rand.New(rand.NewPCG(uint64(int64(engine.Float(L, 1))), 0))
	return 0
}

// Arithmetic returns the arithmetic metamethods for strings. They take precedence over gopher-lua's built-in string-to-number
// conversion, which is not metered, even for huge strings, and does not accept the same strings as tonumber.
func Arithmetic() map[string]lua.LGFunction {
	return functions{
		"__unm": negate,
		"__add": operation("add", func(a, b float64) float64 { return a + b }),
		"__sub": operation("sub", func(a, b float64) float64 { return a - b }),
		"__mul": operation("mul", func(a, b float64) float64 { return a * b }),
		"__div": operation("div", func(a, b float64) float64 { return a / b }),
		"__mod": operation("mod", modulo),
		"__pow": operation("pow", math.Pow),
	}
}

// operation returns the string metamethod for `a OP b`. Lua calls it if the first operand that has a metamethod is a string.
func operation(event string, of func(a, b float64) float64) lua.LGFunction {
	return func(L *lua.LState) int {
		a, b := L.Get(1), L.Get(2)
		for _, v := range [...]lua.LValue{a, b} {
			if v.Type() == lua.LTString {
				continue
			}
			if fn, ok := L.GetMetaField(v, "__"+event).(*lua.LFunction); ok {
				L.Push(fn)
				L.Push(a)
				L.Push(b)
				L.Call(2, 1)
				return 1
			}
		}
		x, isNumber := engine.Number(L, a)
		y, both := engine.Number(L, b)
		if !isNumber || !both {
			L.RaiseError("cannot perform %s operation between %s and %s", event, a.Type(), b.Type())
		}
		return engine.Return(L, lua.LNumber(of(x, y)))
	}
}

// negate implements `-s` for a string s.
func negate(L *lua.LState) int {
	n, ok := engine.Number(L, L.Get(1))
	if !ok {
		L.RaiseError("__unm undefined")
	}
	return engine.Return(L, lua.LNumber(-n))
}

// modulo implements Lua's % operator: the result has the sign of b.
func modulo(a, b float64) float64 {
	m := math.Mod(a, b)
	if b > 0 && m < 0 || b < 0 && m > 0 {
		m += b
	}
	return m
}
