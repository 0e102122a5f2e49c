//go:build external || soak

package backups_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const shopKey = `a secret with 'quotes', "spaces", $HOME, \ and zzzzzzzzzzzzzz`

// storedShopKey is the end of shopKey in base64, as station.json holds it. A repeated letter encodes the same at any offset.
const storedShopKey = "enp6enp6enp6enp6"

// project holds the scripts that the tests of continuous backups deploy.
var project = map[string]string{
	"account": accountScript,
	"notes": `function POST(r) state.set("note:" .. r.key, true) end
function GET() return table.concat(state.keys("note:"), " ") .. " " end`,
	"album": `function PUT() files.put("count.txt", tostring(state.incr("count"))) end
function POST(_, call) state.set("blob", call.body) end
function GET() return files.get("count.txt") == tostring(state.get("count")) and "matches" or "differs" end`,
	"cart": `object.instances = { max = 1000 }
function POST() state.incr("items") end
function GET() return "items: " .. state.get("items", 0) end`,
	"timer": `function POST(r) schedule.after(tonumber(r.seconds), "ring") end
function ring() state.incr("rang") end
function GET() return "rang: " .. state.get("rang", 0) end`,
	"about":       `function GET() return "release " .. require("release").n .. ", " .. env.get("SHOP_KEY", "no secret") end`,
	"lib/release": "return { n = 1 }",
}

// server stands for a machine: a folder, its environment, and the station that was last started there.
type server struct {
	*stationtest.Station
	t   *testing.T
	s3  *stationtest.S3
	dir string
	env []string
}

func emptyServer(t *testing.T, s3 *stationtest.S3) *server {
	return &server{t: t, s3: s3, dir: t.TempDir()}
}

// configure writes the project, and a station.hcl that backs up to s.s3, with additional lines in the backup block.
func (s *server) configure(backup ...string) *server {
	s.env = slices.Concat(s.s3.Keys, []string{"SHOP_KEY=" + shopKey})
	s.write("station.hcl", fmt.Sprintf(`project = "shop"
watch   = false
domain  = "station.test"
env     = ["SHOP_KEY"]
backup {
  to = %q
  %s
}
`, s.s3.Destination, strings.Join(backup, "\n")))
	for name, source := range project {
		s.write("scripts/"+name+".lua", source)
	}
	s.write(certificateFile, "first certificate")
	return s
}

const certificateFile = "data/transports/http/site.key"

// protectedServer returns a running station that has the project, and a backup in a new bucket.
func protectedServer(t *testing.T, backup ...string) *server {
	t.Helper()
	s := emptyServer(t, startS3(t)).configure(backup...).open()
	s.AwaitProtected()
	return s
}

// open starts the station, and waits for its first backup.
func (s *server) open() *server {
	s.t.Helper()
	s.start()
	awaitIdle(s.t, s.Station, "verified_at")
	return s
}

func (s *server) start(flags ...string) *server {
	s.t.Helper()
	cmd := stationtest.ServeRecoveredCommand(s.t, s.dir, flags...)
	cmd.Env = append(os.Environ(), s.env...)
	s.Station = stationtest.Launch(s.t, cmd)
	return s
}

// crash kills the station and its plugins.
func (s *server) crash() {
	s.t.Helper()
	plugins := s.Plugins()
	s.Kill()
	for name, pid := range plugins {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
		testenv.Until(s.t, name+" has exited", func() bool { return stationtest.Exited(pid) })
	}
}

// lose waits until the bucket has every change, and then destroys the server.
func (s *server) lose() {
	s.t.Helper()
	s.AwaitProtected()
	s.destroy()
}

func (s *server) destroy() {
	s.t.Helper()
	s.crash()
	must(s.t, os.RemoveAll(s.dir))
}

