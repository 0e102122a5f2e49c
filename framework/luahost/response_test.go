package luahost

import (
	"testing"

	"github.com/dbbasic/station/framework/outgoing"
)

func TestFetchConvertsCharset(t *testing.T) {
	f := newFake()
	_ = stubFetch(t, f, outgoing.Response{
		Status: 200,
		Header: map[string]string{"Content-Type": "application/json; charset=ISO-8859-1"},
		Body:   outgoing.Plain("[\"M\xfcller\"]"),
	})
	want(t, f, `local r = http.fetch{ url = "https://a.example" } return { r.json[1], #r.text, #r.body }`, `["Müller",11,10]`)
}

// TestFetchWithoutBody checks that if the response body cannot be read, a POST still returns its status, but a GET fails.
func TestFetchWithoutBody(t *testing.T) {
	f := newFake()
	_ = stubFetch(t, f, outgoing.Response{Status: 201, BodyError: "cut off"})
	want(t, f, `local r = http.fetch{ url = "https://a.example", body = "x" } return { r.status, r.body_error, tostring(r.body) }`,
		`[201,"cut off","nil"]`)
	want(t, f, `local r, why = http.fetch{ url = "https://a.example" } return { tostring(r), why }`, `["nil","cut off (status 201)"]`)
}
