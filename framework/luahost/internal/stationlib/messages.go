package stationlib

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// TestPrefix is the name prefix of global test functions.
const TestPrefix = "test_"

var functionName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`)

// objectsSend implements objects.send(id, name, value).
func objectsSend(L *lua.LState) int {
	s := during(L, "objects")
	address, name := nameArg(L, 1, "objects.send", "the id"), nameArg(L, 2, "objects.send", "the function's name")
	to, err := id.ParseObject(address)
	if err != nil {
		L.RaiseError("objects.send: '%s' is not a valid object ID", textutil.Clip(address, 64))
	}
	if err := CheckMessageFunction(name); err != nil {
		L.RaiseError("objects.send: %s", err)
	}
	m := messages.Message{Sent: s.now().UTC(), Run: name}
	if value := L.Get(3); value != lua.LNil {
		m.Value = s.encode(L, value, s.Limits.Value, luavalue.ForState, "objects.send", "value")
		if m.Value == nil {
			engine.Abort(L, errs.New(errs.Limit, "value_limit",
				"A message exceeds the size limit of %s.", textutil.Size(int64(s.Limits.Value))))
		}
	}
	engine.Charge(L, 1000)
	engine.Check(L, s.Object.Send(to, m))
	return 0
}

// CheckMessageFunction returns an error if a message must not call the global function with this name.
func CheckMessageFunction(name string) error {
	switch {
	case !functionName.MatchString(name):
		return fmt.Errorf("'%s' is not a valid name for a global function", textutil.Clip(name, 64))
	case slices.Contains(routes.Methods, name):
		return fmt.Errorf("a message cannot call the HTTP handler %s; name another global function, or use objects.call", name)
	case strings.HasPrefix(name, TestPrefix):
		return fmt.Errorf("a message cannot call the test %s; name another global function", name)
	}
	return nil
}

// refuseDeliveryName raises an error if a job name is reserved for the jobs that deliver messages.
func refuseDeliveryName(L *lua.LState, function, name string) {
	if strings.HasPrefix(name, messages.JobPrefix) {
		L.RaiseError("%s: names that start with '%s' are reserved for the jobs of objects.send", function, messages.JobPrefix)
	}
}