// clone copies the server's disk. The station must be frozen or stopped.
func (s *server) clone() *server {
	s.t.Helper()
	c := emptyServer(s.t, s.s3)
	c.env = slices.Clone(s.env)
	s.run("cp -a . " + c.dir)
	return c
}

// tryRecover runs "station recover" in the server's folder.
func (s *server) tryRecover(args ...string) (output string, err error) {
	out, err := s.s3.RecoverCommand(s.t, s.dir, args...).CombinedOutput()
	return string(out), err
}

// mustRecover checks that "station recover" succeeds, and returns its output.
func (s *server) mustRecover(args ...string) string {
	s.t.Helper()
	out, err := s.tryRecover(args...)
	if err != nil {
		s.t.Fatalf("station recover %v: %v\n%s", args, err, out)
	}
	return out
}

// failToRecover checks that "station recover" fails, and returns its output.
func (s *server) failToRecover(args ...string) string {
	s.t.Helper()
	out, err := s.tryRecover(args...)
	if err == nil {
		s.t.Fatalf("station recover %v succeeded:\n%s", args, out)
	}
	return out
}

// recovered recovers the server's backups on a new server, and starts the station there.
func (s *server) recovered(flags ...string) *server {
	s.t.Helper()
	dir, _ := s.s3.Recover(s.t, flags...)
	return (&server{t: s.t, s3: s.s3, dir: dir}).start()
}

// wantRecoverable checks which notes a rehearsal finds.
func (s *server) wantRecoverable(notes string, flags ...string) {
	s.t.Helper()
	rehearsal := s.recovered(flags...)
	rehearsal.wantNotes(notes)
	rehearsal.destroy()
}

// wantNoStart checks that a station refuses to start in the server's folder because a recovery is unfinished.
func (s *server) wantNoStart() {
	s.t.Helper()
	p, err := stationtest.Run(stationtest.ServeRecoveredCommand(s.t, s.dir))
	if err == nil {
		p.Kill()
		s.t.Fatal("a station started in a half-recovered folder")
	}
	wantText(s.t, err.Error(), "station recover")
}

func (s *server) run(commands string) string {
	s.t.Helper()
	return site{s.Station, s.dir}.run(commands)
}

func (s *server) write(name, content string) {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	must(s.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(s.t, os.WriteFile(path, []byte(content), 0o600))
}

func (s *server) read(name string) string {
	s.t.Helper()
	content, err := os.ReadFile(filepath.Join(s.dir, name))
	must(s.t, err)
	return string(content)
}

func (s *server) get(object string) string {
	s.t.Helper()
	return string(s.Fetch(http.MethodGet, "/objects/"+object, nil, http.StatusOK))
}

func (s *server) post(object string) {
	s.t.Helper()
	s.Fetch(http.MethodPost, "/objects/"+object, nil, http.StatusNoContent)
}

func (s *server) note(word string) {
	s.t.Helper()
	s.post("notes?key=" + word)
}

// shipNote writes a note, waits until the bucket has it, and returns the key of its piece.
func (s *server) shipNote(word string) (piece string) {
	s.t.Helper()
	s.AwaitProtected()
	before := len(s.s3.Requests(stationtest.LogUploads))
	s.note(word)
	s.AwaitProtected()
	return s.s3.Requests(stationtest.LogUploads)[before].Key
}

// wantNotes checks that the notes are exactly the given words, in any order.
func (s *server) wantNotes(words string) {
	s.t.Helper()
	got := strings.Fields(strings.ReplaceAll(s.get("notes"), "note:", ""))
	if want := slices.Sorted(strings.FieldsSeq(words)); !slices.Equal(got, want) {
		s.t.Fatalf("the notes are %q, want %q", got, want)
	}
}

// noise returns incompressible bytes that depend only on the name.
func noise(name string, size int) []byte {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(name))).Read(content) // never fails
	return content
}

const albumFiles = "/api/objects/album/files/"

