package api

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// versionOf returns a script that responds with n.
func versionOf(n int) string { return "function GET() return '" + itoa(n) + "' end" }

// put saves a new version of an object's script.
func (s *station) put(object, code string, headers ...string) response {
	s.t.Helper()
	return s.do("PUT", "/api/objects/"+object+"/source", `{"code":"`+code+`"}`, append(headers, asJSON)...)
}

// withSource returns a station with an object that has two versions.
func withSource(t *testing.T) *station {
	s := open(t)
	s.put("a", versionOf(1))
	s.put("a", versionOf(2))
	return s
}

// TestPutSource checks the accepted request formats and the response when a script is saved.
func TestPutSource(t *testing.T) {
	s := withSource(t)
	got := s.do("PUT", "/api/objects/a@here/source", `{"code":"`+versionOf(3)+`","author":"me","message":"why","object_id":"a"}`, asJSON)
	got.want(t, 200, `{"status":"ok","message":"Version 3 is live","version_id":3,"object_id":"a"}`)
	tag := `"` + storage.Hash([]byte(versionOf(3))) + `"`
	if sent, read := got.Header.Get("ETag"), s.do("GET", "/api/objects/a/source", "").Header.Get("ETag"); sent != tag || read != tag {
		t.Errorf("the ETag is %s and then %s, want %s", sent, read, tag)
	}
	s.do("GET", "/objects/a", "").want(t, 200, "3")
	if got := s.do("GET", "/api/objects/a/versions/3", "").body; !strings.Contains(got, `"author":"operator","message":"why"`) {
		t.Errorf("the version is %s", got)
	}
	s.put("a", versionOf(3)).want(t, 200,
		`{"status":"ok","message":"No changes: the source is identical to version 3","version_id":3,"object_id":"a"}`)
	// Curl labels JSON as a form, and other clients omit the type.
	for i, header := range []string{"Content-Type: " + formType, "X: y", "Content-Type: application/vnd.x+json; charset=utf-8"} {
		if got := s.do("PUT", "/api/objects/b/source", `{"code":"`+versionOf(i)+`"}`, header); got.StatusCode != 200 {
			t.Errorf("with %q: %d %s", header, got.StatusCode, got.body)
		}
	}
}

// TestPutSourceIfAbsent checks that a request with "If-None-Match: *" can create an object or module but never replaces one.
func TestPutSourceIfAbsent(t *testing.T) {
	s := withSource(t)
	for _, object := range []string{"fresh", "lib_fresh"} {
		path := "/api/objects/" + object
		for range 2 { // a deleted object no longer exists
			if got := s.do("PUT", path+"/source", `{"code":"-- one"}`, "If-None-Match: *"); got.StatusCode != 200 {
				t.Fatalf("creating %s: %d %s", object, got.StatusCode, got.body)
			}
			s.do("PUT", path+"/source", `{"code":"-- two"}`, "If-None-Match: *").wantError(t, 412, "precondition_failed")
			if got := s.do("DELETE", path, ""); got.StatusCode != 200 {
				t.Fatalf("deleting %s: %d %s", object, got.StatusCode, got.body)
			}
		}
	}
}

// TestSourceNotUTF8 checks that a source with invalid UTF-8 is neither sent nor accepted, because JSON would alter it.
func TestSourceNotUTF8(t *testing.T) {
	if err := checkUTF8("a", 1, []byte("-- caf\xe9")); !errs.Is(err, errs.Conflict) || errs.From(err).CodeOf() != "invalid_encoding" {
		t.Errorf("got %v", err)
	}
	s := withSource(t)
	s.do("PUT", "/api/objects/a/source", "{\"code\":\"-- caf\xe9\"}", asJSON).wantError(t, 400, "bad_json")
}

