package luahost

import (
	"context"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
)

// maxBefore limits the number of functions in `object.before`, and the number of lists that hold them.
const maxBefore = 100

var setsBefore = regexp.MustCompile(`(?m)(\bobject\.|[{,]\s*|^\s*)before\s*=[^=]`)

// beforeValues returns the values in `object.before`, in order. It flattens lists, unless they exceed maxBefore.
func (vm *VM) beforeValues() []lua.LValue {
	values := []lua.LValue{vm.object().RawGetString("before")}
	for i, lists := 0, 0; i < len(values) && lists < maxBefore; {
		t, isTable := values[i].(*lua.LTable)
		if !isTable || hasKeys(t) || len(values)-1+len(engine.Array(t)) > maxBefore {
			i++
			continue
		}
		values = slices.Replace(values, i, i+1, engine.Array(t)...)
		lists++
	}
	return values
}

// collectBefore validates and stores `object.before`. A script that has lost the function must not load, because it may guard the routes.
func (vm *VM) collectBefore() error {
	values := vm.beforeValues()
	wrong := slices.IndexFunc(values, func(v lua.LValue) bool { return v.Type() != lua.LTFunction })
	why := ""
	switch {
	case wrong < 0:
		vm.runtime.Before = values
		return nil
	case vm.object().RawGetString("before") != lua.LNil:
		why = fmt.Sprintf("`object.before` must be a function or a list of at most %d functions; found %s",
			maxBefore, luavalue.TypePhrase(values[wrong]))
	case vm.fresh.RawGetString("before") != lua.LNil: // the script replaced the object table
		why = "a later `object = …` overwrites `object.before`; set the field after that assignment"
	case vm.program.code.NamesBefore:
		why = "`object.before` is nil; define the function above this line"
	default:
		return nil
	}
	return compile.Error(vm.program.file, vm.program.lastLine(setsBefore), why)
}

// HasBefore reports whether the script sets `object.before`.
func (vm *VM) HasBefore() bool { return len(vm.runtime.Before) > 0 }

// runGuard runs `object.before` ahead of a mounted instance. See model.Call.Guard.
func (vm *VM) runGuard(ctx context.Context, o model.Object, r *model.Request) (result model.Result, err error) {
	vm.enter(ctx, o, r)
	defer vm.leave()
	mount, escaped := path.Split(r.Call.Route)
	name, _ := url.PathUnescape(escaped) // instance.ResolveMount has checked it
	params := []model.Field{{Name: "name", Value: name}}
	payload, err := engine.Run(vm.VM, func(L *lua.LState) (*lua.LTable, error) { return vm.runtime.Payload(L, params) })
	if err != nil {
		return result, vm.runtime.BlameRequest(err)
	}
	vm.runtime.Pattern = mount + "{name}/" // without a method, so that HEAD cannot evade a rule for GET
	results, err := vm.invoke(vm.runtime.Before, nil, payload)
	if err != nil {
		return result, vm.runtime.BlameRequest(err)
	}
	if results == noResults {
		result, err = engine.Run(vm.VM, vm.runtime.Pass)
		result.Header = jsonHeader // a replay shows the fields
		return vm.finishResponse(result, err)
	}
	result, err = vm.buildResponse(results[0], results[1], results[2])
	if result.Topics != nil {
		err = responseError("object.before cannot return a subscription for a mount. Subscribe in the mounted script.")
	}
	return vm.finishResponse(result, err)
}

// formerBefore is a function that was in `object.before`, and the position of the last assignment that could have replaced it.
type formerBefore struct {
	fn   *lua.LFunction
	file string
	line int
}

// noteAssignment records the functions in `object.before` ahead of an assignment that could replace them. It runs only during the load.
func (vm *VM) noteAssignment(key lua.LValue, file string, line int) {
	if key != lua.LString("before") && key != lua.LString("object") {
		return
	}
	for _, v := range vm.beforeValues() {
		fn, isFunction := v.(*lua.LFunction)
		i := slices.IndexFunc(vm.former, func(f formerBefore) bool { return f.fn == fn })
		if i >= 0 {
			vm.former[i] = formerBefore{fn, file, line}
		} else if isFunction && len(vm.former) <= maxBefore {
			vm.former = append(vm.former, formerBefore{fn, file, line})
		}
	}
}

// findDropped returns errs.Source if an assignment has dropped a function from `object.before`. A function that its successor holds in a
// local variable counts as wrapped, not as dropped.
func (vm *VM) findDropped() error {
	kept := slices.Clone(vm.runtime.Before)
	for _, f := range slices.Backward(vm.former) {
		wraps := func(v lua.LValue) bool {
			return slices.ContainsFunc(v.(*lua.LFunction).Upvalues, func(u *lua.Upvalue) bool { return u.Value() == f.fn })
		}
		if !slices.Contains(kept, lua.LValue(f.fn)) && !slices.ContainsFunc(kept, wraps) {
			return compile.Error(f.file, f.line, "this assignment drops an earlier `object.before` function, which may guard the routes; "+
				"to run both, write `object.before = { object.before or {}, your_function }`")
		}
		kept = append(kept, f.fn)
	}
	return nil
}
