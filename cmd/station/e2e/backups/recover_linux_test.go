//go:build external || soak

package backups_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func (s *server) createToken(name string) string {
	s.t.Helper()
	return regexp.MustCompile(`station_\S+`).FindString(s.run("station token create --can read " + name))
}

// wantAccess checks the status of a remote request with a token.
func (s *server) wantAccess(token string, status int) {
	s.t.Helper()
	address := strings.Replace(s.URL, "127.0.0.1", "station.test", 1) + "/api/objects"
	header := map[string]string{"Authorization": "Bearer " + token}
	r := stationtest.Send(s.t, stationtest.LoopbackClient(), http.MethodGet, address, "", header)
	if r.Status != status {
		s.t.Errorf("a request with the token returned %v, want %d", r, status)
	}
}

// TestLostServer destroys a busy server, and recovers everything from a bucket with TLS.
func TestLostServer(t *testing.T) {
	t.Parallel()
	const large = 9 << 20 // more than one piece
	s3 := stationtest.StartS3(t, stationtest.S3Options{TLS: true})
	old := emptyServer(t, s3).configure().open()
	revoked := old.createToken("old")
	traffic := old.startTraffic()
	traffic.advance()
	old.post("timer?seconds=3600")
	const jobs = "station jobs ls timer -o json"
	pending := old.run(jobs)
	old.run("station backup create")

	s3.Inject(stationtest.S3Faults{Latency: 50 * time.Millisecond})
	early := traffic.advance()
	old.write("scripts/lib/release.lua", "return { n = 2 }")
	old.run("station deploy --yes; station token revoke old")
	token := old.createToken("developer")
	old.upload("large", large)
	safe := old.loseDuring(traffic)
	s3.Heal()
	wantNoText(t, inspectBucket(t, s3, "cat"), string(noise("large", large)[5000:5032]), storedShopKey, "account:a1")

	next := old.recovered("--take-over")
	traffic.audit(next, safe)
	next.wantUpload("large", large)
	next.wantAccess(token, http.StatusOK)
	next.wantAccess(revoked, http.StatusUnauthorized)
	wantSame(t, next.get("about"), "release 2, "+shopKey)
	wantSame(t, next.read(certificateFile), "first certificate")
	wantSame(t, next.run(jobs), pending)
	wantText(t, next.run("station audit -n 0"), "token.create", "developer")

	// The new server is protected without a further command, and a clean stop loses nothing.
	next.AwaitProtected()
	next.awaitHealthy()
	next.note("successor")
	next.Shutdown()
	next.wantRecoverable("successor")

	past := emptyServer(t, s3)
	wantText(t, past.mustRecover(s3.Destination, "--at", early.time.Format(time.RFC3339Nano), "--take-over", "--yes"), "revoked")
	traffic.audit(past.start(), early)
	past.wantAccess(revoked, http.StatusOK)
	wantText(t, past.get("about"), "release 1")
}

// TestRecoverAfterRepairs checks that the log has the changes that bypass scripts, with their versions and history.
func TestRecoverAfterRepairs(t *testing.T) {
	t.Parallel()
	s := protectedServer(t)
	s.post("cart:gone")
	s.post("cart:kept")
	s.note("right")
	moment := now()
	s.note("wrong")
	s.run("station rm cart:kept --yes")
	s.AwaitProtected()

	// A rehearsal brings single objects back from a time between two backups.
	s.recovered("--at", moment).run("station backup create --to " + filepath.Join(s.dir, "past.tar"))
	s.run("for id in notes cart:kept; do station restore $id --from past.tar --yes; done")
	s.wantNotes("right")
	wantSame(t, s.get("cart:kept"), "items: 1")

	s.note("kept")
	moment = now()
	s.note("mistake")
	s.run("station undo notes --yes --to " + moment + "; station rm cart:gone --yes; station rm timer --yes")
	const view = "station run notes; station run cart:kept; station versions notes -o json; station history notes -o json"
	want := s.run(view)
	for range 2 { // from the log, and then from the successor's backup
		s.lose()
		s = s.recovered("--take-over")
		wantSame(t, s.run(view), want)
		s.Fetch(http.MethodGet, "/api/objects/timer", nil, http.StatusNotFound)
		s.Fetch(http.MethodGet, "/api/objects/cart:gone", nil, http.StatusNotFound)
	}
}

