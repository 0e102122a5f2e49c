//go:build external

package https_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const serviceSettings = `domain = "station.example.com"
env = ["GREETING"]
transport "http" {
  listen = "unix:./station.sock"
}
transport "http" {
  listen         = ":443"
  serves         = "objects"
  https          = "auto"
  acme_directory = %q
  acme_ca_file   = "/etc/pebble.pem"
}
transport "http" {
  listen = ":80"
  serves = "objects"
  https  = "redirect"
}
backup {
  to = %q
}
`

const serviceVariables = `RESTIC_PASSWORD=…
AWS_ACCESS_KEY_ID=…
AWS_SECRET_ACCESS_KEY=…
GREETING='Good day'
`

const memberRoutes = `local login = require "station.login"
route("GET /link", function(_, call) login.add("ann") return (login.link(call, "ann")) end)
route("GET /me", function(_, call) return env.get("GREETING") .. " " .. (login.user(call) or "visitor") end)`

// TestRecoverByTheGuide loses an installed station and replaces it with the guide's commands. The customer's domain, its certificate and
// the session are newer than the last backup, so they must come from the log.
func TestRecoverByTheGuide(t *testing.T) {
	if os.Getenv(stationtest.SandboxVariable) == "" {
		t.Parallel()
		stationtest.RunInSandbox(t, "yes", "restic", "rclone")
		return
	}
	s3, names := stationtest.StartS3(t, stationtest.S3Options{}), startNameServer(t)
	ca := startPebble(t, names)
	ca.validateAt(80, 443)
	shell := func(commands string) string { return stationtest.Shell(t, t.TempDir(), "", "set -e\n"+commands) }
	awaitUpload := func() {
		testenv.Eventually(t, "the bucket has every change", func() error {
			status := shell("curl --unix-socket /var/lib/station/station.sock http://localhost/api/backups/status")
			var got struct{ Continuous map[string]any }
			if json.Unmarshal([]byte(status), &got) != nil || got.Continuous["protected"] != true || got.Continuous["lag_seconds"] != 0.0 {
				return fmt.Errorf("the status is %s", status)
			}
			return nil
		})
	}
	keys := strings.NewReplacer("PASSWORD=…", "PASSWORD="+stationtest.ResticPassword, "ID=…", "ID="+stationtest.S3AccessKey,
		"KEY=…", "KEY="+stationtest.S3SecretKey, "s3:https://s3.example.com/my-bucket", s3.Destination, "sudo ", "env -i PATH=$PATH ")
	guide := stationtest.CodeBlocks(t, "docs/how-to/disaster-recovery.md")
	t.Setenv("XDG_CACHE_HOME", t.TempDir())

	shell("mkdir /var/lib/station")
	for path, text := range map[string]string{
		"/var/lib/station/station.hcl": names.setting + fmt.Sprintf(serviceSettings, ca.directory, s3.Destination),
		"/etc/station.env":             keys.Replace(serviceVariables),
		"/run/team.lua":                teamScript + memberRoutes,
	} {
		if err := stationtest.WriteNew(path, text); err != nil {
			t.Fatal(err)
		}
	}
	shell("install -m 644 " + ca.caFile + " /etc/pebble.pem; station install; station save team /run/team.lua; station backup create")
	awaitUpload()
	s3.Inject(stationtest.S3Faults{Refuse: stationtest.PackUploads}) // no further backup can finish

	names.records.Store("acme.com", "ada.teams.example.com")
	shell("station create team:ada; station run team:ada POST domain=acme.com")
	browser := stationtest.TLSClient(t, "127.0.0.1:443", ca.roots)
	testenv.Until(t, "the domain has a certificate", func() bool {
		return stationtest.Get(t.Context(), browser, "https://acme.com/").Status == http.StatusOK
	})
	link := stationtest.Send(t, browser, http.MethodGet, "https://acme.com/link", "", nil)
	linkAtDomain := strings.Replace(strings.Trim(link.Body, "\"\n"), "ada.teams.example.com", "acme.com", 1)
	login := stationtest.Send(t, browser, http.MethodPost, linkAtDomain, "password=correct+horse", nil)
	cookie, _, _ := strings.Cut(login.Header.Get("Set-Cookie"), ";")
	visit := func() {
		t.Helper()
		res := stationtest.Send(t, browser, http.MethodGet, "https://acme.com/me", "", map[string]string{"Cookie": cookie})
		if !strings.Contains(res.Body, "Good day ann") {
			t.Fatalf("got %v, want a greeting for ann", res)
		}
		browser.CloseIdleConnections()
	}
	visit()
	// The lag does not cover a certificate until the station has noticed it, so look for it in a rehearsal.
	awaitUpload()
	testenv.Eventually(t, "the log has the certificate", func() error {
		const list = "; find data/transports -type f -name 'acme.com.*' | sort"
		got := shell(keys.Replace(guide[0].Text) + "station recover " + s3.Destination + list)
		if want := shell("cd /var/lib/station" + list); want == "" || !strings.HasSuffix(got, want) {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})

	shell(`pid=$(cat /run/test/pid); kill -KILL $pid $(cat /proc/$pid/task/*/children)
		rm -r /var/lib/station /etc/station.env /usr/local/bin/station /usr/local/lib/systemd/system/station.service`)
	testenv.Until(t, "the ports are free", func() bool { return shell("ss -Hltn sport = :443 or sport = :80") == "" })
	s3.Heal()
	orders := len(ca.ordered())

	shell(keys.Replace(guide[0].Text + guide[1].Text))
	visit()
	awaitUpload()
	if added := ca.ordered()[orders:]; len(added) > 0 {
		t.Errorf("the recovered station ordered the certificates %v", added)
	}
}
