//go:build slow || external || browser || soak

package undo_test

import (
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
)

// This file contains the operations on an object's state.

// input is the body of a call.
type input struct {
	Edits  []edit `json:"edits,omitzero"`
	Event  string `json:"event"`
	FailIn int    `json:"fail_in,omitzero"` // the release in which the call fails after it has done its work
}

func (m *model) randomEdit(key string) edit {
	number := float64(m.rand.IntN(3))
	e := edit{Key: key, Value: withField(m.values[key], pick(m, "x", "y", "z"), number), Erase: m.oneIn(20)}
	switch m.rand.IntN(10) {
	case 0:
		e.Value = nil
	case 1:
		e.Value = number
	}
	switch m.rand.IntN(8) {
	case 0:
		e.TTL = longTTL.Seconds()
	case 1, 2, 3:
		e.KeepTTL = true
	}
	return e
}

func (m *model) randomInput() input {
	in := input{Event: fmt.Sprint("event ", len(m.trace))}
	for _, i := range m.rand.Perm(len(modelKeys))[:1+m.rand.IntN(3)] {
		in.Edits = append(in.Edits, m.randomEdit(modelKeys[i]))
	}
	return in
}

// callScript writes a few keys and sometimes lets one of them expire.
func (m *model) callScript() {
	if !m.canRun(m.script) && m.oneIn(2) {
		m.release(m.workingScript())
		m.awaitBackgroundWork()
	}
	m.write(pick(m, 0, 0, 0, 0, 0, time.Millisecond))
}

// write calls the script. If ttl is not 0, the call also writes a key that expires after that time.
func (m *model) write(ttl time.Duration) {
	in := m.randomInput()
	if ttl > 0 {
		in.Edits[0] = edit{Key: in.Edits[0].Key, Value: values{"x": 1.0}, TTL: ttl.Seconds()}
	}
	if !m.canRun(m.script) {
		m.wantCode("migration_failed", http.MethodPost, "/objects/"+m.object, in)
		return
	}
	m.called(m.call(http.MethodPost, in, nil), in)
	m.expired = time.Now().Add(ttl)
}

// called records a successful call in the model.
func (m *model) called(requestID string, in input) {
	m.commit(author{RequestID: requestID, Version: m.version}, in.Edits...)
	if m.listener != nil {
		m.listener.want = append(m.listener.want, in.Event)
	}
}

// operate makes a change as an operator, sometimes using a token, and records the change in the model.
func (m *model) operate(method, operation string, body any, edits ...edit) {
	by := m.randomToken()
	m.secret = by.secret
	r := m.send(method, m.path(operation), body, nil)
	m.secret = ""
	m.commit(author{RequestID: r.Header.Get("X-Request-Id"), Actor: by.name}, edits...)
	m.endStream()
}

func (m *model) editKey() {
	e := m.randomEdit(pick(m, modelKeys...))
	e.Erase = false
	operation := "/state?key=" + e.Key
	switch {
	case e.Value == nil && m.values[e.Key] == nil:
		m.wantCode("no_such_key", http.MethodDelete, m.path(operation), nil)
	case e.Value == nil:
		m.operate(http.MethodDelete, operation, nil, e)
	case e.KeepTTL:
		m.operate(http.MethodPut, operation, e.Value, e)
	case e.TTL > 0:
		m.operate(http.MethodPut, fmt.Sprint(operation, "&ttl=", e.TTL), e.Value, e)
	default:
		m.operate(http.MethodPut, operation+"&ttl=never", e.Value, e)
	}
}

func (m *model) eraseKeys() {
	prefix := pick(m, "b:", pick(m, modelKeys...), pick(m, modelKeys...))
	var edits []edit
	for _, key := range modelKeys {
		if strings.HasPrefix(key, prefix) && (m.values[key] != nil || len(m.changes(key)) > 0) {
			edits = append(edits, edit{Key: key, Erase: true})
		}
	}
	if len(edits) > 0 { // otherwise the response depends on whether an expired key has been swept
		m.operate(http.MethodDelete, "/history?prefix="+prefix, nil, edits...)
	}
}