// TestRecoverLargeHistory checks that the log has the trims and erasures of rows that were only in storage.
func TestRecoverLargeHistory(t *testing.T) {
	t.Parallel()
	s := emptyServer(t, startS3(t)).configure()
	s.write("station.hcl", s.read("station.hcl")+`history { size = "2MiB" }`)
	s.write("scripts/shop.lua", stationtest.OrdersScript)
	setOrders := func(status string) {
		s.Exchange(http.MethodPost, "/objects/shop?status="+status, nil, http.StatusNoContent, "X-Request-Id", status)
	}
	s.open()
	for _, status := range []string{"open", "paid", "sent", "returned"} {
		setOrders(status)
	}
	s.run("for value in secret1 secret2; do station run shop PUT key=card value=$value; done")
	s.Shutdown()
	s.start()
	backups := func() int { return strings.Count(s.Logs.String(), "saved a backup") }
	testenv.Until(t, "the start has made its backup", func() bool { return backups() > 0 })

	s.run("station history shop card --erase --yes")
	for _, step := range []struct{ status, evicts string }{{"refunded", "paid"}, {"wrong", "sent"}} {
		setOrders(step.status)
		testenv.Until(t, "the history is trimmed", func() bool {
			var page struct{ Count int }
			s.GetJSON("/api/objects/shop/history?limit=1&request_id="+step.evicts, &page)
			return page.Count == 0
		})
	}
	const view = "station run shop; station history shop -n 1000 -o tsv | tr -s x"
	want := s.run(view)
	wantText(t, want, "returned", "refunded", "wrong")
	s.lose()
	if n := backups(); n != 1 {
		t.Fatalf("the station saved %d backups, want 1, so that the changes are only in the log", n)
	}

	s = s.recovered()
	wantSame(t, s.run(view), want)
	wantNoText(t, string(s.Fetch(http.MethodGet, "/api/backup/shop", nil, http.StatusOK)), "secret")
	s.run("station undo shop --request wrong --yes")
	wantText(t, s.get("shop"), `{"refunded":20}`)
}

func TestRehearsal(t *testing.T) {
	t.Parallel()
	old := protectedServer(t)
	old.note("real")
	old.lose()
	old.s3.ResetRequests()

	s := old.recovered()
	s.post("timer?seconds=0")
	s.note("practice")
	s.awaitHealth("rehearsal")
	s.run("! station backup create")
	wantText(t, s.failToRecover("--take-over", "--yes"), "running")
	s.Shutdown()
	wantText(t, s.failToRecover("--take-over"), "--yes")
	s.start().awaitHealth("rehearsal")
	wantSame(t, s.get("timer"), "rang: 0")
	s.Shutdown()
	if writes := s.s3.Requests(isWrite); len(writes) > 0 {
		t.Errorf("the rehearsal changed the bucket: %v", writes)
	}

	out := s.mustRecover("--take-over", "--yes")
	wantText(t, out, "rehearsal", "stay")
	wantNoText(t, out, "has written")
	s.start().awaitRing()
	s.lose()
	s.wantRecoverable("real practice")
}

func TestTakeOverFromAnEarlierTime(t *testing.T) {
	t.Parallel()
	old := protectedServer(t)
	before := time.Now()
	old.shipNote("early")
	moment, after := now(), time.Now()
	rehearsal := emptyServer(t, old.s3)
	reached, err := time.Parse(time.RFC3339Nano, timeAfter(t, rehearsal.mustRecover(old.s3.Destination), "Recovered the station as of"))
	must(t, err)
	if reached.Before(before) || reached.After(after) {
		t.Errorf("recovered as of %v, but the last change was between %v and %v", reached, before, after)
	}
	old.shipNote("late")
	wantText(t, rehearsal.failToRecover("--take-over"), "has written")
	old.run("station backup create")
	old.lose()

	wantText(t, emptyServer(t, old.s3).failToRecover(old.s3.Destination, "--at", moment, "--take-over"), "has written", "--yes")
	s := old.recovered("--at", moment, "--take-over", "--yes")
	s.shipNote("new")
	s.awaitHealthy()
	s.wantRecoverable("early new")
}

