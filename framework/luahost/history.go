package luahost

import (
	"fmt"
	"regexp"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/luahost/internal/stationlib"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/storage"
)

// maxExcepted limits the number of prefixes in `object.history.except` because every write is compared with each prefix.
const maxExcepted = 32

var setsHistory = regexp.MustCompile(`(?m)(\bobject\.|[{,]\s*|^\s*)history\b[^=\n]*=[^=]`)

// History returns the policy that `object.history` declares. It returns errs.Source if the declaration is invalid.
func (vm *VM) History() (*history.Policy, error) {
	wrong := func(format string, args ...any) (*history.Policy, error) {
		return nil, compile.Error(vm.program.file, vm.program.lastLine(setsHistory), fmt.Sprintf(format, args...))
	}
	const usage = `set it to false or to { except = { "prefix:" } }, or remove it`
	v := vm.object().RawGetString("history")
	switch v {
	case lua.LNil, lua.LTrue:
		return &history.Policy{}, nil
	case lua.LFalse:
		return &history.Policy{Except: []string{""}}, nil
	}
	options, ok := v.(*lua.LTable)
	if !ok {
		return wrong("`object.history` is %s; %s", luavalue.Shown(v), usage)
	}
	if problem := stationlib.UnknownOption(options, "except"); problem != "" {
		return wrong("`object.history`: %s", problem)
	}
	list, ok := options.RawGetString("except").(*lua.LTable)
	if !ok || countFields(list) != list.MaxN() {
		return wrong("`object.history.except` must be a list of key prefixes, such as { \"token:\" }")
	}
	if list.MaxN() > maxExcepted {
		return wrong("`object.history.except` has more than %d prefixes; use fewer, shorter ones", maxExcepted)
	}
	policy := &history.Policy{}
	for _, item := range engine.Array(list)[:list.MaxN()] {
		text, _ := item.(lua.LString)
		prefix := string(text)
		if prefix < keyspace.End || len(prefix) > storage.MaxKey || !utf8.ValidString(prefix) {
			return wrong("`object.history.except` contains %s; use a key prefix, such as \"token:\"", luavalue.Shown(item))
		}
		policy.Except = append(policy.Except, prefix)
	}
	return policy, nil
}

func countFields(t *lua.LTable) (n int) {
	t.ForEach(func(lua.LValue, lua.LValue) { n++ })
	return n
}
