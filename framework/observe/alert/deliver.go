package alert

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/outgoing/email"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// pauses are the delays between delivery attempts.
var pauses = []time.Duration{5 * time.Second, time.Minute, 5 * time.Minute}

// outcome is the result of sending a message to one recipient.
type outcome int

const (
	delivered outcome = iota
	failed            // a later attempt may succeed
	rejected          // the recipient refuses the message permanently
)

// deliver sends a message to all recipients and returns true as soon as one of them has received it. Waiting for the other
// recipients could take minutes and delay new alerts, so their retries continue in the background until there is a newer
// message. If no recipient receives the message, the next health check creates a new message. If all recipients reject it, the
// next message is delayed by rejectedPause.
func (a *Alerts) deliver(ctx context.Context, m *message) (got bool) {
	if a.outdated != nil {
		a.outdated()
	}
	ctx, a.outdated = context.WithCancel(ctx)
	results := make(chan outcome, len(a.To))
	unique := id.NewRequest()
	for _, to := range a.To {
		a.sending.Go(func() { results <- a.sendWithRetries(ctx, to, m, unique) })
	}
	allRejected := true
	for range a.To {
		result := <-results
		if result == delivered {
			return true
		}
		allRejected = allRejected && result == rejected
	}
	if allRejected {
		a.retry = time.Now().Add(rejectedPause)
	}
	return false
}

// sendWithRetries sends a message to one recipient, retrying after each of the pauses.
func (a *Alerts) sendWithRetries(ctx context.Context, to string, m *message, unique string) outcome {
	for i := 0; ; i++ {
		again, after, err := a.send(ctx, to, m, unique)
		switch {
		case err == nil:
			a.Log.Info("alert sent", "to", Redact(to), "alert", m.title)
			return delivered
		case ctx.Err() != nil:
			return failed
		case !again || i == len(pauses):
			a.Log.Error("cannot deliver alert", "to", Redact(to), "alert", m.title, "error", err)
			if again {
				return failed
			}
			return rejected
		}
		wait := min(max(pauses[i], after), pauses[len(pauses)-1]) // capped, because health checks pause until deliver returns
		a.Log.Warn("alert delivery failed; retrying", "to", Redact(to), "wait", wait, "error", err)
		timeutil.Sleep(ctx, wait)
	}
}

// send makes one delivery attempt. again reports whether a retry may succeed, and after is the delay that the recipient
// requests.
func (a *Alerts) send(ctx context.Context, to string, m *message, unique string) (again bool, after time.Duration, err error) {
	title := string(a.Station) + ": " + m.title
	if !IsURL(to) {
		err := email.Send(ctx, a.Outgoing, &outgoing.Mail{To: []string{to}, Subject: title, Text: m.title + "\n\n" + m.text}, unique)
		return !errs.Is(err, errs.Invalid), 0, err
	}
	at, err := url.Parse(to)
	if err != nil {
		return false, 0, errors.New("invalid webhook URL") // err would reveal the URL
	}
	port := cmp.Or(at.Port(), map[string]string{"http": "80", "https": "443"}[at.Scheme])
	client, err := outgoing.New(outgoing.Settings{
		Allow:   []string{net.JoinHostPort(at.Hostname(), port)},
		Secrets: map[string]string{"alerts": to},
	})
	if err != nil {
		return false, 0, err
	}
	defer client.Close()
	// Slack, Mattermost and Google Chat all accept this field. Google Chat accepts no other.
	body, err := json.Marshal(map[string]string{"text": strings.TrimSpace(title + "\n" + m.text)})
	if err != nil {
		return false, 0, err
	}
	response := client.Do(ctx, &outgoing.Request{
		Method: http.MethodPost, URL: outgoing.Text{{Secret: "alerts"}}, Body: outgoing.Plain(string(body)),
		Header: []outgoing.Field{{Name: "Content-Type", Value: outgoing.Plain("application/json")}},
	})
	why := response.Failure()
	if why == "" {
		return false, 0, nil
	}
	if len(at.Path) > 1 { // the client hides only long paths, but an ntfy topic name can be short
		why = strings.ReplaceAll(why, at.Path, "/(hidden)")
	}
	again, after = response.Again()
	return again, after, errors.New(why)
}

// IsURL reports whether a recipient is a webhook URL rather than an email address.
func IsURL(to string) bool { return strings.Contains(to, "://") }

// Redact hides the secret part of a recipient. Anyone who knows a webhook's URL can post to it.
func Redact(to string) string {
	if !IsURL(to) {
		return to
	}
	at, err := url.Parse(to)
	if err != nil {
		return "(hidden)"
	}
	return at.Scheme + "://" + at.Host + "/(hidden)"
}