func TestTakeOverRemovesLocks(t *testing.T) {
	t.Parallel()
	old := protectedServer(t)
	old.lose()
	// restic cannot tell that a process on another host has died, so it treats that lock like the lock of this waiting process.
	holder := resticCommand(old.s3, "backup", "--stdin")
	input, err := holder.StdinPipe()
	must(t, err)
	stationtest.RunProxy(t, holder)
	_, err = input.Write(make([]byte, 1<<20)) // exceeds the pipe's buffer, so it returns only after restic has its lock
	must(t, err)
	wantText(t, inspectBucket(t, old.s3, "ls"), "locks/")

	s := old.recovered("--take-over")
	s.shipNote("new")
	s.awaitHealthy()
	s.wantRecoverable("new")
}

// TestRecoveredFolder checks what "station recover" does to the folder in which it runs.
func TestRecoveredFolder(t *testing.T) {
	t.Parallel()
	old := protectedServer(t)
	s3 := old.s3
	old.upload("photo", 1000)
	piece := old.shipNote("saved")
	old.failToRecover(s3.Destination)
	old.wantNotes("saved")
	old.write(certificateFile, "renewed certificate")
	old.Shutdown()

	t.Run("permissions", func(t *testing.T) {
		s := emptyServer(t, s3)
		s.mustRecover(s3.Destination)
		wantSame(t, s.read(certificateFile), "renewed certificate")
		wantSame(t, stationtest.Shell(t, s.dir, "", "find . -mindepth 1 -perm /077"), "")
	})
	t.Run("existing data", func(t *testing.T) {
		s := emptyServer(t, s3)
		s.write("data/mine", "precious")
		wantText(t, s.failToRecover(s3.Destination), "not empty")
		wantSame(t, stationtest.Shell(t, s.dir, "", "grep -r '' ."), "./data/mine:precious\n")
	})
	t.Run("finished recovery", func(t *testing.T) {
		s := emptyServer(t, s3)
		s.mustRecover(s3.Destination)
		wantText(t, s.failToRecover(s3.Destination), "not empty")
	})
	t.Run("existing settings", func(t *testing.T) {
		s := emptyServer(t, s3)
		s.write("station.hcl", "# my settings\n")
		s.write("station.env", "MINE=1\n")
		wantText(t, s.mustRecover(s3.Destination), "station.hcl.recovered", "station.env.recovered")
		wantSame(t, s.read("station.hcl")+s.read("station.env"), "# my settings\nMINE=1\n")
		wantSame(t, s.read("station.hcl.recovered"), old.read("station.hcl"))
		wantText(t, s.read("station.env.recovered"), "SHOP_KEY=")
	})
	t.Run("wrong password", func(t *testing.T) {
		wrong := &stationtest.S3{Keys: append(s3.Keys, "RESTIC_PASSWORD=guess")}
		wantText(t, emptyServer(t, wrong).failToRecover(s3.Destination), "wrong password")
	})
	t.Run("interrupted", func(t *testing.T) {
		s := emptyServer(t, s3)
		s3.ResetRequests()
		s3.Inject(stationtest.S3Faults{Hang: stationtest.ForKey(piece)})
		p, _, err := stationtest.Spawn(s3.RecoverCommand(t, s.dir, s3.Destination, "--take-over"))
		must(t, err)
		s.Station = &stationtest.Station{Process: p, T: t}
		awaitRequests(t, s3, stationtest.ForKey(piece), 1)
		s.crash()
		s3.Heal()
		s.failToRecover("--take-over", "--yes")
		s.wantNoStart()
		s.mustRecover(s3.Destination)
		s.start().wantNotes("saved")
	})
}

