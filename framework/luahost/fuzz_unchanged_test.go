package luahost

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// barrierPrelude creates values that are each reachable in only one way, so that the write barrier must know all of those ways.
const barrierPrelude = `
local function new() return { 3, 1, 2, x = 1 } end
local function counter() local n = 0 return function() n = n + 1 return n end end
local function holder() local t = new() return function() return t end end
local function sandboxed() return setfenv(function() x = (x or 0) + 1 return x end, new()) end
local function count() for i = 1, 99 do coroutine.yield(i) end end
local n, list, empty, deep, keyed, hashed = 0, new(), {}, { { inner = new() } }, { [new()] = 1 }, { [true] = new() }
local proxy, classy, decoded = setmetatable({}, { __newindex = new() }), setmetatable({}, new()), json.decode '[{"x":1},{"x":2}]'
local tick, held, boxed, letters = counter(), holder(), sandboxed(), ("abcdefgh"):gmatch "."
local thread, wrapped = coroutine.create(count), coroutine.wrap(count)
local on_stack, set_on_stack = coroutine.wrap(function()
  local t, i = new(), 0
  coroutine.yield(function() return t end, function() i = i + 1 end)
end)()
local validate = require "station.validate"
require "eager"
global, string.added = new(), new()
do local t = new() object.before = function(_, call) call.guarded = t end end
function act() end
`

// barrierHandler is a block with one route. Its arguments are the route's number, a barrierCalls item and the statements.
const barrierHandler = `
do
  local own, args = new(), { %[2]s }
  route("GET /%[1]d", function(request, call)
    local fresh, out = new(), nil
    %[3]s
    return { type(out) == "table" or type(out) == "function" or out or false, n, #list, #fresh }
  end)
end`

// barrierCalls lists library functions with valid tables as arguments, which random arguments rarely are. The load creates those tables.
var barrierCalls = []string{
	`state.set, "k", 1, { ttl = 9 }`, `state.set, "k", { a = {} }`, `state.get, "k", {}`, `state.incr, "n", 1, { ttl = 9 }`,
	`state.update, "k", function() return decoded end`, `state.list, { prefix = "k" }`, `state.find, { where = { "x", "in", { 2, 1 } } }`,
	`state.count, { search = "a", within = { "y", "x" } }`, `state.group, { by = "x" }`, `files.list, { prefix = "f" }`,
	`log.info, "m", { password = "p", a = {} }`, `json.encode, { b = { 1 }, a = {} }`, `json.array, {}`,
	`csv.parse, "a\n1", { header = true }`, `csv.format, { { 2, 1 } }, {}`, `time.from, { year = 2020, month = 14, day = 1 }`,
	`os.time, { year = 2020, month = 14, day = 1 }`, `html.json, { a = {} }`, `html.url, { b = 1, a = 2 }`,
	`html.render, "{{#a}}{{x}}{{/a}}", { a = { { x = 1 } } }`, `objects.call, "other", "POST", { a = {} }`,
	`crypto.hmac, { key = "k", message = "m" }`, `jwt.sign, { sub = "a" }, { key = ("k"):rep(32), algorithm = "HS256", ttl = 9 }`,
	`schedule.after, 1, "act", { a = {} }, { name = "j" }`, `http.fetch, { url = "https://example.com", headers = { A = "b" } }`,
	`events.publish, "t", { a = {} }`, `events.subscribe, { "b", "a" }, { a = {} }, { message = "act" }`,
	`validate, { a = " b " }, { a = { max = 9 } }, { partial = true }`, `string.gsub, "x", ".", new()`, `table.concat, new()`,
}

// barrierRules is the grammar of the statements. $G is any library function. Its result is dropped, because it may be random.
var barrierRules = map[byte]rule{
	'L': {plain: []string{ // a loaded table
		"list", "empty", "deep[1].inner", "(next(keyed))", "hashed[true]", "proxy", "getmetatable(classy)", "decoded[2]", "held()",
		"on_stack()", "getfenv(boxed)", "require('eager')", "global", "string.added", "object", "call.guarded", "own", "_G", "string",
	}},
	'T': {plain: []string{"$L", "$L", "$L", "$L", "fresh", "request", "call", "setmetatable({}, { __index = $L, __newindex = $L })"}},
	'F': {plain: []string{
		"tick", "boxed", "letters", "wrapped", "set_on_stack", "counter()", "sandboxed()", "('ab'):gmatch('.')", "coroutine.wrap(count)",
	}},
	'A': {plain: []string{"nil", "1", "'x'", "true", "$T", "$T", "$F"}},
	'K': {plain: []string{"1", "4", "'x'", "'y'", "0.5", "true", "fresh"}},
	'Z': {
		plain: []string{
			"($T).x = $A", "($T).y = 2", "($T)[$K] = $A", "rawset($T, $K, $A)", "table.insert($T, 7)", "table.remove($T)", "table.sort($T)",
			"setmetatable($T, {})", "setmetatable(fresh, $T)", "setfenv($F, $T)", "n = n + 1", "out = ($F)()", "out = ($F)()",
			"out = select(2, coroutine.resume(thread))", "require('lazy')", "for k in pairs($T) do fresh[k] = 1 end", "out = ($T)[$K]",
			"pcall($G, $T, $A, $A)", "pcall($G, $A, $T, $A)", "pcall(unpack(args))", "do return $T, 200, empty end",
			"fail(404, 'no', 'No.')", "fail(409, 'no', tostring(#fresh))", "fail(400, 'no', 'No.')", "error($A)",
		},
		nested: []string{
			"$Z; $Z", "$Z; fail(403, 'no', 'No.')", "pcall(function() $Z end)", "xpcall(function() $Z end, function() $Z end)",
			"xpcall(error, function() $Z end)", "coroutine.wrap(function() $Z; coroutine.yield() end)()",
			"coroutine.resume(coroutine.create(function() $Z end))", "table.sort({ 1, 2 }, function() $Z end)",
			"string.gsub('a', '.', function() $Z end)", "state.update('u', function() $Z end)",
			"out = setmetatable({}, { __index = function() $Z end }).x",
		},
	},
}

