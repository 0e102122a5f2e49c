//go:build slow || external || browser || soak

package backups_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestResticDiesWithTheStation(t *testing.T) {
	t.Parallel()
	dir := newSite(t)
	must(t, os.WriteFile(filepath.Join(dir, "restic"), []byte("#!/bin/sh\necho $$ >pid\nexec sleep 3600\n"), 0o700))
	s := serve(t, dir, "PATH="+dir+":"+os.Getenv("PATH"), "STATION_BACKUP_TO=s3:example.com/bucket", "RESTIC_PASSWORD=swordfish")
	var pid int
	testenv.Until(t, "restic is running", func() bool {
		text, _ := os.ReadFile(filepath.Join(dir, "pid"))
		pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return pid != 0
	})
	s.Kill()
	testenv.Until(t, "restic has exited", func() bool { return stationtest.Exited(pid) })
}
