//go:build external

package sources

import (
	"os/exec"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestGitCheckout checks that a git checkout changes a script and its page atomically.
func TestGitCheckout(t *testing.T) {
	testenv.Program(t, "git")
	b := newFixture(t)
	git := func(args ...string) {
		t.Helper()
		cmd := exec.Command("git", append([]string{"-c", "user.name=t", "-c", "user.email=t@t", "-C", b.dir}, args...)...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("git %v: %v\n%s", args, err, out)
		}
	}
	git("init", "-q")
	b.stop()
	for _, name := range []string{"one", "two"} {
		b.write("shop.lua", shows(name, "page.html"))
		b.write("shop/page.html", name)
		git("add", "shop.lua", "shop")
		git("commit", "-qm", name)
		git("branch", name)
	}
	b.stop = b.Watch(t.Context())
	b.expect("shop", "two two")
	end := b.watchFor("shop", "one one", "two two")
	for _, name := range []string{"one", "two", "one"} {
		git("checkout", "-q", name)
		b.expect("shop", name+" "+name)
	}
	end()
}