// heapHash hashes everything that a VM can reach. It uses reflection, so it shares no knowledge with the engine's own walk, and covers new
// fields by default. It cannot see the variables of Go closures.
type heapHash struct {
	sums map[heapField]uint64
	seen map[reflect.Value]bool
}

type heapField struct {
	of    reflect.Type
	index int
}

func (f heapField) String() string { return f.of.String() + "." + f.of.Field(f.index).Name }

var (
	heapSeed = maphash.MakeSeed()

	// unhashed lists compiled code, accounting, caches that a script cannot see, and fields that are set before each use.
	unhashed = strings.Fields(`lua.LFunction.Proto luahost.VM.program stationlib.Runtime.Modules
		engine.VM.meter engine.VM.mem engine.VM.barrier engine.VM.Lasting
		engine.VM.Shapes stationlib.Runtime.Encoder lua.LState.alloc lua.registry.alloc
		engine.VM.Restriction engine.VM.Random engine.VM.coroutines engine.VM.note engine.VM.closeFrom engine.VM.Kept`)
	hashedFields = map[reflect.Type][]heapField{}
)

func fieldsToHash(of reflect.Type) []heapField {
	if hashedFields[of] == nil {
		for i := range of.NumField() {
			if f := (heapField{of, i}); !slices.Contains(unhashed, f.String()) {
				hashedFields[of] = append(hashedFields[of], f)
			}
		}
	}
	return hashedFields[of]
}

// hashHeap returns one hash for each struct field, so that a failure can name the field.
func hashHeap(vm *VM) map[heapField]uint64 {
	h := heapHash{map[heapField]uint64{}, map[reflect.Value]bool{}}
	h.value(reflect.ValueOf(vm), 0)
	return h.sums
}

// value returns the hash of v, in which a pointer counts as its address. owner is the address of the value that contains v.
func (h heapHash) value(v reflect.Value, owner uint64) (sum uint64) {
	mix := func(a, b uint64) uint64 { return maphash.Comparable(heapSeed, [2]uint64{a, b}) }
	switch v.Kind() {
	case reflect.Pointer:
		sum = uint64(v.Pointer())
		if sum != 0 && !h.seen[v.Elem()] {
			h.seen[v.Elem()] = true
			h.value(v.Elem(), sum)
		}
	case reflect.Interface:
		return h.value(v.Elem(), owner)
	case reflect.Struct:
		for _, f := range fieldsToHash(v.Type()) {
			field := h.value(v.Field(f.index), owner)
			h.sums[f] += mix(owner, field)
			sum = mix(sum, field)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if !v.Index(i).IsZero() { // stacks are mostly empty
				sum += mix(uint64(i), h.value(v.Index(i), owner))
			}
		}
	case reflect.Map:
		for key, item := range v.Seq2() {
			sum += mix(h.value(key, owner), h.value(item, owner))
		}
	case reflect.String:
		return maphash.String(heapSeed, v.String()) + 1 // differs from the number with the same digits
	case reflect.Func:
		return uint64(v.Pointer())
	default:
		return maphash.String(heapSeed, fmt.Sprint(v))
	}
	return sum
}

var luaAddress = regexp.MustCompile(`0x[0-9a-f]+`)

// callBarrierRoute calls a route on an empty object, and describes the outcome.
func callBarrierRoute(t *testing.T, vm *VM, route int) (string, error) {
	o, r := newFake(), request("GET")
	o.invoke = func(model.Call) (model.Result, error) { return model.Result{Status: 204}, nil }
	o.fetch = func(context.Context, *outgoing.Request) (outgoing.Response, error) {
		return outgoing.Response{Status: 204}, nil
	}
	r.Call.Route = fmt.Sprint("/", route)
	result, err := vm.Call(t.Context(), o, r)
	outcome := fmt.Sprintln(result.Status, string(result.Body), result.Reuse, err, vm.Unchanged(), vm.Spent(), o.state)
	if err != nil {
		outcome += errs.From(err).Traceback
	}
	return luaAddress.ReplaceAllString(outcome, "0x"), err
}

