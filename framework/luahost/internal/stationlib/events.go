package stationlib

import (
	"slices"
	"strings"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/sdk/errs"
)

// eventsPublish implements events.publish(topic, data).
func eventsPublish(L *lua.LState) int {
	s := during(L, "events")
	topic, err := topicOf(L.Get(1))
	if err != nil {
		L.RaiseError("events.publish: %s", err.Message)
	}
	engine.Charge(L, 16)
	data := s.encode(L, orNull(L.Get(2)), events.MaxData, luavalue.ForOthers, "events.publish", "data")
	if data == nil {
		engine.Abort(L, errs.New(errs.Limit, "event_limit",
			"The event data exceeds the size limit of %s. Publish an ID and let the page fetch the rest.",
			textutil.Size(events.MaxData)))
	}
	engine.Check(L, s.Object.Publish(events.Event{Topic: topic, Data: data}))
	return 0
}

// subscriptionMeta is the metatable that identifies a result of events.subscribe. A subscription is an ordinary table so that tests can
// read it and the engine can measure its size.
var subscriptionMeta = luavalue.Protected(nil)

// eventsSubscribe implements events.subscribe(topics, start), which creates a subscription that a handler can return.
func eventsSubscribe(L *lua.LState) int {
	during(L, "events")
	topics, err := topicsOf(L.Get(1))
	if err != nil {
		L.RaiseError("events.subscribe: %s", err.Message)
	}
	engine.Charge(L, 16*len(topics))
	engine.Reserve(L, engine.TableBytes+2*engine.ItemBytes*len(topics))
	list := luavalue.NewArray(L, len(topics))
	for _, topic := range topics {
		list.Append(lua.LString(topic))
	}
	t := engine.Record(L, map[string]lua.LValue{"topics": list, "start": L.Get(2)})
	t.Metatable = subscriptionMeta
	return engine.Return(L, t)
}

// Subscription returns the topics and the start value from a result of events.subscribe. If v is any other value, topics is nil.
// Subscription returns errs.Script if the script has replaced the topics with invalid ones.
func Subscription(v lua.LValue) (topics []string, start lua.LValue, err error) {
	t, ok := v.(*lua.LTable)
	if !ok || t.Metatable != subscriptionMeta {
		return nil, nil, nil
	}
	topics, invalid := topicsOf(t.RawGetString("topics"))
	if invalid != nil {
		return nil, nil, errs.New(errs.Script, "", "The script's subscription is invalid: %s.", invalid.Message)
	}
	return topics, orNull(t.RawGetString("start")), nil
}

// topicsOf converts a topic or a list of topics to a list without duplicates.
func topicsOf(v lua.LValue) ([]string, *errs.Error) {
	values := []lua.LValue{v}
	if list, ok := v.(*lua.LTable); ok {
		values = engine.Array(list)[:list.MaxN()]
	}
	if len(values) == 0 || len(values) > events.MaxTopics {
		return nil, errs.New(errs.Script, "", "the list must have 1 to %d topics, not %d", events.MaxTopics, len(values))
	}
	var topics []string
	for _, v := range values {
		topic, err := topicOf(v)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(topics, topic) {
			topics = append(topics, topic)
		}
	}
	return topics, nil
}

func topicOf(v lua.LValue) (string, *errs.Error) {
	topic, ok := v.(lua.LString)
	if !ok {
		return "", errs.New(errs.Script, "", "a topic must be a string, not %s", luavalue.TypePhrase(v))
	}
	if topic == "" || len(topic) > events.MaxTopic || !utf8.ValidString(string(topic)) {
		return "", errs.New(errs.Script, "", "a topic must be 1 to %d bytes of UTF-8", events.MaxTopic)
	}
	return strings.Clone(string(topic)), nil // a substring would keep the whole original string in memory
}

func orNull(v lua.LValue) lua.LValue {
	if v == lua.LNil {
		return luavalue.Null
	}
	return v
}

// testEvents implements test.events(), which returns the events that the test has published so far.
func testEvents(L *lua.LState) int {
	published := during(L, "test").requireTest(L, "test.events").Events()
	engine.Charge(L, 16*(len(published)+1))
	engine.Reserve(L, engine.TableBytes+2*engine.ItemBytes*len(published))
	list := luavalue.NewArray(L, len(published))
	for _, e := range published {
		data, err := decode(L, e.Data)
		engine.Check(L, err)
		list.Append(engine.Record(L, map[string]lua.LValue{"topic": lua.LString(e.Topic), "data": data}))
	}
	return engine.Return(L, list)
}