func TestPutSourceRefused(t *testing.T) {
	s := withSource(t)
	before := s.do("GET", "/api/objects/a/versions", "").body
	for _, c := range []struct {
		name, method, path, body, header string
		status                           int
		code                             string
	}{
		{"no body", "PUT", "a/source", "", asJSON, 415, "unsupported_content_type"},
		{"text", "PUT", "a/source", "return 1", "Content-Type: text/plain", 415, "unsupported_content_type"},
		{"a form", "PUT", "a/source", "code=1", "Content-Type: " + formType, 415, "unsupported_content_type"},
		{"a form with files", "PUT", "a/source", formPart(`name="code"; filename="a"`, "", "x") + formEnd, multiPart,
			415, "unsupported_content_type"},
		{"broken JSON", "PUT", "a/source", `{"code":`, asJSON, 400, "bad_json"},
		{"a list", "PUT", "a/source", `[]`, asJSON, 400, "bad_json"},
		{"a number", "PUT", "a/source", `{"code":1}`, asJSON, 400, "bad_json"},
		{"no code", "PUT", "a/source", `{"Code":""}`, asJSON, 400, "missing_code"},
		{"null", "PUT", "a/source", `{"code":null}`, asJSON, 400, "missing_code"},
		{"too large", "PUT", "a/source", `{"code":"` + strings.Repeat("x", maxBody) + `"}`, asJSON, 413, "too_large"},
		{"a parameter", "PUT", "a/source?x=1", `{"code":""}`, asJSON, 400, "unknown_parameter"},
		{"another station", "PUT", "a@there/source", `{"code":""}`, asJSON, 404, "no_such_station"},
		{"a script that does not load", "PUT", "a/source", `{"code":"x("}`, asJSON, 422, "source_invalid"},
		{"another version", "PUT", "a/source", `{"code":"` + versionOf(9) + `"}`, `If-Match: "` + storage.Hash([]byte(versionOf(1))) + `"`,
			412, "precondition_failed"},
		{"a weak tag", "PUT", "a/source", `{"code":""}`, `If-Match: W/"x"`, 400, "bad_if_match"},
		{"two tags", "PUT", "a/source", `{"code":""}`, `If-Match: "x", "y"`, 400, "bad_if_match"},
		{"If-Match on a missing object", "PUT", "none/source", `{"code":""}`, "If-Match: *", 412, "precondition_failed"},
		{"If-None-Match", "PUT", "a/source", `{"code":""}`, `If-None-Match: "x"`, 400, "bad_if_match"},
		{"a diff without versions", "GET", "a/diff", "", asJSON, 400, "bad_version"},
		{"a diff without from", "GET", "a/diff?to=2", "", asJSON, 400, "bad_version"},
		{"a diff from version 0", "GET", "a/diff?from=0&to=2", "", asJSON, 400, "bad_version"},
		{"a diff to version 0", "GET", "a/diff?from=1&to=0", "", asJSON, 400, "bad_version"},
		{"a diff of three versions", "GET", "a/diff?from=1..2&to=3", "", asJSON, 400, "bad_version"},
		{"a diff on another station", "GET", "a@there/diff?from=1&to=2", "", asJSON, 404, "no_such_station"},
		{"a deletion with a parameter", "DELETE", "a?x=1", "", asJSON, 400, "unknown_parameter"},
		{"a deletion on another station", "DELETE", "a@there", "", asJSON, 404, "no_such_station"},
		{"a deletion of another version", "DELETE", "a", "", `If-Match: "x"`, 412, "precondition_failed"},
		{"no number", "GET", "a/versions/", "", asJSON, 400, "bad_version"},
		{"version 0", "GET", "a/versions/0", "", asJSON, 400, "bad_version"},
		{"no such version", "GET", "a/versions/3", "", asJSON, 404, "no_such_version"},
		{"a limit", "GET", "a/versions?limit=1001", "", asJSON, 400, "bad_parameter"},
		{"a cursor", "GET", "a/versions?cursor=0", "", asJSON, 400, "bad_cursor"},
		{"rollback to an invalid number", "POST", "a/rollback", `{"version_id":"x"}`, asJSON, 400, "bad_json"},
		{"rollback to version 0", "POST", "a/rollback", `{"version_id":0}`, asJSON, 400, "bad_version"},
		{"rollback on another station", "POST", "a@there/rollback", `{"version_id":1}`, asJSON, 404, "no_such_station"},
		{"rollback of another version", "POST", "a/rollback", `{"version_id":1}`, `If-Match: "x"`, 412, "precondition_failed"},
		{"rollback with If-None-Match", "POST", "a/rollback", `{"version_id":1}`, "If-None-Match: *", 400, "bad_if_match"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.do(c.method, "/api/objects/"+c.path, c.body, c.header).wantError(t, c.status, c.code)
			if object, ok := strings.CutSuffix(c.path, "/rollback"); ok {
				s.do(c.method, "/objects/"+object+"?action=rollback", c.body, c.header).wantError(t, c.status, c.code)
			}
		})
	}
	if after := s.do("GET", "/api/objects/a/versions", "").body; after != before {
		t.Errorf("refused requests changed the versions from %s to %s", before, after)
	}
}

// TestIfMatch checks that If-Match accepts a hash with or without quotes, and that "*" matches any version.
func TestIfMatch(t *testing.T) {
	s := withSource(t)
	for i, tag := range []string{`"%s"`, "%s", "*"} {
		now := strings.Trim(s.do("GET", "/api/objects/a/source", "").Header.Get("ETag"), `"`)
		if got := s.put("a", versionOf(i+3), "If-Match: "+strings.Replace(tag, "%s", now, 1)); got.StatusCode != 200 {
			t.Errorf("If-Match: %s: got %d %s", tag, got.StatusCode, got.body)
		}
	}
	s.do("DELETE", "/api/objects/a", "", "If-Match: *").want(t, 200, `{"status":"ok","message":"Deleted the object","object_id":"a"}`)
	s.do("GET", "/objects/a", "").wantError(t, 404, "not_found")
}

// TestIfMatchOutOfService checks that "*" also matches an object that is out of service, so that a fix can be saved.
func TestIfMatchOutOfService(t *testing.T) {
	s := withSource(t)
	path := filepath.Join(s.dir, "a.lua")
	must(t, errors.Join(os.Remove(path), os.Symlink(".", path))) // make the script file unreadable too
	s.restart("a")
	got := s.do("GET", "/api/objects/a/source", "")
	got.wantError(t, 503, "out_of_service")
	if tag := got.Header.Get("ETag"); tag != "" {
		t.Errorf("the error has the ETag %s, want none", tag)
	}
	s.put("a", versionOf(3), "If-Match: *").want(t, 200, `{"status":"ok","message":"Version 3 is live","version_id":3,"object_id":"a"}`)
	s.do("GET", "/objects/a", "").want(t, 200, "3")
}

