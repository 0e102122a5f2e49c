package stationlib

import (
	"encoding/json"
	"errors"
	"fmt"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/outgoing/email"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// mailSend implements mail.send. It schedules a job to send the email and returns the job's name. If the email is rejected, mailSend logs
// the reason in the object's log and returns nil and the reason. A rejected email does not fail the call, because addresses often come from
// visitors.
func mailSend(L *lua.LState) int {
	const function = "mail.send"
	s := during(L, "mail")
	options := L.CheckTable(1)
	onlyOptions(L, function, options,
		"from", "to", "cc", "bcc", "reply_to", "subject", "text", "html", "headers", "attachments", "name", "retries")
	text := func(name string) string { return textOption(L, function, name, options.RawGetString(name)) }
	m := outgoing.Mail{
		From:        text("from"),
		To:          addresses(L, function, "to", options.RawGetString("to")),
		Cc:          addresses(L, function, "cc", options.RawGetString("cc")),
		Bcc:         addresses(L, function, "bcc", options.RawGetString("bcc")),
		ReplyTo:     text("reply_to"),
		Subject:     text("subject"),
		Text:        text("text"),
		HTML:        text("html"),
		Headers:     mailHeaders(L, function, options.RawGetString("headers")),
		Attachments: s.attachments(L, function, "attachments", options.RawGetString("attachments")),
	}
	dropped := email.DropInvalidReplyTo(&m)
	if err := s.admitMail(L, &m); err != nil {
		s.warnMail(L, "an email was not sent", &m, err)
		return engine.Nothing(L, function, err.Error())
	}
	if dropped != nil {
		s.warnMail(L, "an email will be sent without its invalid Reply-To address", &m, dropped)
	}
	return s.stage(L, function, jobs.Job{Due: s.now(), Mail: &m}, options)
}

// addresses returns the value of an option that is one address or a list of addresses.
func addresses(L *lua.LState, function, option string, v lua.LValue) (all []string) {
	if _, ok := v.(*lua.LTable); ok {
		for _, item := range listOption(L, function, option, v) {
			address := textOf(L, function, "an address", item)
			engine.Reserve(L, len(address)) // a warning copies the addresses
			all = append(all, address)
		}
	} else if one := textOption(L, function, option, v); one != "" {
		all = []string{one}
	}
	return all
}

// mailHeaders returns the value of the headers option.
func mailHeaders(L *lua.LState, function string, v lua.LValue) map[string]string {
	all := map[string]string{}
	for _, f := range sortedFields(L, function, "headers", v) {
		all[f.name] = textOf(L, function, "headers"+luavalue.Member(f.name), f.value)
	}
	return all
}

// warnMail writes a warning about m to the object's log.
func (s *Runtime) warnMail(L *lua.LState, message string, m *outgoing.Mail, cause error) {
	fields, err := json.Marshal(map[string]any{"error": cause.Error(), "to": m.Recipients(), "subject": m.Subject})
	engine.Check(L, err)
	engine.Check(L, s.Object.Log(storage.Warning, message, fields))
}

// admitMail returns an error if m cannot be sent. Otherwise it counts m toward the rate limit.
func (s *Runtime) admitMail(L *lua.LState, m *outgoing.Mail) error {
	if err := email.Check(m); err != nil {
		return err
	}
	size := len(m.Text) + len(m.HTML)
	if size > s.Limits.Value {
		return fmt.Errorf("text and html together exceed the size limit of %s", textutil.Size(int64(s.Limits.Value)))
	}
	for _, a := range m.Attachments {
		size += a.Content.Size()
	}
	if size > s.Limits.Value {
		return fmt.Errorf("text, html and attachment content together exceed the size limit of %s; "+
			"store large attachments with files.put and attach them as { file = name }", textutil.Size(int64(s.Limits.Value)))
	}
	if s.Request.Test == nil && s.Settings.Outgoing.SMTP == "" {
		return s.reportUnsent(errors.New("the station has no mail server: set the STATION_SMTP variable, or smtp in station.hcl"))
	}
	if s.Settings.Outgoing.MailFrom != "" { // a test may run without any mail settings
		if _, err := email.Sender(s.Settings.Outgoing, m.From); err != nil {
			s.Object.EmailRefused(errors.New("the sender is not in mail_senders")) // err quotes the address, which may be a visitor's
			return err
		}
	}
	return s.reportUnsent(s.countRecipients(L, len(m.Recipients())))
}

// reportUnsent reports a non-nil err to the operator and returns err. This function is not used for errors in an email's
// content, because visitors routinely mistype addresses.
func (s *Runtime) reportUnsent(err error) error {
	if err != nil {
		s.Object.EmailRefused(err)
	}
	return err
}

// emailsPerHour implements emails_per_hour(), which only bundled modules receive. It returns the setting of that name.
func emailsPerHour(L *lua.LState) int {
	return engine.Return(L, lua.LNumber(of(L).Settings.Outgoing.MailRate))
}

// countRecipients adds n to the object's recipient count. It returns an error instead if that would exceed the hourly limit.
func (s *Runtime) countRecipients(L *lua.LState, n int) error {
	limit := s.Settings.Outgoing.MailRate
	if n > limit {
		return fmt.Errorf("the email has %d recipients, but the object is limited to %d email recipients per hour: "+
			"raise emails_per_hour in station.hcl", n, limit)
	}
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
	if sum > limit {
		return fmt.Errorf("the object is limited to %d email recipients per hour, and this email would bring the total to %d: "+
			"send it later, or raise emails_per_hour in station.hcl", limit, sum)
	}
	if s.Request.Call.Object.IsInstance() {
		if err := s.Object.ReserveEmails(n, instanceEmails*limit); err != nil {
			return err
		}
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

// instanceEmails is the email limit of all instances of a script together, as a multiple of the limit per object.
const instanceEmails = 10
