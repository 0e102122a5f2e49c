package api

import (
	"archive/tar"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/errs"
)

// tarOf returns a tar archive. The entry "name=content" is a file, "name/" a folder, and "name>target" a symbolic link.
func tarOf(t *testing.T, entries ...string) string {
	t.Helper()
	var b strings.Builder
	w := tar.NewWriter(&b)
	for _, e := range entries {
		name, content, isFile := strings.Cut(e, "=")
		h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(content)), Mode: 0o644}
		if link, to, is := strings.Cut(e, ">"); is {
			h = &tar.Header{Typeflag: tar.TypeSymlink, Name: link, Linkname: to}
		} else if !isFile {
			h = &tar.Header{Typeflag: tar.TypeDir, Name: name}
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// filesOf returns the type and contents of each of an object's files, by name.
func (s *station) filesOf(t *testing.T, object string) map[string]string {
	t.Helper()
	var list struct{ Files []struct{ Name, Type string } }
	if err := json.Unmarshal([]byte(s.do("GET", "/api/objects/"+object+"/files", "").body), &list); err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, f := range list.Files {
		all[f.Name] = f.Type + " " + s.do("GET", "/api/objects/"+object+"/files/"+f.Name, "").body
	}
	return all
}

// TestPutFolder checks that a folder upload is atomic.
func TestPutFolder(t *testing.T) {
	s := open(t, "a.lua", echo)
	put := func(body string, header ...string) response {
		return s.do("PUT", "/api/objects/a/files?prefix=app/", body, header...)
	}
	s.do("PUT", "/api/objects/a/files/index.html", "a visitor's")
	one := tarOf(t, "./", "./index.html=one", "./assets/", "./assets/a-1.js=1", "./LICENSE=")
	put(one, "If-None-Match: *").want(t, 200,
		`{"status":"ok","message":"Uploaded the folder; files stored: 3, old files deleted: 0",`+
			`"object_id":"a","prefix":"app/","stored":3,"deleted":0}`)
	put(tarOf(t, "index.html=two", "assets/a-2.JS=2")+strings.Repeat("\x00", 10<<10)).want(t, 200,
		`{"status":"ok","message":"Uploaded the folder; files stored: 2, old files deleted: 0",`+
			`"object_id":"a","prefix":"app/","stored":2,"deleted":0}`)
	want := map[string]string{
		"index.html": " a visitor's", "app/index.html": "text/html; charset=utf-8 two", "app/LICENSE": "application/octet-stream ",
		"app/assets/a-1.js": "text/javascript; charset=utf-8 1", "app/assets/a-2.JS": "text/javascript; charset=utf-8 2",
	}
	if d := cmp.Diff(want, s.filesOf(t, "a")); d != "" {
		t.Errorf("the files (-want +got):\n%s", d)
	}

	two := tarOf(t, "index.html=three", "b.js="+strings.Repeat("b", 1000))
	for what, c := range map[string]struct {
		body, header string
		status       int
		code         string
	}{
		"cut within a file":     {two[:1600], "", 400, "bad_archive"},
		"cut between two files": {two[:1024], "", 400, "bad_archive"},
		"cut before its end":    {two[:len(two)-1024], "", 400, "bad_archive"},
		"cut by the client":     {two, "Content-Length: 100000", 400, "bad_body"},
		"empty body":            {"", "", 400, "bad_archive"},
		"no file":               {tarOf(t, "a/"), "", 400, "bad_archive"},
		"not a tar archive":     {strings.Repeat("index.html", 100), "", 400, "bad_archive"},
		"duplicate file":        {tarOf(t, "a=1", "./a=2"), "", 400, "bad_archive"},
		"a link":                {tarOf(t, "a=1", "b>/etc/passwd"), "", 400, "bad_archive"},
		"path traversal":        {tarOf(t, "a=1", "../index.html=2"), "", 400, "bad_file_name"},
		"absolute path":         {tarOf(t, "a=1", "/etc/passwd=2"), "", 400, "bad_file_name"},
		"a form":                {two, multiPart, 415, "unsupported_content_type"},
		"compressed archive":    {two, "Content-Encoding: gzip", 415, "unsupported_content_encoding"},
		"existing files":        {two, "If-None-Match: *", 412, "precondition_failed"},
		"If-Match":              {two, `If-Match: "x"`, 400, "bad_if_match"},
		"invalid If-None-Match": {two, `If-None-Match: "x"`, 400, "bad_if_match"},
	} {
		t.Run(what, func(t *testing.T) { put(c.body, c.header).wantError(t, c.status, c.code) })
	}
	for _, prefix := range []string{"", "&prefix=", "&prefix=app", "&prefix=/", "&prefix=../", "&prefix=a//"} {
		s.do("PUT", "/api/objects/a/files?"+prefix, two).wantError(t, 400, "bad_file_name")
	}
	s.do("PUT", "/api/objects/none/files?prefix=app/", two).wantError(t, 404, "not_found")
	if d := cmp.Diff(want, s.filesOf(t, "a")); d != "" {
		t.Errorf("refused requests changed the files (-want +got):\n%s", d)
	}
	s.wantCalls("a", 0)

	r := http.MaxBytesReader(nil, io.NopCloser(strings.NewReader(two)), 9)
	if _, err := io.Copy(io.Discard, r); !errs.Is(bodyError(err), errs.TooLarge) {
		t.Errorf("oversized archive: got %v, want errs.TooLarge", bodyError(err))
	}
}

// TestPutFolderSkipsHiddenFiles checks that a folder upload neither stores hidden files nor keeps previously stored hidden files.
func TestPutFolderSkipsHiddenFiles(t *testing.T) {
	s := open(t, "a.lua", echo)
	s.do("PUT", "/api/objects/a/files/.site/.env", "an earlier secret")
	s.do("PUT", "/api/objects/a/files/.site/old.js", "old")
	archive := tarOf(t, "./", "./.env=1", ".git/", ".git/config=1", "docs/.htpasswd=1", ".link>/etc",
		".well-known/.key=1", ".well-known/a=open")
	got := s.do("PUT", "/api/objects/a/files?prefix=.site/", archive)
	if !strings.Contains(got.body, `"stored":1,"deleted":1,"skipped":5`) || !strings.Contains(got.body, `such as \".env\"`) {
		t.Errorf("got %d %s", got.StatusCode, got.body)
	}
	want := map[string]string{".site/old.js": " old", ".site/.well-known/a": "application/octet-stream open"}
	if d := cmp.Diff(want, s.filesOf(t, "a")); d != "" {
		t.Errorf("the files (-want +got):\n%s", d)
	}
}
