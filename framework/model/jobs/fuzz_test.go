package jobs

import (
	"testing"
	"time"

	"github.com/dbbasic/station/framework/outgoing"
)

// FuzzParse checks that a stored job, which may come from an imported archive, either is rejected or can be stored again.
func FuzzParse(f *testing.F) {
	due := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	file := outgoing.Attachment{Filename: "a", Content: outgoing.Text{{Bytes: "\xff"}, {Secret: "KEY"}, {File: &outgoing.File{}}}}
	for _, j := range []Job{
		{Due: due, Name: "a b", Run: "f", Payload: []byte(`{"a":1}`)},
		{Due: due, Name: "f", Schedule: &Schedule{Cron: "* * * * *", Run: "f"}, GaveUp: true},
		{Due: due, Name: "m", Mail: &outgoing.Mail{To: []string{"a@b.c"}, Attachments: []outgoing.Attachment{file}}},
		{Due: due, Name: "r", Send: &outgoing.Request{}, Response: &outgoing.Response{}},
	} {
		value, err := j.Value()
		if _, ok := Parse(j.Key(), value); !ok {
			f.Fatalf("%s is refused (%v)", value, err)
		}
		f.Add(j.Key(), value)
	}
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		due := DueOf(key)
		name, named := NameOf(key)
		j, ok := Parse(key, value)
		if !ok {
			return
		}
		if due == 0 || named != (j.Schedule == nil) || named && name != j.Name {
			t.Errorf("the key %q has the due time %d and the name %q, but the job is %+v", key, due, name, j)
		}
		stored, err := j.Value()
		if _, ok := Parse(key, stored); !ok {
			t.Errorf("%s is stored again as %s (%v), which is refused", value, stored, err)
		}
	})
}
