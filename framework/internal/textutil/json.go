package textutil

import (
	"bytes"
	"encoding/json"
)

// JSON is like json.Marshal, but does not escape HTML, which could make the result six times as large.
func JSON(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}