func (s *server) upload(name string, size int) {
	s.t.Helper()
	s.Fetch(http.MethodPut, albumFiles+name, bytes.NewReader(noise(name, size)), http.StatusCreated)
}

func (s *server) wantUpload(name string, size int) {
	s.t.Helper()
	if !bytes.Equal(s.Fetch(http.MethodGet, albumFiles+name, nil, http.StatusOK), noise(name, size)) {
		s.t.Errorf("the file %s has changed", name)
	}
}

func (s *server) health() string {
	s.t.Helper()
	return string(s.Fetch(http.MethodGet, "/health/summary", nil, http.StatusOK))
}

func (s *server) awaitHealth(text string) {
	s.t.Helper()
	testenv.Eventually(s.t, "health reports "+text, func() error {
		if health := s.health(); !strings.Contains(health, text) {
			return errors.New(health)
		}
		return nil
	})
}

var dataProblem = regexp.MustCompile(`"kind":"(backup|backup_lag|loss|restore)","state":"(warning|critical)"|rehearsal`)

// awaitHealthy ignores the problems that an overloaded machine can cause.
func (s *server) awaitHealthy() {
	s.t.Helper()
	testenv.Eventually(s.t, "health reports no problem with the data", func() error {
		if health := s.health(); dataProblem.MatchString(health) {
			return errors.New(health)
		}
		return nil
	})
}

func (s *server) awaitRing() {
	s.t.Helper()
	testenv.Until(s.t, "the timer's job has run", func() bool { return s.get("timer") != "rang: 0" })
	wantSame(s.t, s.get("timer"), "rang: 1")
}

// awaitRequests waits until the bucket has received n of the selected requests since its last reset.
func awaitRequests(t *testing.T, s3 *stationtest.S3, match stationtest.S3Match, n int) {
	t.Helper()
	testenv.Until(t, "the bucket receives a request", func() bool { return len(s3.Requests(match)) >= n })
}

func isWrite(r stationtest.S3Request) bool {
	return r.Method == http.MethodPut || r.Method == http.MethodPost || r.Method == http.MethodDelete
}

// inspectBucket runs an rclone command on the repository, and returns its output.
func inspectBucket(t *testing.T, s3 *stationtest.S3, args ...string) string {
	t.Helper()
	u, err := url.Parse(strings.TrimPrefix(s3.Destination, "s3:"))
	must(t, err)
	cmd := exec.Command("rclone", append(args, ":s3:"+u.Path, "--config=", "--no-check-certificate", "--s3-provider=Other", "--s3-env-auth",
		"--s3-endpoint="+u.Scheme+"://"+u.Host)...)
	cmd.Env, cmd.Stderr = s3.Keys, t.Output()
	out, err := cmd.Output()
	must(t, err)
	return string(out)
}

func resticCommand(s3 *stationtest.S3, args ...string) *exec.Cmd {
	cmd := exec.Command("restic", append(args, "--no-cache", "--repo", s3.Destination)...)
	cmd.Env = append(os.Environ(), s3.Keys...)
	return cmd
}

// now returns the time as an argument for --at.
func now() string { return time.Now().UTC().Format(time.RFC3339Nano) }

// timeAfter returns the time that follows a phrase in a command's output.
func timeAfter(t *testing.T, output, phrase string) string {
	t.Helper()
	found := regexp.MustCompile(phrase + ` (\S+Z)`).FindStringSubmatch(output)
	if found == nil {
		t.Fatalf("no time follows %q in:\n%s", phrase, output)
	}
	return found[1]
}

func wantSame(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%q is missing from %.2000q", part, got)
		}
	}
}

func wantNoText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if i := strings.Index(got, part); i >= 0 {
			t.Errorf("%q must not occur in %.600q", part, got[max(0, i-300):])
		}
	}
}

