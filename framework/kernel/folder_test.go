package kernel_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// writeFolder uploads a folder the way the API does. Each file is given as "name=content".
func (s *station) writeFolder(t *testing.T, f model.FolderChange, files ...string) (deleted int, err error) {
	t.Helper()
	incarnation, err := s.CheckFolder(t.Context(), f)
	if err != nil {
		return 0, err
	}
	var all []storage.FileChange
	for _, file := range files {
		name, content, _ := strings.Cut(file, "=")
		u, err := s.disk.WriteFile(t.Context(), f.Object, strings.NewReader(content))
		if err != nil {
			t.Fatal(err)
		}
		stored := storage.File{Name: f.Folder + name, Type: "text/plain", Size: u.Size, Hash: u.Hash}
		all = append(all, storage.FileChange{Upload: u.ID, File: stored})
	}
	return s.PutFolder(t.Context(), f, incarnation, all)
}

// TestOldBuilds checks that a recently opened page can still load its assets after newer builds are uploaded, and that
// old builds do not pile up.
func TestOldBuilds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.put(t, "a", drive)
		app := model.FolderChange{Object: "a", Folder: "app/"}
		if _, _, err := s.write(t, model.FileChange{Object: "a", Name: "apple"}, "a visitor's"); err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			wait    time.Duration
			build   string
			deleted int
			want    string
		}{
			{0, "1", 0, "1.js=1 index=1"},
			{100 * time.Hour, "2", 0, "1.js=1 2.js=2 index=2"},
			{30 * time.Minute, "3", 0, "1.js=1 2.js=2 3.js=3 index=3"}, // build 1 was current half an hour ago
			{31 * time.Minute, "4", 1, "2.js=2 3.js=3 4.js=4 index=4"},
			{time.Minute, "4", 0, "2.js=2 3.js=3 4.js=4 index=4"},
			{100 * time.Hour, "5", 2, "4.js=4 5.js=5 index=5"},
			{100 * time.Hour, "6", 1, "5.js=5 6.js=6 index=6"},
		} {
			time.Sleep(step.wait)
			deleted, err := s.writeFolder(t, app, "index="+step.build, step.build+".js="+step.build)
			if err != nil || deleted != step.deleted {
				t.Errorf("build %s: %d files deleted, %v; want %d", step.build, deleted, err, step.deleted)
			}
			r, err := s.call("a", "GET")
			if got := strings.ReplaceAll(string(r.Body), "app/", ""); err != nil || got != step.want+" apple=a visitor's" {
				t.Errorf("after build %s: got files %q, %v; want %q", step.build, got, err, step.want)
			}
		}
	})
}

// TestRejectedFolder checks that a rejected folder leaves no files and no uploads behind.
func TestRejectedFolder(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Files, limits.FileCount = 10, 3
	s, w := newDrive(t, limits, nil)
	s.put(t, "a", drive)
	app := model.FolderChange{Object: "a", Folder: "app/", IfAbsent: true}
	for _, c := range []struct {
		files []string
		code  string
	}{
		{[]string{"a=12345", "b=123456"}, "files_limit"}, {[]string{"a=1", "b=2", "c=3", "d=4"}, "file_count_limit"},
		{[]string{"a=1", "b=2"}, ""}, {[]string{"a=2"}, "precondition_failed"},
	} {
		_, err := s.writeFolder(t, app, c.files...)
		if e := errs.From(err); c.code == "" && err != nil || c.code != "" && (e == nil || e.CodeOf() != c.code) {
			t.Errorf("%v: %v, want %q", c.files, err, c.code)
		}
	}
	if len(w.dropped) != 6 {
		t.Errorf("%d uploads were dropped, want the 6 unused ones", len(w.dropped))
	}
	if r, err := s.call("a", "GET"); err != nil || string(r.Body) != "app/a=1 app/b=2" {
		t.Errorf("the files are %q, %v", r.Body, err)
	}

	app.IfAbsent = false
	incarnation, err := s.CheckFolder(t.Context(), app)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Delete(context.Background(), "a"); err != nil {
		t.Fatal(err)
	}
	s.put(t, "a", drive)
	_, err = s.PutFolder(t.Context(), app, incarnation, nil)
	wantKind(t, err, errs.Conflict)
}
