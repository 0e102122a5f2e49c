package email

import (
	"errors"
	"fmt"
	"maps"
	"net/textproto"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
)

// RecipientError reports an attempt that had a final result for some recipients but did not deliver the email to everyone.
// The caller stores Progress in the Mail before the next attempt.
type RecipientError struct {
	Progress outgoing.Progress
	err      error
}

func (e *RecipientError) Error() string { return e.err.Error() }
func (e *RecipientError) Unwrap() error { return e.err }

// rejection is a permanent SMTP error reply that refuses the sender, a recipient or the message.
type rejection struct{ error }

// classify marks a 5xx reply as a rejection. Replies during connection setup and login are not classified, because the operator
// can fix those failures.
func classify(err error) error {
	reply, ok := errors.AsType[*textproto.Error](err)
	if ok && reply.Code >= 500 {
		return rejection{err}
	}
	return err
}

// outcome returns the error of an attempt to send m, given the result for each pending recipient.
func (s server) outcome(m outgoing.Mail, result func(to string) error) error {
	pending := m.Pending()
	rejected, deferred := map[string]string{}, map[string]string{}
	maps.Copy(rejected, m.Progress.Rejected)
	m.Progress = outgoing.Progress{Delivered: slices.Clone(m.Progress.Delivered), Rejected: rejected}
	for _, to := range pending {
		err := result(to)
		if err == nil {
			m.Progress.Delivered = append(m.Progress.Delivered, to)
			continue
		}
		reason := textutil.Clip(s.redact(err.Error()), maxExcerpt)
		if errors.As(err, new(rejection)) {
			rejected[to] = reason
		} else {
			deferred[to] = reason
		}
	}
	if len(rejected)+len(deferred) == 0 {
		return nil
	}
	sentences := slices.Concat(s.describe("rejected", rejected), s.describe("has not accepted", deferred))
	if len(m.Progress.Delivered) > 0 {
		sent, all := len(m.Progress.Delivered), len(m.Recipients())
		sentences = append(sentences, fmt.Sprintf("The email was sent to %d of %d recipients.", sent, all))
	}
	kind := errs.Invalid
	if len(deferred) > 0 {
		kind = errs.Unavailable
	}
	err := errs.New(kind, "", "%s", strings.Join(sentences, " "))
	if len(m.Pending()) == len(pending) {
		return err
	}
	return &RecipientError{Progress: m.Progress, err: err}
}

// describe returns one sentence for each distinct reason. reasons is keyed by recipient.
func (s server) describe(verb string, reasons map[string]string) (sentences []string) {
	recipients := map[string][]string{}
	for _, to := range slices.Sorted(maps.Keys(reasons)) {
		recipients[reasons[to]] = append(recipients[reasons[to]], to)
	}
	for _, reason := range slices.Sorted(maps.Keys(recipients)) {
		list := strings.Join(recipients[reason], ", ")
		sentences = append(sentences, fmt.Sprintf("The mail server %s %s the email to %s: %s.", s.host, verb, list, reason))
	}
	return sentences
}
