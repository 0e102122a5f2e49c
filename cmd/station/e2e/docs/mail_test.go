package docs_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestDeployMail: a station takes the settings that DEPLOY.md has for mails and alerts.
func TestDeployMail(t *testing.T) {
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "config", "show", "-o", "tsv")
	cmd.Dir = t.TempDir()
	if err := stationtest.WriteNew(filepath.Join(cmd.Dir, "station.hcl"), stationtest.DeployBlock(t, "hcl", "mail_from")); err != nil {
		t.Fatal(err)
	}
	cmd.Env = append(os.Environ(), strings.TrimSpace(stationtest.DeployBlock(t, "sh", "STATION_SMTP=")), strings.TrimSpace(stationtest.DeployBlock(t, "sh", "STATION_ALERTS=")))
	out, err := cmd.CombinedOutput()
	text := string(out)
	if !strings.Contains(text, `alerts	["ann@example.com","https://hooks.slack.com/(hidden)"]	STATION_ALERTS`) {
		t.Errorf("the alerts are not as DEPLOY.md has them:\n%s", text)
	}
	if err != nil || !strings.Contains(text, "smtp\t\"(hidden)\"\tSTATION_SMTP\n") || !strings.Contains(text, "\"Shop <shop@example.com>\"\tstation.hcl:1\n") {
		t.Errorf("%v\n%s", err, text)
	}
}

// setMailServer gives the stations of a test a mail server.
func setMailServer(t *testing.T) *stationtest.MailServer {
	t.Helper()
	s, err := stationtest.StartMailServer(t.TempDir(), 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Setenv("STATION_SMTP", s.URL)
	t.Setenv("STATION_MAIL_FROM", "Shop <shop@example.com>")
	return s
}