// tryCall checks the dry run of a call, with the live script or with a draft.
func (m *model) tryCall() {
	in, draft := m.randomInput(), m.script
	if m.oneIn(2) || !m.canRun(draft) {
		draft = m.workingScript()
	}
	m.try(apitypes.DryRunRequest{ObjectRequest: apitypes.ObjectRequest{Method: "POST", Body: []byte(encode(in))}}, draft, in)
}

// try checks that a dry run correctly reports the effects of the script's migrations and of the call.
func (m *model) try(r apitypes.DryRunRequest, draft script, in input) {
	type diff struct {
		Key           string
		Before, After any
		Erased        bool
	}
	want := m.clone()
	want.script = draft
	want.migrate()
	want.commit(author{}, in.Edits...)
	wantDiffs := []diff{}
	for _, key := range modelKeys {
		d := diff{key, m.values[key], want.values[key], want.erased[key] > m.commits}
		if d.Erased || !reflect.DeepEqual(d.Before, d.After) || want.expires[key] != m.expires[key] {
			wantDiffs = append(wantDiffs, d)
		}
	}

	r.ObjectID = "model"
	if draft != m.script {
		r.Draft = &apitypes.SourceRequest{Code: new(draft.text())}
	}
	var got struct {
		State  []diff
		Events []struct{ Data string }
	}
	m.send(http.MethodPost, "/api/try", r, &got)
	slices.SortFunc(got.State, func(a, b diff) int { return strings.Compare(a.Key, b.Key) })
	m.equal("changes of the dry run", got.State, wantDiffs)
	m.equal("events of the dry run", got.Events, []struct{ Data string }{{in.Event}})
}

// replayCall makes a call fail, tries it with a fixed script, and sometimes replays it.
func (m *model) replayCall() {
	if !m.canRun(m.script) {
		return
	}
	in, fixed := m.randomInput(), m.workingScript()
	in.FailIn = m.script.release
	failed := m.wantCode("script_failed", http.MethodPost, "/objects/"+m.object, in).Header.Get("X-Request-Id")
	m.try(apitypes.DryRunRequest{Replay: failed}, fixed, in)
	if m.oneIn(2) {
		return
	}
	m.release(fixed)
	m.check()
	var replay apitypes.CallResult
	m.api(http.MethodPost, "/calls", apitypes.CallRequest{Replay: failed}, &replay)
	m.called(replay.RequestID, in)
	m.wantCode("already_replayed", http.MethodPost, m.path("/calls"), apitypes.CallRequest{Replay: failed})
}

// scope limits an undo to some keys, or to one field.
type scope struct{ prefix, field string }

func (m *model) randomScope() scope {
	return scope{pick(m, "", "", "", "a:"), pick(m, "", "", "", "x")}
}

func (s scope) query() (query string) {
	if s.prefix != "" {
		query += "&prefix=" + s.prefix
	}
	if s.field != "" {
		query += "&field=" + s.field
	}
	return query
}

// undoChanges undoes a recent request, migration or version.
func (m *model) undoChanges() {
	if len(m.history) == 0 {
		return
	}
	chosen, s := pickRecent(m, m.history), m.randomScope()
	query, selects := "undo?request_id="+chosen.RequestID, func(c change) bool { return c.RequestID == chosen.RequestID }
	if chosen.Version != 0 && m.oneIn(2) {
		query = fmt.Sprint("undo?version=", chosen.Version)
		selects = m.byVersion(chosen.Version)
	}
	if !slices.ContainsFunc(m.history, func(c change) bool { return selects(c) && strings.HasPrefix(c.Key, s.prefix) }) {
		m.wantCode("no_such_changes", http.MethodPost, m.path("/history/"+query+s.query()), nil)
		return
	}
	if s == (scope{}) && m.splits(selects) {
		m.wantCode("revert_conflict", http.MethodPost, m.path("/history/"+query), nil)
		return
	}
	before := maps.Clone(m.values)
	done := m.revertKeys(query, s, m.undone(s.field, selects))
	if done.Changed > 0 && m.oneIn(3) {
		m.reverse(done, s, before)
	}
}

