package stationlib

import (
	"encoding/json"
	"errors"
	"fmt"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// mailSend implements mail.send{to, reply_to, subject, text, html, name, retries}. It schedules a job to send the email, and
// returns the job's name. If the email is rejected, mailSend returns nil and the reason, and writes the reason to the object's
// log. A rejected email does not fail the call, because addresses often come from visitors.
func mailSend(L *lua.LState) int {
	const function = "mail.send"
	s := during(L, "mail")
	options := L.CheckTable(1)
	onlyOptions(L, function, options, "to", "reply_to", "subject", "text", "html", "name", "retries")
	text := func(name string) string { return textOption(L, function, name, options.RawGetString(name)) }
	m := outgoing.Mail{ReplyTo: text("reply_to"), Subject: text("subject"), Text: text("text"), HTML: text("html")}
	if list, ok := options.RawGetString("to").(*lua.LTable); ok {
		for i := range list.Len() {
			m.To = append(m.To, textOf(L, function, "an address", list.RawGetInt(i+1)))
		}
	} else if to := text("to"); to != "" {
		m.To = []string{to}
	}
	dropped := m.DropInvalidReplyTo()
	if err := s.admitMail(L, &m); err != nil {
		s.warnMail(L, "an email was not sent", &m, err)
		return engine.Nothing(L, function, err.Error())
	}
	if dropped != nil {
		s.warnMail(L, "an email will be sent without its invalid Reply-To address", &m, dropped)
	}
	return s.stage(L, function, jobs.Job{Due: s.now(), Mail: &m}, options)
}

// warnMail writes a warning about m to the object's log.
func (s *Session) warnMail(L *lua.LState, message string, m *outgoing.Mail, cause error) {
	fields, err := json.Marshal(map[string]any{"error": cause.Error(), "to": m.To, "subject": m.Subject})
	engine.Check(L, err)
	engine.Check(L, s.Object.Log(storage.Warning, message, fields))
}

// admitMail returns an error if m cannot be sent. Otherwise it counts m toward the rate limit.
func (s *Session) admitMail(L *lua.LState, m *outgoing.Mail) error {
	if err := m.Check(); err != nil {
		return err
	}
	if len(m.Text)+len(m.HTML) > s.Limits.Value {
		return fmt.Errorf("text and html together exceed the size limit of %s", textutil.Size(int64(s.Limits.Value)))
	}
	if _, test := s.Object.(testObject); !test && s.Settings.Outgoing.SMTP == "" {
		return s.reportUnsent(errors.New("the station has no mail server: set the STATION_SMTP variable, or smtp in station.hcl"))
	}
	return s.reportUnsent(s.countRecipients(L, len(m.To)))
}

// reportUnsent reports a non-nil err to the operator and returns err. This function is not used for errors in an email's
// content, because visitors routinely mistype addresses.
func (s *Session) reportUnsent(err error) error {
	if err != nil {
		s.Object.EmailRefused(err.Error())
	}
	return err
}

// countRecipients adds n to the object's recipient count. It returns an error instead if that would exceed the hourly limit.
func (s *Session) countRecipients(L *lua.LState, n int) error {
	sent := map[int64]int{}
	if value, ok := s.Object.Get(keyspace.EmailCounts); ok {
		if err := json.Unmarshal(value, &sent); err != nil {
			engine.Abort(L, errs.Wrap(errs.Corrupt, "luahost.mail", err, "The object's count of sent emails cannot be read."))
		}
	}
	now := s.now().Unix() / 60
	sum := n
	for minute, count := range sent {
		if age := now - minute; age < 0 || age >= 60 {
			delete(sent, minute)
			continue
		}
		sum += count
	}
	if limit := s.Settings.Outgoing.MailRate; sum > limit {
		return fmt.Errorf("the object is limited to %d email recipients per hour, and this email would bring the total to %d: "+
			"send it later, or raise emails_per_hour in station.hcl", limit, sum)
	}
	sent[now] += n
	value, err := json.Marshal(sent)
	if err != nil {
		panic(err) // cannot happen for a map of numbers
	}
	engine.Charge(L, 1000)
	engine.Check(L, s.Object.Set(keyspace.EmailCounts, value))
	return nil
}