// request returns a function for sending requests that may fail.
func (s *server) request() func(method, path, body string) stationtest.Result {
	address, c := s.URL, &stationtest.Cluster{Client: stationtest.NewClient(s.t)}
	return func(method, path, body string) stationtest.Result {
		r, err := http.NewRequest(method, address+path, strings.NewReader(body))
		if err != nil {
			return stationtest.Result{Body: err.Error()}
		}
		return c.Send(r)
	}
}

// traffic makes transfers by message, uploads files, rewrites a file together with a key, and deletes and recreates instances.
type traffic struct {
	t       *testing.T
	bank    *stationtest.Bank
	uploads sync.Map // the names of the acknowledged files
	stop    func()
}

const trafficFileSize = 20_000

func (s *server) startTraffic() *traffic {
	request, pace := s.request(), time.Tick(100*time.Millisecond)
	tr := &traffic{t: s.t, bank: &stationtest.Bank{Request: func(method, path, body string) stationtest.Result {
		<-pace // leaves CPU time for the other tests
		return request(method, path, body)
	}}}
	for i := range 20 {
		tr.bank.Accounts = append(tr.bank.Accounts, fmt.Sprint("account:a", i))
	}
	s.Fetch(http.MethodPut, "/objects/album", nil, http.StatusNoContent)
	stopTransfers := tr.bank.Transfer(s.t, testenv.Rand(s.t), tr.bank.Accounts)
	ctx, cancel := context.WithCancel(s.t.Context())
	var client sync.WaitGroup
	client.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			name := fmt.Sprint("photo", i%500)
			if request(http.MethodPut, albumFiles+name, string(noise(name, trafficFileSize))).Status == http.StatusCreated {
				tr.uploads.Store(name, true)
			}
			request(http.MethodPut, "/objects/album", "")
			request(http.MethodPost, fmt.Sprint("/objects/cart:c", i%5), "")
			request(http.MethodDelete, fmt.Sprint("/api/objects/cart:c", i%3), "")
			time.Sleep(100 * time.Millisecond)
		}
	})
	tr.stop = func() {
		cancel()
		client.Wait()
		stopTransfers()
	}
	s.t.Cleanup(tr.stop)
	return tr
}

// acknowledged holds writes that had succeeded at a given time.
type acknowledged struct {
	time      time.Time
	transfers int
	uploads   []string
}

// advance waits for more writes, and returns all that have succeeded.
func (tr *traffic) advance() acknowledged {
	tr.t.Helper()
	tr.bank.AwaitTransfers(tr.t, 30)
	a := acknowledged{transfers: int(tr.bank.Acknowledged.Load())}
	for name := range tr.uploads.Range {
		a.uploads = append(a.uploads, name.(string))
	}
	a.time = time.Now()
	return a
}

// loseDuring destroys the server in the middle of the traffic, and returns the writes that its status has reported as safe.
func (s *server) loseDuring(tr *traffic) acknowledged {
	s.t.Helper()
	safe := tr.advance()
	testenv.Until(s.t, "the bucket has the earlier writes", func() bool {
		var status struct {
			Continuous struct {
				Protected bool
				Lag       float64 `json:"lag_seconds"`
			}
		}
		age := time.Since(safe.time) - time.Millisecond // the lag may be rounded
		s.GetJSON("/api/backups/status", &status)
		return status.Continuous.Protected && status.Continuous.Lag < age.Seconds()
	})
	s.destroy()
	tr.stop()
	return safe
}

// audit checks that a recovered station is consistent across its objects, and has at least the given writes.
func (tr *traffic) audit(s *server, want acknowledged) {
	tr.t.Helper()
	bank := &stationtest.Bank{Accounts: tr.bank.Accounts, Request: s.request()}
	if got := bank.Audit(tr.t).Sent; got < want.transfers {
		tr.t.Errorf("%d transfers were recovered, want at least %d", got, want.transfers)
	}
	for _, name := range want.uploads {
		s.wantUpload(name, trafficFileSize)
	}
	wantSame(tr.t, s.get("album"), "matches")
}
