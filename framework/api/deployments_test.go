package api

import (
	"bytes"
	"compress/gzip"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/storage/storagetest"
)

func TestDeploymentRequests(t *testing.T) {
	s := &station{t: t, id: "here", dir: t.TempDir(), memory: storagetest.NewMemory(), background: true}
	s.start()
	t.Cleanup(func() { s.close() })
	gzipped := func(text string) string {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, err := w.Write([]byte(text))
		must(t, err)
		must(t, w.Close())
		return b.String()
	}
	const path, compressed = "/api/deployments", "Content-Encoding: gzip"
	ci := bearer(s.newToken("ci", "deploy", ""))
	s.do("POST", path, gzipped(`{"files": {"a.lua": "-- 1\n"}}`), compressed, ci).wantStatus(t, 200)
	s.do("POST", path, `{"files": {"a.lua": "-- 2\n"}}`).wantStatus(t, 200)

	s.do("POST", path, gzipped(strings.Repeat(" ", maxBody+1)), compressed).wantError(t, 413, "too_large")
	s.do("POST", path, `{"files": {"a.lua": "-- 3"}, "planid": "x"}`).wantError(t, 400, "bad_json")
	s.do("POST", path, `{"files": {"../a.lua": "-- 3"}}`).wantError(t, 400, "bad_release")
	s.do("POST", path, `{"rollback": true, "prune": true}`).wantError(t, 400, "bad_release")
	s.do("POST", path, `{"deployment_id": 1}`).wantError(t, 400, "bad_release")
	s.do("POST", path, `{"files": {"a.lua": "-- 3"}}`, bearer(s.newToken("a", "deploy", "a"))).wantError(t, 403, "out_of_scope")
	s.do("GET", path+"/3", "").wantError(t, 404, "no_such_deployment")

	for query, want := range map[string]string{
		"?limit=1":          `"count":1,"next_cursor":"2"}`,
		"?limit=1&cursor=2": `"author":"ci"`,
		"/2/diff":           "--- a.lua\tversion 1\n+++ a.lua\tversion 2\n@@ -1 +1 @@\n--- 1\n+-- 2\n",
	} {
		if got := s.do("GET", path+query, "").body; !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
}