// TestRecoverKeepsLosses checks that a recovery does not present damaged objects as intact.
func TestRecoverKeepsLosses(t *testing.T) {
	t.Parallel()
	old, good := protectedServer(t), filepath.Join(t.TempDir(), "good.tar")
	old.note("first")
	old.post("cart:a")
	old.run("station backup create --to " + good)
	old.Shutdown()
	old.start().crash() // ends the log, which would lead from the intact backup to all data
	old.run("sed -i 's/^note:first/note:fir5t/; s/^items/itemz/' data/state/notes/state.tsv data/state/cart:a/state.tsv")
	wantText(t, old.start().run("! station backup create"), "degraded")
	old.post("cart:intact")
	old.lose()

	s := old.recovered("--take-over")
	wantSame(t, s.get("cart:intact"), "items: 1")
	for _, object := range []string{"notes", "cart:a"} {
		s.awaitHealth(object)
		wantText(t, s.run("! station run "+object+" POST key=refused"), "has lost data")
	}
	s.run("station accept-loss cart:a --yes; station restore notes --yes --from " + good)
	s.post("cart:a")
	s.note("second")
	s.awaitHealthy()
	s.lose()

	s = s.recovered()
	s.post("cart:a")
	s.note("third")
	s.wantNotes("first second third")
}

// TestRecoverAvoidsDegradedBackup damages a file while the log continues, so an older backup still leads to all data.
func TestRecoverAvoidsDegradedBackup(t *testing.T) {
	t.Parallel()
	old := protectedServer(t)
	old.upload("video", 1<<10)
	old.run("station backup create")
	between := old.shipNote("first")
	old.run(`for file in $(find data/files -type f -size 1024c); do printf damage | dd of="$file" conv=notrunc; done`)
	wantText(t, old.run("! station backup create"), "degraded")
	old.note("second")
	old.lose()

	s := emptyServer(t, old.s3)
	wantNoText(t, s.mustRecover(old.s3.Destination), "lacks data")
	s.start().wantUpload("video", 1<<10)
	s.wantNotes("first second")

	for name, faults := range damageTo(between) {
		t.Run(name, func(t *testing.T) {
			old.s3.Inject(faults)
			s := emptyServer(t, old.s3)
			wantText(t, s.mustRecover(old.s3.Destination), "lacks data", "could not be used instead")
			s.start().wantNotes("first second")
		})
	}
}

func TestRecoverDuringUnfinishedRestore(t *testing.T) {
	t.Parallel()
	const carts, unfinished = 40, "did not finish"
	s := protectedServer(t)
	for i := range carts {
		s.post(fmt.Sprint("cart:", i))
	}
	backup := string(s.Fetch(http.MethodGet, "/api/backup/cart:*", nil, http.StatusOK))
	testenv.Until(t, "a crash interrupts a restore", func() bool { // the restore may win the race
		s.post("cart:0")
		request := s.request()
		go request(http.MethodPut, "/api/restore?replace=true", backup)
		testenv.Until(t, "cart:0 is restored", func() bool { return request(http.MethodGet, "/objects/cart:0", "").Body == "items: 1" })
		s.Kill()
		return strings.Contains(s.start().run("station backup create --to - 2>&1 >/dev/null || true"), unfinished)
	})
	s.shipNote("afterward")
	s.lose()

	s = s.recovered("--take-over")
	s.wantNotes("afterward")
	for i := range carts {
		wantSame(t, s.get(fmt.Sprint("cart:", i)), "items: 1")
	}
	s.awaitHealth(unfinished)
	s.Fetch(http.MethodPut, "/api/restore?replace=true", strings.NewReader(backup), http.StatusOK)
	s.run("station backup create")
	s.awaitHealthy()
}

// privateParts occur only in backups that are made for "station recover".
var privateParts = []string{"internal/", "station.json"}

func latestSnapshot(t *testing.T, s3 *stationtest.S3) string {
	t.Helper()
	archive, err := resticCommand(s3, "dump", "--no-lock", "latest", "/station.tar").Output()
	must(t, err)
	return string(archive)
}