// reverse runs the undo command that an undo printed, and checks that the command brings back the previous values.
func (m *model) reverse(done apitypes.Reverted, s scope, before values) {
	command := "station undo " + m.object + " --request " + done.RequestID
	if s.prefix != "" {
		command += " --prefix " + s.prefix
	}
	m.equal("reversal", done.Reverse, []string{command})
	m.revertKeys("undo?request_id="+done.RequestID, scope{prefix: s.prefix}, func(key string) (any, bool) {
		if m.hasTTL(key) {
			return nil, false
		}
		return before[key], false
	})
}

// undoToTime undoes all changes since a recent moment and sometimes reverses that with the printed command.
func (m *model) undoToTime() {
	now, s := m.moments[len(m.moments)-1], m.randomScope()
	withCode := s == scope{} && !m.isInstance() && m.oneIn(2)
	done := m.undoTo(pickRecent(m, m.moments), s, withCode)
	crossed := len(done.Migrations) > 0
	switch {
	case !m.oneIn(3):
	case crossed, done.Changed > 0 && s == scope{}:
		m.awaitBackgroundWork()
		command := strings.Fields(done.Reverse[0]) // station undo ID --to TIME [--with-code]
		var err error
		now.at, err = time.Parse(time.RFC3339Nano, command[4])
		m.equal("error in "+done.Reverse[0], err, nil)
		m.undoTo(now, s, slices.Contains(command, "--with-code"))
	case done.Changed > 0 && !withCode:
		m.reverse(done, s, now.values)
	}
}

func (m *model) undoTo(to moment, s scope, withCode bool) apitypes.Reverted {
	m.note("back to commit %d of %d, with %+v and the batches %v", to.commits, m.commits, to.script, to.batches)
	query := "undo?to=" + to.at.UTC().Format(time.RFC3339Nano)
	if withCode {
		query += "&with_code=true"
	}
	done := m.revertKeys(query, s, func(key string) (any, bool) {
		value, conflict := m.valueAtTime(key, s.field, to)
		return value, conflict || s != scope{} && m.revertsMigration(key, value, func(c change) bool { return c.commit > to.commits })
	})
	runsAgain := false
	if s == (scope{}) && !maps.Equal(m.batches, to.batches) {
		for name, n := range m.batches {
			runsAgain = runsAgain || to.batches[name] < n
		}
		if done.Changed > 0 {
			m.markCommit()
		}
		m.batches = maps.Clone(to.batches)
		m.endStream()
	}
	if withCode {
		m.wentLive(to.script)
	}

	// The warnings must tell the operator about every value that was not reverted, especially if a migration will convert that value again.
	warnings := fmt.Sprint(done.Warnings)
	for key, value := range m.values {
		if s.field != "" || !strings.HasPrefix(key, s.prefix) || reflect.DeepEqual(value, to.values[key]) {
			continue
		}
		listed := slices.ContainsFunc(done.Conflicts, func(k apitypes.RevertedKey) bool { return k.Key == key })
		if !listed && !strings.Contains(warnings, "no_history") || runsAgain && !strings.Contains(warnings, "second time") {
			m.t.Fatalf("%s is %v instead of %v, but the warnings are: %s", key, value, to.values[key], warnings)
		}
	}
	return done
}

// revertKeys applies an undo and checks that each key ends up as predicted. An operation with conflicts must be refused, and is then
// repeated without them if that is allowed.
func (m *model) revertKeys(query string, s scope, predict outcome) apitypes.Reverted {
	edits, want := m.plan(s.prefix, predict)
	query += s.query() + "&force=true" // the unit tests in package revert cover what needs force
	if len(want) > 0 {
		m.wantCode("revert_conflict", http.MethodPost, m.path("/history/"+query), nil)
		if !strings.HasPrefix(query, "undo?to=") && s.prefix == "" {
			return apitypes.Reverted{}
		}
		query += "&skip_conflicts=true"
	}
	done := m.revert("%s", query)
	var got []string
	for _, k := range done.Conflicts {
		got = append(got, k.Key)
	}
	m.equal("conflicts in "+encode(done), got, want)
	m.equal("number of changes in "+encode(done), done.Changed, len(edits))
	if len(edits) > 0 {
		m.commit(author{RequestID: done.RequestID, Actor: "operator"}, edits...)
		m.endStream()
	}
	return done
}
