//go:build external

package workspace_test

import (
	"os/exec"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestGitCheckout checks that a git checkout changes a script and its page atomically.
func TestGitCheckout(t *testing.T) {
	testenv.Program(t, "git")
	b := newWorkspace(t)
	git := func(args ...string) {
		t.Helper()
		cmd := exec.Command("git", append([]string{"-c", "user.name=t", "-c", "user.email=t@t", "-C", b.Dir}, args...)...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("git %v: %v\n%s", args, err, out)
		}
	}
	git("init", "-q")
	b.Pause()
	for _, name := range []string{"one", "two"} {
		b.Write("shop.lua", shows(name, "page.html"))
		b.Write("shop/page.html", name)
		git("add", "shop.lua", "shop")
		git("commit", "-qm", name)
		git("branch", name)
	}
	b.Resume()
	b.Expect("shop", "two two")
	end := b.WatchFor("shop", "one one", "two two")
	for _, name := range []string{"one", "two", "one"} {
		git("checkout", "-q", name)
		b.Expect("shop", name+" "+name)
	}
	end()
}