// TestRollbackFields checks that fields in the body override those in the query.
func TestRollbackFields(t *testing.T) {
	s := withSource(t)
	for i, c := range []struct{ query, body, header string }{
		{"", `{"action":"rollback","version_id":1,"author":"a","message":"m"}`, asJSON},
		{"", `{"action":"rollback","version_id":"1","author":"a","message":"m"}`, asJSON},
		{"?author=b&version_id=2&message=m", `{"action":"rollback","version_id":1,"author":"a"}`, asJSON},
		{"?author=b&message=m", `action=rollback&version_id=1&author=a`, "Content-Type: " + formType},
		{"?action=rollback&version_id=1&author=a&message=m", "", "X: y"},
	} {
		s.put("a", versionOf(9))
		n := itoa(2*i + 4)
		s.do("POST", "/objects/a"+c.query, c.body, c.header).want(t, 200,
			`{"status":"ok","message":"Rolled back to version 1","version_id":1,"new_version_id":`+n+
				`,"old_version_id":`+itoa(2*i+3)+`,"object_id":"a"}`)
		if got := s.do("GET", "/api/objects/a/versions/"+n, "").body; !strings.Contains(got, `"author":"operator","message":"m"`) {
			t.Errorf("%+v: got the version %s", c, got)
		}
		s.do("GET", "/objects/a", "").want(t, 200, "1")
	}
}

// TestDiff checks that a diff is a unified diff in plain text.
func TestDiff(t *testing.T) {
	s := withSource(t)
	got := s.do("GET", "/api/objects/a/diff?from=1", "")
	if !strings.Contains(got.body, "\n-"+versionOf(1)+"\n") || !strings.Contains(got.body, "\n+"+versionOf(2)+"\n") ||
		got.Header.Get("Content-Type") != "text/plain; charset=utf-8" {
		t.Errorf("got %q as %s", got.body, got.Header.Get("Content-Type"))
	}
	head := s.do("HEAD", "/api/objects/a/diff?from=1&to=2", "")
	if head.StatusCode != 200 || head.Header.Get("Content-Length") != itoa(len(got.body)) {
		t.Errorf("HEAD: got %d %v", head.StatusCode, head.Header)
	}
}

// TestMetadata checks that a script's declared fields come first and cannot override the fields that the station sets.
func TestMetadata(t *testing.T) {
	s := open(t,
		"a.lua", `object = { author = "<me>", hash = "0", source_error = "none", version = "1.0", log_count = 5 } function GET() end`,
		"b.lua", "function POST() end", "broken.lua", "x(")
	hash := func(object string) string {
		return strings.Trim(s.do("GET", "/api/objects/"+object+"/source", "").Header.Get("ETag"), `"`)
	}
	s.do("GET", "/api/objects/a", "").want(t, 200, `{"status":"ok","metadata":{"author":"<me>","version":"1.0",`+
		`"methods":["GET","HEAD","OPTIONS"],"object_id":"a",`+
		`"source_path":"a.lua","source_version":1,"hash":"`+hash("a")+`","log_count":0,"version_count":1,"state_keys":[]}}`)
	s.do("GET", "/api/objects/b", "").want(t, 200, `{"status":"ok","metadata":{"methods":["POST","OPTIONS"],"object_id":"b",`+
		`"source_path":"b.lua","source_version":1,"hash":"`+hash("b")+`","log_count":0,"version_count":1,"state_keys":[]}}`)
	got := s.do("GET", "/api/objects/broken", "").body
	if !strings.Contains(got, `"methods":[],`) || !strings.Contains(got, `"source_error":{"kind":"refused","timestamp":"2`) ||
		!strings.Contains(got, `"serving_version":0}`) {
		t.Errorf("script that does not load: got %s", got)
	}
}

// TestObjectsWithDetails checks that details=true adds each object's description, change time and home.
func TestObjectsWithDetails(t *testing.T) {
	s := open(t, "broken.lua", "x(", "shop.lua", `object = { description = "Sells" } function GET() end`)
	saved := regexp.MustCompile(`"timestamp":("[^"]+")`).FindStringSubmatch(s.do("GET", "/api/objects/shop/versions", "").body)
	s.do("GET", "/api/objects?details=true", "").want(t, 200, `{"status":"ok","objects":[`+
		`{"object_id":"broken","path":"broken.lua","file":"broken.lua","version":0,"home":"here","queued":0},`+
		`{"object_id":"shop","path":"shop.lua","file":"shop.lua","version":1,"description":"Sells",`+
		`"changed_at":`+saved[1]+`,"home":"here","queued":0}],"count":2}`)
	s.do("GET", "/api/objects?details=1", "").wantError(t, 400, "bad_parameter")
}
