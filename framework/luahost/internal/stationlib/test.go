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

// rehearsal is an object of a test, whose jobs only run when the test says so.
type rehearsal interface {
	Plan(all []jobs.Schedule, now time.Time)
	NextJob(until time.Time) (jobs.Job, bool)
}

// rehearsed gives the object of the test that runs.
func (s *Session) rehearsed(L *lua.LState, function string) rehearsal {
	object, ok := s.Object.(rehearsal)
	if !ok {
		L.RaiseError("%s works in tests alone", function)
	}
	return object
}

// maxAdvance is the most seconds that a test may advance the clock by in one call.
const maxAdvance = 400 * 24 * 3600

// testAdvance is advance(seconds): it sets the clock of a test forward, and runs what is due until then.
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

// testAnswer is answer(function): it gets what the test sends.
func testAnswer(L *lua.LState) int {
	s := during(L, "test")
	s.rehearsed(L, "test.answer")
	s.answer = L.CheckFunction(1)
	return 0
}

// rehearseMail gives a mail to the function of test.answer, as the script has given it to mail.send.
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

// rehearseRequest gives a request to the function of test.answer, and reads the answer that this gives.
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

// rehearseSend sends what a job sends, and keeps the job if it goes on. One that fails for good fails the test.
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

// rehearse runs a job in the test: what fails fails the test.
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
