package jobs

import (
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/outgoing"
)

// TestLargeResponse checks that a request counts as delivered even if its response is too large to keep for the function.
func TestLargeResponse(t *testing.T) {
	now := time.Now()
	j := Job{Send: &outgoing.Request{URL: outgoing.Plain("https://a.example")}, Run: "done", Retries: 5}
	next := j.WithResponse(now, outgoing.Response{Status: 201, Body: outgoing.Plain(strings.Repeat("a", maxResponse+1))})
	r := next.Response
	if r.Status != 201 || r.Error != "" || r.Body != nil || !strings.Contains(r.BodyError, "larger than 256 KiB") {
		t.Errorf("the function receives %+v", r)
	}
	if next.Ran(now) != nil {
		t.Error("the job remains after its function has run")
	}
}
