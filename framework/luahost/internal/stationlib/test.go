package stationlib

import (
	"net/http"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/outgoing"
)

// rehearsal is implemented by the objects that tests run on. Their jobs run only when the test advances the clock.
type rehearsal interface {
	Plan(all []jobs.Schedule, now time.Time)
	NextJob(until time.Time) (jobs.Job, bool)
}

// rehearsed returns the object of the running test. It raises an error outside a test.
func (s *Session) rehearsed(L *lua.LState, function string) rehearsal {
	object, ok := s.Object.(rehearsal)
	if !ok {
		L.RaiseError("%s works in tests alone", function)
	}
	return object
}

// maxAdvance is the maximum argument of test.advance, in seconds.
const maxAdvance = 400 * 24 * 3600

// testAdvance implements test.advance(seconds), which moves the test's clock forward and runs the jobs that become due.
func testAdvance(L *lua.LState) int {
	s := during(L, "test")
	object := s.rehearsed(L, "test.advance")
	seconds := engine.Float(L, 1)
	if !(seconds >= 0 && seconds <= maxAdvance) {
		L.ArgError(1, "the seconds must be from 0 to 400 days")
	}
	now := s.now()
	until := now.Add(time.Duration(seconds * float64(time.Second)))
	schedules, err := s.Schedules()
	engine.Check(L, err)
	object.Plan(schedules, now)
	for {
		j, ok := object.NextJob(until)
		if !ok {
			break
		}
		engine.Charge(L, 1000)
		if j.Due.After(s.now()) {
			s.ahead = time.Until(j.Due)
		}
		s.rehearse(L, &j)
	}
	s.ahead = time.Until(until)
	return 0
}

// testAnswer implements test.answer(function), which sets the function that receives the test's outgoing requests and
// emails.
func testAnswer(L *lua.LState) int {
	s := during(L, "test")
	s.rehearsed(L, "test.answer")
	s.answer = L.CheckFunction(1)
	return 0
}

// rehearseMail passes an email to the test.answer function, in the form that mail.send takes.
func (s *Session) rehearseMail(L *lua.LState, m *outgoing.Mail) {
	if s.answer == nil {
		return
	}
	to := luavalue.NewArray(L, len(m.To))
	for _, address := range m.To {
		to.Append(lua.LString(address))
	}
	mail := map[string]lua.LValue{"to": to}
	for name, text := range map[string]string{"reply_to": m.ReplyTo, "subject": m.Subject, "text": m.Text, "html": m.HTML} {
		if text != "" {
			mail[name] = lua.LString(text)
		}
	}
	L.Push(s.answer)
	L.Push(engine.Record(L, mail))
	L.Call(1, 0)
}

// rehearseRequest passes a request to the test.answer function and converts its result to a response.
func (s *Session) rehearseRequest(L *lua.LState, r *outgoing.Request) outgoing.Response {
	if s.answer == nil {
		L.RaiseError("a test sends nothing: test.answer(function) sets what answers %s %s", r.Method, r.URL)
	}
	answer, body, media := outgoing.Response{URL: r.URL.String(), Status: 200, Header: map[string]string{}}, r.Body.String(), ""
	fields := make([]model.Field, len(r.Header))
	for i, f := range r.Header {
		fields[i] = model.Field{Name: f.Name, Value: f.Value.String()}
		if strings.EqualFold(f.Name, "Content-Type") {
			media = fields[i].Value
		}
	}
	t := engine.Record(L, map[string]lua.LValue{
		"url": lua.LString(answer.URL), "method": lua.LString(r.Method), "headers": headers(L, fields), "body": lua.LString(body),
	})
	_ = addJSON(L, t, media, body) // a script may send malformed JSON; the test still sees the body
	L.Push(s.answer)
	L.Push(t)
	L.Call(1, 1)
	given, ok := L.Get(-1).(*lua.LTable)
	L.Pop(1)
	if !ok {
		answer.Status, answer.Error = 0, "there is no answer"
		return answer
	}
	onlyOptions(L, "test.answer", given, "status", "headers", "body", "json")
	if v, ok := given.RawGetString("status").(lua.LNumber); ok {
		answer.Status = int(v)
	}
	answer.Body = outgoing.Plain(textOption(L, "test.answer", "body", given.RawGetString("body")))
	if v := given.RawGetString("json"); v != lua.LNil {
		answer.Body = outgoing.Plain(string(s.encode(L, v, s.Limits.Request, luavalue.ForOthers, "test.answer", "json")))
		answer.Header["Content-Type"] = "application/json"
	}
	if all, ok := given.RawGetString("headers").(*lua.LTable); ok {
		eachField(L, "test.answer", "headers", all, func(name string, value outgoing.Text) {
			answer.Header[http.CanonicalHeaderKey(name)] = value.String()
		})
	}
	return answer
}

// rehearseSend simulates a job's request and reschedules the job if it is not finished. A permanent failure fails the
// test.
func (s *Session) rehearseSend(L *lua.LState, j *jobs.Job) {
	next := j.Answered(s.now(), s.rehearseRequest(L, j.Send))
	if next == nil {
		return
	}
	if next.GaveUp {
		L.RaiseError("the request to %s failed: %s", j.Send.URL, next.Error)
	}
	engine.Check(L, s.Object.Schedule(*next))
}

// rehearse runs a job within the test. If the job fails, the test fails.
func (s *Session) rehearse(L *lua.LState, j *jobs.Job) {
	if j.Mail != nil {
		s.rehearseMail(L, j.Mail)
		return
	}
	if j.Sends() {
		s.rehearseSend(L, j)
		return
	}
	call, table, parts := s.Request.Call, s.call, s.parts
	defer func() { s.Request.Call, s.call, s.parts = call, table, parts }()
	s.parts = nil
	s.Request.Call = model.Call{
		Object: call.Object, Method: model.JobMethod, RequestID: call.RequestID, Body: j.Argument(),
		Job: &model.Job{ID: j.RunKey(), Name: j.Name, Run: j.Run, Due: j.Planned(), Attempt: 1, HasResponse: j.Answer != nil},
	}
	engine.Check(L, s.RunJob(L))
}
