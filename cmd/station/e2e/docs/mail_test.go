//go:build slow || external || browser || soak

package docs_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestDeployMail checks that a station accepts the documented email and alert settings, and hides the secrets in those settings.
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
	cmd.Env = os.Environ()
	for _, variable := range []string{"STATION_SMTP=", "STATION_ALERTS="} {
		cmd.Env = append(cmd.Env, strings.TrimSpace(stationtest.DeployBlock(t, "sh", variable)))
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("station config show: %v\n%s", err, out)
	}
	for _, want := range []string{
		`alerts	["ann@example.com","https://hooks.slack.com/(hidden)"]	STATION_ALERTS`,
		"smtp\t\"(hidden)\"\tSTATION_SMTP\n",
		"\"Shop <shop@example.com>\"\tstation.hcl:1\n",
	} {
		if !strings.Contains(string(out), want) {
			t.Errorf("station config show does not print %q:\n%s", want, out)
		}
	}
}

// startMailServer starts an SMTP server and also returns the environment variables that make a station use it.
func startMailServer(t *testing.T) (s *stationtest.MailServer, env []string) {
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
	return s, []string{"STATION_SMTP=" + s.URL, "STATION_MAIL_FROM=Shop <shop@example.com>"}
}