// barrierCounts counts routes by what they did to the VM.
type barrierCounts struct{ unchanged, survived, changed int }

// check calls the handlers in order, and keeps a VM for as long as it claims to be unchanged. That VM must have the hash from after its
// load, and behave like a fresh one. Each handler runs twice, which reveals the state that the hash cannot see.
func (c *barrierCounts) check(t *testing.T, setup string, handlers ...string) {
	source := barrierPrelude + strings.Join(handlers, "") + "\n" + setup
	p, err := linked(t, source, map[string]string{"eager": "return { 2, 1 }", "lazy": "return 1"})
	if err != nil {
		t.Fatalf("%v\n%s", err, source)
	}
	newVM := func() *VM {
		vm, err := p.NewVM(testLimits(), nil)
		if err != nil || !vm.Unchanged() {
			t.Fatalf("the load did not result in an unchanged VM: %v\n%s", err, source)
		}
		t.Cleanup(vm.Close)
		return vm
	}
	vm := newVM()
	loaded := hashHeap(vm)
	for i := range handlers {
		want, err := callBarrierRoute(t, newVM(), i)
		for run := 0; run < 2 && vm.Unchanged() && !vm.Spent(); run++ {
			if got, _ := callBarrierRoute(t, vm, i); got != want {
				t.Fatalf("GET /%d: got %s\nbut a fresh VM returns %s\n%s", i, got, want, source)
			}
		}
		changes := hashHeap(vm)
		maps.DeleteFunc(changes, func(f heapField, sum uint64) bool { return loaded[f] == sum })
		switch {
		case vm.Spent() || !vm.Unchanged():
			if err == nil && len(changes) > 0 {
				c.changed++
			}
			vm = newVM()
			loaded = hashHeap(vm)
		case len(changes) > 0:
			t.Fatalf("GET /%d: the VM claims to be unchanged, but %v changed\n%s", i, slices.Collect(maps.Keys(changes)), source)
		case errs.Is(err, errs.Refused):
			c.survived++
		case err == nil:
			c.unchanged++
		}
	}
}

// checkGenerated checks the program that the choices generate.
func (c *barrierCounts) checkGenerated(t *testing.T, choices []byte) {
	w := writer{gen: gen{Rand: rand.New(&choiceSource{bytes: choices})}, rules: barrierRules, left: 1000}
	handlers := make([]string, 16)
	for i := range handlers {
		handlers[i] = fmt.Sprintf(barrierHandler, i, w.one(barrierCalls...), w.fill("do $Z end", 1+w.IntN(4)))
	}
	// The load links some values to each other, and may start a coroutine or an iterator.
	c.check(t, w.fill("pcall(function() ($F)(); setmetatable(empty, $L); list.link = $A end)", 1), handlers...)
}

// FuzzUnchanged checks that a VM that is reported as unchanged is unchanged. Cached responses and surviving `fail` depend on that.
func FuzzUnchanged(f *testing.F) {
	random := testenv.Rand(f)
	for range 30 {
		f.Add(randomChoices(random))
	}
	f.Fuzz(func(t *testing.T, choices []byte) { new(barrierCounts).checkGenerated(t, choices) })
}

// TestUnchanged checks that FuzzUnchanged is not vacuous, and covers each loaded table and each library function without relying on chance.
func TestUnchanged(t *testing.T) {
	testenv.SkipIfRace(t)
	t.Run("generated", func(t *testing.T) {
		var c barrierCounts
		random, programs := testenv.Rand(t), testenv.Size(10, 1000)
		for range programs {
			c.checkGenerated(t, randomChoices(random))
		}
		if min(c.unchanged, c.survived, c.changed) < 2*programs {
			t.Errorf("one outcome is too rare in %d programs: %+v", programs, c)
		}
	})
	t.Run("tables", func(t *testing.T) {
		for _, table := range barrierRules['L'].plain {
			var c barrierCounts
			c.check(t, "", fmt.Sprintf(barrierHandler, 0, "", "out = "+table+"; out.y = 2"))
			if c.changed == 0 && table != "_G" && table != "string" { // those two are read-only
				t.Errorf("the hash missed a write to %s", table)
			}
		}
	})
	t.Run("valid arguments", func(t *testing.T) {
		for _, call := range barrierCalls {
			var c barrierCounts
			c.check(t, "", fmt.Sprintf(barrierHandler, 0, call, "assert(pcall(unpack(args)))"))
			if c.unchanged+c.changed == 0 {
				t.Errorf("the call failed: %s", call)
			}
		}
	})
	t.Run("functions", func(t *testing.T) {
		const calls = "local f = args[1] pcall(f, own) pcall(f, empty) pcall(f, own, list) pcall(f, 'x', own) pcall(f, 'x', 'x', own)"
		for some := range slices.Chunk(names, 16) {
			var handlers []string
			for i, name := range some {
				handlers = append(handlers, fmt.Sprintf(barrierHandler, i, name, calls))
			}
			new(barrierCounts).check(t, "", handlers...)
		}
	})
}
