package luahost

import (
	"context"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// ErrorPage returns the template in `object.error_page`, or "" if the field is not set. The template is used for all errors
// on the object's site.
func (vm *VM) ErrorPage() string {
	text, _ := vm.object().RawGetString("error_page").(lua.LString)
	return string(text)
}

// checkErrorPage returns errs.Source if `object.error_page` is set but cannot be displayed.
func (vm *VM) checkErrorPage() error {
	wrong := func(format string, args ...any) error {
		return compile.Error(vm.program.file, vm.program.lastLine(setsErrorPage), fmt.Sprintf(format, args...))
	}
	v := vm.object().RawGetString("error_page")
	text, isText := v.(lua.LString)
	switch {
	case v == lua.LNil && vm.fresh.RawGetString("error_page") != lua.LNil: // the script replaced the object table
		return wrong("a later `object = …` overwrites `object.error_page`; set the field after that assignment")
	case v == lua.LNil:
		return nil
	case !isText || !strings.Contains(string(text), "<"): // probably a file name
		return wrong("`object.error_page` is %s, which is not an HTML page; use `object.error_page = embed \"error.html\"`",
			luavalue.Shown(v))
	}
	if _, err := FillErrorPage(string(text), nil, vm.runtime.Limits); err != nil {
		return wrong("`object.error_page` cannot be rendered: %s", strings.TrimPrefix(errs.From(err).Text(), "html.render: "))
	}
	return nil
}

// FillErrorPage renders a template as html.render does, subject to the per-call limits. Errors: errs.Script, errs.Limit,
// errs.Timeout, errs.Busy (station_memory).
func FillErrorPage(template string, values []model.Field, limits Limits) ([]byte, error) {
	vm := engine.New(environment(), limits.Limits)
	defer vm.Close()
	vm.StartCall(context.Background(), nil)
	defer vm.FinishCall()
	return engine.Run(vm, func(L *lua.LState) ([]byte, error) {
		t := L.NewTable()
		for _, v := range values {
			t.RawSetString(v.Name, lua.LString(v.Value))
		}
		L.Push(L.GetField(vm.Globals.RawGetString("html"), "render"))
		L.Push(lua.LString(template))
		L.Push(t)
		L.Call(2, 1)
		page := L.Get(-1).String()
		if len(page) > limits.Response {
			return nil, errs.New(errs.Limit, "response_limit", "The page exceeds the size limit of %s (limits.response_size).",
				textutil.Size(int64(limits.Response)))
		}
		return []byte(page), nil
	})
}
