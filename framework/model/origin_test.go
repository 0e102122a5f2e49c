package model

import (
	"bytes"
	"encoding/json"
	"testing"
)

// FuzzOrigin checks that renumbering changes only the version that WithOrigin added, regardless of which fields a script logs.
func FuzzOrigin(f *testing.F) {
	f.Add([]byte(`{"a":{"version":1}}`), "r1", uint32(7))
	f.Add([]byte(`{"request_id":"x","version":"forged"}`), "", uint32(1))
	f.Fuzz(func(t *testing.T, logged []byte, requestID string, n uint32) {
		var members map[string]json.RawMessage
		if json.Unmarshal(logged, &members) != nil || members == nil {
			return
		}
		fields, _ := json.Marshal(members) // compact, like the fields that a script logs
		version := uint64(n) + 1
		stored, err := WithOrigin(fields, requestID, version)
		if err != nil {
			t.Fatal(err)
		}
		want, _ := WithOrigin(fields, requestID, version+100)
		if got := RenumberOrigin(stored, func(v uint64) uint64 { return v + 100 }); !bytes.Equal(got, want) {
			t.Errorf("%s is renumbered as %s, want %s", stored, got, want)
		}
	})
}
