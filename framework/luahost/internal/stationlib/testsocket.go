package stationlib

import (
	"bytes"
	"context"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/transport"
)

const maxTestSockets = 100 // sockets that one test opens

// testSocket is a WebSocket that a test has opened.
type testSocket struct {
	opened *model.Call
	guard  *events.Listener // see model.TestResponse
	left   bool             // the close function has been called

	refresh func(context.Context) ([]byte, error) // see model.TestResponse
	result  []byte                                // the live query's newest result that the test has not received, or nil
}

// catchUp makes the test function's changes reach the socket.
func (t *testSocket) catchUp(L *lua.LState) {
	commitTest(L)
	runCloseFunctions(L)
	if t.refresh == nil || t.left || of(L).test.answering {
		return
	}
	engine.Charge(L, 1000)
	result, err := engine.Wait(L, t.refresh)
	if err != nil {
		t.close(L)
	} else if result != nil {
		t.result = result
	}
}

// testConnect implements test.connect(path, options). It returns a socket, or nil and the response that refused it.
func testConnect(L *lua.LState) int {
	const name = "test.connect"
	s := during(L, "test")
	options := L.OptTable(2, L.NewTable())
	onlyOptions(L, name, options, "query", "headers", "cookies", "visitor", "browser")
	path := nameArg(L, 1, name, "the path")
	if !strings.HasPrefix(path, "/") {
		L.RaiseError("%s: '%s' is not a URL path, such as \"/live\"", name, textutil.Clip(path, 64))
	}
	r := s.newTestRequest(L, "GET "+path, options)
	r.Header.Set("Upgrade", "websocket")
	response, cookies := s.serveTest(L, name, r, options)
	if response.Opened == nil {
		L.Push(lua.LNil)
		L.Push(testResponseTable(L, &response, cookies))
		return 2
	}
	socket := s.test.sockets[len(s.test.sockets)-1]
	return engine.Return(L, engine.Record(L, map[string]lua.LValue{
		"id":      lua.LString(socket.opened.Listener.ID),
		"start":   decodeOrNil(L, response.Body),
		"send":    L.NewFunction(socket.send),
		"events":  L.NewFunction(socket.events),
		"is_open": L.NewFunction(socket.isOpen),
		"close":   L.NewFunction(socket.close),
	}))
}

// send implements socket:send(message). It returns the reply, or nil and an error.
func (t *testSocket) send(L *lua.LState) int {
	if L.GetTop() != 2 {
		L.RaiseError("socket:send: use a colon and pass one message, as in socket:send{ text = \"Hello\" }")
	}
	message := of(L).encode(L, L.Get(2), transport.MaxMessage, luavalue.ForOthers, "socket:send", "message")
	if message == nil {
		L.RaiseError("socket:send: the message exceeds the size limit of %s", textutil.Size(transport.MaxMessage))
	}
	if t.guard != nil { // the test function may have revoked the access
		commitTest(L)
		runCloseFunctions(L)
	}
	result, err := t.call(L, model.SocketMethod, message)
	runCloseFunctions(L)
	if err == nil {
		return engine.Return(L, decodeOrNil(L, result.Body))
	}
	e := errs.From(err)
	L.Push(lua.LNil)
	if e.Body != nil {
		L.Push(JSONValue(L, e.Body))
		return 2
	}
	L.Push(engine.Record(L, map[string]lua.LValue{"code": lua.LString(e.CodeOf()), "error": lua.LString(e.Text())}))
	return 2
}

// events implements socket:events(), which returns the data of the events that have arrived since its last call.
func (t *testSocket) events(L *lua.LState) int {
	t.catchUp(L)
	queued, _ := t.opened.Listener.Take()
	if t.result != nil {
		queued, t.result = [][]byte{events.Message("", t.result)}, nil
	}
	engine.Reserve(L, engine.TableBytes+2*engine.ItemBytes*len(queued))
	list := luavalue.NewArray(L, len(queued))
	for _, event := range queued {
		if data, isUpdate := bytes.CutPrefix(event, []byte("data: ")); isUpdate {
			list.Append(decodeOrNil(L, data))
		}
	}
	return engine.Return(L, list)
}

// isOpen implements socket:is_open().
func (t *testSocket) isOpen(L *lua.LState) int {
	t.catchUp(L)
	return engine.Return(L, lua.LBool(!t.left))
}

// close implements socket:close().
func (t *testSocket) close(L *lua.LState) int {
	t.opened.Listener.Close()
	runCloseFunctions(L)
	return 0
}

func (t *testSocket) call(L *lua.LState, method string, message []byte) (model.Result, error) {
	s := of(L)
	if s.test.answering {
		L.RaiseError("a socket cannot be used from the function that was passed to test.answer")
	}
	engine.Charge(L, 1000)
	c := model.ListenerCall(*t.opened, method, t.opened.Listener, message)
	return engine.Wait(L, func(ctx context.Context) (model.Result, error) { return s.Request.Test.Station.Call(ctx, c) })
}

// runCloseFunctions calls the close functions of the test's sockets that have ended. If one fails, the test fails.
func runCloseFunctions(L *lua.LState) {
	for _, t := range of(L).test.sockets {
		l := t.opened.Listener
		if t.guard != nil && !t.guard.Present() {
			l.Close()
		}
		if t.left || l.Present() {
			continue
		}
		t.left = true
		if _, err := t.call(L, model.CloseMethod, nil); err != nil && !l.Orphaned() {
			L.RaiseError("the close function %s failed: %s", l.OnClose, errs.From(err).Text())
		}
		runCloseFunctions(L) // the function may have closed an earlier socket
	}
}
