package apitypes

import (
	"encoding/json"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestEncoding(t *testing.T) {
	noon := Time(time.Date(2026, 1, 31, 13, 0, 0, 0, time.FixedZone("", 3600)))
	const timestamp = `"2026-01-31T12:00:00.000000Z"`
	for name, c := range map[string]struct {
		value any
		want  string
	}{
		"status":    {Confirmation{Message: "<&>"}, `{"status":"ok","message":"<&>"}`},
		"time":      {noon, timestamp},
		"zero time": {Time{}, `""`},
		"no state":  {State(nil), `{}`},
		"state keeps its order and digits": {
			State{{"z<", Value(`9007199254740993`)}, {"a", Value(`{"b":"<"}`)}},
			`{"z<":9007199254740993,"a":{"b":"<"}}`,
		},
		"log entry without fields": {
			LogEntry{Timestamp: noon, Level: "INFO"},
			`{"timestamp":` + timestamp + `,"level":"INFO","message":""}`,
		},
		"fields do not override an entry": {
			LogEntry{EntryID: "e", Level: "INFO", Fields: ParseExtra([]byte(`{"z":"<","level":1,"entry_id":2,"object_id":3,"Message":4}`))},
			`{"entry_id":"e","timestamp":"","level":"INFO","message":"","Message":4,"object_id":3,"z":"<"}`,
		},
		"malformed fields": {
			LogEntry{Fields: ParseExtra([]byte(`{"a`))},
			`{"timestamp":"","level":"","message":"","fields":"{\"a"}`,
		},
		"declarations do not override metadata": {
			Metadata{Declared: ParseExtra([]byte(`{"hash":1,"source_error":2,"Hash":3}`)), Methods: []string{}, StateKeys: []string{}},
			`{"Hash":3,"methods":[],"object_id":"","source_path":"","source_version":0,"hash":"",` +
				`"log_count":0,"version_count":0,"state_keys":[]}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Marshal(c.value)
			if err != nil || string(got) != c.want+"\n" {
				t.Fatalf("got %s, %v\nwant %s", got, err, c.want)
			}
			decoded := reflect.New(reflect.TypeOf(c.value)).Interface()
			if err := json.Unmarshal(got, decoded); err != nil {
				t.Fatal(err)
			}
			got, err = Marshal(decoded)
			if err != nil || string(got) != c.want+"\n" {
				t.Errorf("after a round trip: got %s, %v\nwant %s", got, err, c.want)
			}
		})
	}
}

// TestLargeStateAllocations checks that encoding an object's state, which can be very large, does not allocate many times the size of the
// state.
func TestLargeStateAllocations(t *testing.T) {
	const keys, valueSize = 256, 16 << 10
	var page StatePage
	for range keys {
		page.State = append(page.State, KeyValue{"key", Value(`"` + strings.Repeat("x", valueSize) + `"`)})
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	text, err := Marshal(page)
	runtime.ReadMemStats(&after)
	allocated := after.TotalAlloc - before.TotalAlloc
	if err != nil || len(text) < keys*valueSize || allocated > 6*keys*valueSize {
		t.Errorf("encoding %d bytes allocated %d bytes; error: %v", len(text), allocated, err)
	}
}
