package stationlib

import (
	"bytes"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/sdk/errs"
)

// copyListenerOptions checks the options of events.subscribe and copies them to the subscription.
func copyListenerOptions(L *lua.LState, options, subscription *lua.LTable) {
	onlyOptions(L, "events.subscribe", options, "data", "message", "close")
	engine.Reserve(L, 3*engine.KeyBytes)
	subscription.RawSetString("data", options.RawGetString("data"))
	for _, option := range []string{"message", "close"} {
		name := options.RawGetString(option)
		if name != lua.LNil && listenerFunction(L, lua.LVAsString(name)) == nil {
			L.RaiseError("events.subscribe: %s must be the name, in quotes, of a global function other than a handler or a test, not %s",
				option, luavalue.Shown(name))
		}
		subscription.RawSetString(option, name)
	}
}

// optionsOf returns a subscription's options.
func (s *Runtime) optionsOf(subscription *lua.LTable) (o events.Options, err *errs.Error) {
	o.OnMessage = strings.Clone(lua.LVAsString(subscription.RawGetString("message")))
	o.OnClose = strings.Clone(lua.LVAsString(subscription.RawGetString("close")))
	for _, name := range []string{o.OnMessage, o.OnClose} {
		if name != "" && !functionName.MatchString(name) {
			return o, errs.New(errs.Script, "", "message and close must be the names of global functions")
		}
	}
	value := subscription.RawGetString("data")
	if value == lua.LNil {
		return o, nil
	}
	data, wrong := s.Encoder.Encode(value, events.MaxListenerData, luavalue.ForOthers)
	switch {
	case wrong == nil:
		o.Data = slices.Clone(data)
		return o, nil
	case wrong.Long:
		return o, errs.New(errs.Script, "", "data exceeds the size limit of %s", textutil.Size(events.MaxListenerData))
	}
	return o, errs.New(errs.Script, "", "%s", wrong.At("data"))
}

// listenerFunction returns the named global function, or nil if there is none that a listener may call.
func listenerFunction(L *lua.LState, name string) *lua.LFunction {
	fn, ok := engine.Of(L).Globals.RawGetString(name).(*lua.LFunction)
	if !ok || fn.IsG || CheckMessageFunction(name) != nil {
		return nil
	}
	return fn
}

// eventsListeners implements events.listeners(topic).
func eventsListeners(L *lua.LState) int {
	present := during(L, "events").Object.Listeners(topicArg(L, "events.listeners"))
	engine.Charge(L, 16*len(present))
	engine.Reserve(L, engine.TableBytes+2*engine.ItemBytes*len(present))
	list := luavalue.NewArray(L, len(present))
	L.Push(list) // so that the memory limit covers the list while it grows
	for _, l := range present {
		list.Append(listenerTable(L, l))
	}
	return 1
}

// listenerTable describes a listener, which may be nil, to the script.
func listenerTable(L *lua.LState, l *events.Listener) lua.LValue {
	if l == nil {
		return lua.LNil
	}
	return engine.Record(L, map[string]lua.LValue{"id": lua.LString(l.ID), "data": decodeOrNil(L, l.Data)})
}

// decodeOrNil decodes JSON that the station has encoded. It returns nil if there is none.
func decodeOrNil(L *lua.LState, data []byte) lua.LValue {
	if len(data) == 0 {
		return lua.LNil
	}
	v, err := decode(L, data)
	engine.Check(L, err)
	return v
}

// RunListener runs the current call, which is a model.ListenerCall. For a message, it publishes the reply and also returns it as JSON.
func (s *Runtime) RunListener(L *lua.LState) (reply []byte, err error) {
	c := &s.Request.Call
	if c.Method == model.CloseMethod {
		// A new version may have dropped the function. After a deletion, a write would bring the instance back.
		if fn := listenerFunction(L, c.From.OnClose); fn != nil && !c.From.Orphaned() {
			s.callListener(L, fn, L.NewTable())
		}
		return nil, nil
	}
	fn := listenerFunction(L, c.From.OnMessage)
	switch {
	case !c.From.Present(): // closed while the message was in the mailbox
		return nil, model.ErrListenerClosed
	case fn == nil:
		return nil, errs.New(errs.Invalid, "no_message_function", "This connection does not accept messages.")
	case !bytes.HasPrefix(bytes.TrimSpace(c.Body), []byte("{")):
		return nil, errs.New(errs.Invalid, "bad_json", "A message must be a JSON object.")
	}
	message, err := s.decodeBody(L, nil)
	if err != nil {
		return nil, errs.New(errs.Invalid, "bad_json", "The message is %s.", err.Error())
	}
	value, status := s.callListener(L, fn, message)
	if status != lua.LNil {
		engine.Abort(L, errs.New(errs.Script, "",
			"The function %s must return only a reply. To send an error, call fail.", c.From.OnMessage))
	}
	if t, ok := value.(*lua.LTable); ok && t.Metatable == subscriptionMeta {
		engine.Abort(L, errs.New(errs.Script, "",
			"The function %s cannot return a subscription. To change its topics, the client must reconnect.", c.From.OnMessage))
	}
	if value != lua.LNil {
		reply = s.eventData(L, value, "the reply of "+c.From.OnMessage)
	}
	engine.Check(L, s.Object.Publish(events.Event{Topic: c.From.ID, Data: reply, Kind: events.Reply}))
	return reply, nil
}

// callListener calls a message or close function and returns its first two results.
func (s *Runtime) callListener(L *lua.LState, fn *lua.LFunction, message lua.LValue) (first, second lua.LValue) {
	L.Push(fn)
	L.Push(message)
	L.Push(s.NewCall(L))
	L.Call(2, 2)
	if len(s.SetCookies()) > 0 {
		engine.Abort(L, errs.New(errs.Script, "", "A message or close function cannot set cookies. Use an ordinary request."))
	}
	defer L.Pop(2)
	return L.Get(-2), L.Get(-1)
}