// TestSecretsStayInTheBucket checks that neither a download, a restore nor a verification reveals the private parts of a backup.
func TestSecretsStayInTheBucket(t *testing.T) {
	t.Parallel()
	s := protectedServer(t)
	token := s.createToken("developer")
	s.run("station backup create; station token revoke developer")
	private := slices.Concat(privateParts, []string{storedShopKey, "station.internal.tokens"})
	wantText(t, latestSnapshot(t, s.s3), private...)

	s.run("! station restore station.internal.tokens --backup latest --yes")
	wantNoText(t, s.run(`station backup ls -o json; station backup verify; station restore --backup latest --yes
		station backup create --to download.tar; cat download.tar data/replaced/*.tar`), append(private, "a secret with")...)
	s.wantAccess(token, http.StatusUnauthorized)
	wantSame(t, strings.Join(filesWith(t, s.dir, storedShopKey), " "), "")
}

func TestSyncIntervalOff(t *testing.T) {
	t.Parallel()
	s := emptyServer(t, startS3(t)).configure(`sync_interval = "off"`).open()
	s.note("unlogged")
	s.awaitHealthy()
	wantNoText(t, string(s.Fetch(http.MethodGet, "/api/backups/status", nil, http.StatusOK)), "continuous")
	s.Shutdown()
	wantNoText(t, inspectBucket(t, s.s3, "ls"), "station-log")
	wantNoText(t, latestSnapshot(t, s.s3), privateParts...)
	wantText(t, emptyServer(t, s.s3).failToRecover(s.s3.Destination), "station restore")
}

// TestRecoverFromOtherRestic uses a destination that is encrypted, but has no log.
func TestRecoverFromOtherRestic(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "rclone")
	folder := t.TempDir()
	must(t, os.CopyFS(folder, os.DirFS(stationtest.ResticTemplate())))
	remote := &stationtest.S3{
		Destination: "rclone:" + folder,
		Keys:        []string{"RESTIC_PASSWORD=" + stationtest.ResticPassword, "RESTIC_CACHE_DIR=" + t.TempDir(), "RCLONE_CONFIG="},
	}
	old := emptyServer(t, remote).configure().open()
	token := old.createToken("developer")
	old.note("saved")
	old.run("station backup create")
	old.note("unsaved")
	old.awaitHealthy()
	old.destroy()

	s := emptyServer(t, remote)
	wantText(t, s.mustRecover(remote.Destination), "revoked")
	s.start().wantNotes("saved")
	s.wantAccess(token, http.StatusOK)
	wantText(t, s.get("about"), shopKey)
	wantSame(t, s.read(certificateFile), "first certificate")
}

// TestRecoverFromFolder uses a destination that is not encrypted, and must therefore receive no secrets.
func TestRecoverFromFolder(t *testing.T) {
	t.Parallel()
	folder := &stationtest.S3{Destination: t.TempDir(), Keys: []string{"RESTIC_PASSWORD=" + stationtest.ResticPassword}}
	old := emptyServer(t, folder).configure().open()
	token := old.createToken("developer")
	traffic := old.startTraffic()
	saved := traffic.advance()
	old.post("timer?seconds=3")
	old.run("station backup create")
	archives := old.run("cat " + folder.Destination + "/*.tar")
	wantNoText(t, archives, "a secret with", storedShopKey, "RESTIC_PASSWORD", stationtest.ResticPassword, "site.key", token)
	old.destroy()
	traffic.stop()

	s := old.recovered("--take-over")
	traffic.audit(s, saved)
	s.awaitRing()
	wantText(t, s.run("station token ls"), "developer")
}

func TestRecoverOnBolt(t *testing.T) {
	t.Parallel()
	old := emptyServer(t, startS3(t)).configure()
	old.write("station.hcl", old.read("station.hcl")+stationtest.BoltConfig(t))
	traffic := old.open().startTraffic()
	old.run("station backup create")
	safe := old.loseDuring(traffic)

	s := old.recovered("--take-over")
	traffic.audit(s, safe)
	if s.PluginPID("storage-bolt") == 0 {
		t.Errorf("the recovered station runs the plugins %v, want storage-bolt", s.Plugins())
	}
}
