package config_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup/schedule"
	"github.com/dbbasic/station/framework/server/config"
)

func TestBackupDefaults(t *testing.T) {
	inFolder(t, `backup { to = "./backups" }`)
	folder, err := filepath.Abs("backups")
	if err != nil {
		t.Fatal(err)
	}
	want := schedule.Settings{To: folder, Every: 24 * time.Hour, Keep: 7 * 24 * time.Hour, SyncInterval: time.Second, MinFree: 5 << 30}
	if got := load(t, sources("station.hcl")).Backup; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestBackupPasswordIsHidden(t *testing.T) {
	inFolder(t, `backup { to = "rest:https://ann:hunter2@example.com/" }`)
	c := load(t, sources("station.hcl"))
	if !strings.Contains(c.Backup.To, "hunter2") || strings.Contains(fmt.Sprint(c.Settings), "hunter2") {
		t.Errorf("got the destination %q and the settings %v", c.Backup.To, c.Settings)
	}
}

func TestInvalidBackupSettings(t *testing.T) {
	for text, want := range map[string]string{
		`backup {}`:                                                       "needs a destination",
		`backup { into = "b" }`:                                           `Unknown option "into"`,
		`backup { to = "data/backups" }`:                                  "outside the data folder",
		`backup { to = "scripts/backups" }`:                               "outside the scripts folder",
		`backup { to = "https://example.com/" }`:                          "not a supported restic backend",
		`backup { to = "s3:" }`:                                           "location is missing",
		"backup {\nto = \"b\"\nevery = \"10s\"\n}":                        `at least "1m"`,
		"backup {\nto = \"b\"\nkeep = \"12h\"\n}":                         "(1d) must not exceed keep (12h)",
		"backup {\nto = \"b\"\nsync_interval = \"0s\"\n}":                 `"off" or from "1s" to "1h"`,
		"env = [\"RESTIC_PASSWORD\"]\nbackup { to = \"s3:host/bucket\" }": "RESTIC_PASSWORD gives access to the backups",
	} {
		inFolder(t, text)
		if _, err := config.Load(t.Context(), sources("station.hcl")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
