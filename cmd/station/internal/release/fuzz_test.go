package release

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/api/apitypes"
)

// FuzzPull checks that a hostile station can write only non-hidden files in the scripts folder and cannot corrupt pulledFile.
func FuzzPull(f *testing.F) {
	hash := strings.Repeat("a", 64)
	f.Add("shop.lua", "shop/a b.html", hash, "old.lua")
	f.Add("lib/a.lua", "lib/../../a.lua", "", "a.lua")
	f.Add("a.lua", "a/.git/config", "", "a.lua")
	f.Add("a.lua", "b.lua", "- x\n"+hash+" "+hash, "c.lua")
	f.Add("a.lua", "b.lua", "not a hash", "c.lua")
	f.Fuzz(func(t *testing.T, first, second, deployedHash, removed string) {
		tree := apitypes.SourceTree{
			Files:   []apitypes.SourceFile{{Path: first, Content: "1", DeployedHash: deployedHash}, {Path: second, Content: "2"}},
			Removed: []string{removed},
		}
		s, _ := newSession(t, &fakeStation{responses: map[string][]any{"/api/sources": {tree}}})
		pullErr := s.Pull(t.Context())
		if recorded, err := s.Project.readPulled(); err != nil || len(recorded) > 3 || pullErr == nil && len(recorded) == 0 {
			t.Errorf("the pull (%v) recorded %v (%v)", pullErr, recorded, err)
		}
		project := filepath.Base(s.Project.Dir)
		err := fs.WalkDir(os.DirFS(filepath.Dir(s.Project.Dir)), ".", func(name string, entry fs.DirEntry, err error) error {
			isScript := strings.HasPrefix(name, project+"/scripts/") && !strings.Contains(name, "/.")
			if err == nil && !entry.IsDir() && !isScript && name != project+"/"+pulledFile {
				t.Errorf("the pull wrote %q", name)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	})
}
