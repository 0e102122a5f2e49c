package stationtest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// The credentials of every S3 fixture.
const (
	ResticPassword = "correct-horse-battery"
	S3AccessKey    = "stationkey"
	S3SecretKey    = "secret-key-of-the-bucket"
)

// useSeaweedFS is read before Main clears the STATION_ variables.
var useSeaweedFS = os.Getenv("STATION_TEST_S3") == "seaweedfs"

// ResticTemplate returns a folder with an empty restic repository, to be copied. Its key file has the scrypt parameters N=128, r=1 and
// p=1. With a key file from "restic init", every restic command would spend half a second of CPU time on the password.
func ResticTemplate() string {
	return filepath.Join(Root, "cmd/station/e2e/stationtest/testdata/restic")
}

// S3Options configures StartS3.
type S3Options struct {
	TLS        bool   // serves HTTPS with a certificate that only RESTIC_CACERT makes trusted
	NoBucket   bool   // leaves it to the station to run "restic init"
	Repository string // a folder to copy into the bucket instead of ResticTemplate
}

// S3 is a real S3 server behind a proxy that records requests and injects faults. The server is "rclone serve s3", or SeaweedFS if
// STATION_TEST_S3 is "seaweedfs".
type S3 struct {
	Destination string   // the restic repository
	Keys        []string // the variables that restic and "station recover" need
	Env         []string // Keys, and the variable that makes a station back up to Destination

	proxy   *httptest.Server
	backend http.Handler
	writing sync.RWMutex // makes writes atomic, as they are in S3 but not in rclone

	mu       sync.Mutex
	faults   S3Faults
	changed  chan struct{} // closed when faults is replaced
	requests []S3Request
}

// S3Request describes a request to the bucket.
type S3Request struct {
	Method string // the HTTP method, or "LIST"
	Key    string // relative to the repository
	Size   int    // of the request body, in bytes
}

// S3Match selects requests. A nil S3Match selects none.
type S3Match func(S3Request) bool

func (m S3Match) selects(r S3Request) bool { return m != nil && m(r) }

// AllRequests selects every request.
func AllRequests(S3Request) bool { return true }

// LogUploads selects the uploads of log pieces.
func LogUploads(r S3Request) bool {
	return r.Method == http.MethodPut && strings.HasPrefix(r.Key, "station-log/")
}

// PackUploads selects the uploads of restic's packs, without which no backup can finish.
func PackUploads(r S3Request) bool {
	return r.Method == http.MethodPut && strings.HasPrefix(r.Key, "data/")
}

// ForKey selects the requests for one key.
func ForKey(key string) S3Match { return func(r S3Request) bool { return r.Key == key } }

// S3Faults describes how a bucket misbehaves. The zero value is a working bucket.
type S3Faults struct {
	Latency     time.Duration // delays every request
	Down        S3Match       // responds with 503, which clients retry
	Refuse      S3Match       // responds with 403
	Hang        S3Match       // holds the request until Inject lifts the fault
	Drop        S3Match       // never responds, so the client needs a deadline
	Unconfirmed S3Match       // executes the request, and closes the connection without a response
	Flip        S3Match       // changes one bit of a download
	Hide        string        // a key that is neither listed nor found
}

// StartS3 runs an S3 server until the test ends. By default, the bucket holds a copy of ResticTemplate.
func StartS3(t *testing.T, options S3Options) *S3 {
	t.Helper()
	testenv.Program(t, "restic")
	backend := &url.URL{Scheme: "http", Host: startS3Server(t)}
	if !options.NoBucket {
		repository := cmp.Or(options.Repository, ResticTemplate())
		cmd := exec.Command(testenv.Program(t, "rclone"), "copy", repository, ":s3:bucket/repository", "--config", "",
			"--transfers=1", "--s3-provider=Other", "--s3-endpoint", backend.String(),
			"--s3-access-key-id", S3AccessKey, "--s3-secret-access-key", S3SecretKey)
		cmd.Env = []string{} // without the developer's AWS_ variables
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("creating the repository: %v\n%s", err, out)
		}
	}
	s := &S3{backend: httputil.NewSingleHostReverseProxy(backend), changed: make(chan struct{})}
	s.proxy = httptest.NewUnstartedServer(http.HandlerFunc(s.serve))
	s.proxy.Config.BaseContext = func(net.Listener) context.Context { return t.Context() } // ends the requests that hang
	s.proxy.Config.ErrorLog = log.New(io.Discard, "", 0)                                   // killed clients abort their handshakes
	s.Keys = []string{
		"RESTIC_PASSWORD=" + ResticPassword,
		"RESTIC_CACHE_DIR=" + t.TempDir(),
		"AWS_ACCESS_KEY_ID=" + S3AccessKey,
		"AWS_SECRET_ACCESS_KEY=" + S3SecretKey,
	}
	if options.TLS {
		s.proxy.StartTLS()
		file := filepath.Join(t.TempDir(), "ca.pem")
		certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.proxy.Certificate().Raw})
		if err := WriteNew(file, string(certificate)); err != nil {
			t.Fatal(err)
		}
		s.Keys = slices.Clip(append(s.Keys, "RESTIC_CACERT="+file))
	} else {
		s.proxy.Start()
	}
	t.Cleanup(s.Close)
	s.Destination = "s3:" + s.proxy.URL + "/bucket/repository"
	s.Env = slices.Clip(append(s.Keys, "STATION_BACKUP_TO="+s.Destination))
	return s
}

// startS3Server starts a server without buckets and returns its address.
func startS3Server(t *testing.T) string {
	address := FreeAddress(t)
	if useSeaweedFS {
		RunProxy(t, seaweedCommand(t, address))
	} else {
		RunProxy(t, exec.Command(testenv.Program(t, "rclone"), "serve", "s3", t.TempDir(), "--addr", address,
			"--auth-key", S3AccessKey+","+S3SecretKey, "--config", "", "--cache-dir", t.TempDir()))
	}
	testenv.Until(t, "the S3 server responds", func() bool { return Get(t.Context(), OneShotClient(), "http://"+address).Status != 0 })
	return address
}

func seaweedCommand(t *testing.T, address string) *exec.Cmd {
	port := func(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }
	cmd := exec.Command(testenv.Program(t, "weed"), "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-master.peers=none",
		"-master.volumeSizeLimitMB=256", "-volume.max=32", "-filer.localSocket=filer.sock",
		"-s3", "-s3.port="+port(address), "-s3.port.iceberg=0", "-s3.localSocket=s3.sock")
	const ports = "master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc"
	for name := range strings.FieldsSeq(ports) {
		cmd.Args = append(cmd.Args, "-"+name, port(FreeAddress(t)))
	}
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID="+S3AccessKey, "AWS_SECRET_ACCESS_KEY="+S3SecretKey)
	return cmd
}

// Close makes the server refuse connections.
func (s *S3) Close() { s.proxy.Close() }

// Inject replaces the current faults.
func (s *S3) Inject(faults S3Faults) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.changed)
	s.faults, s.changed = faults, make(chan struct{})
}

// Heal removes all faults.
func (s *S3) Heal() { s.Inject(S3Faults{}) }

// Requests returns the selected requests since the last call to ResetRequests, in order of arrival. It includes requests that met a fault.
func (s *S3) Requests(match S3Match) []S3Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.requests), func(r S3Request) bool { return !match(r) })
}

// Uploaded returns the total size of the request bodies since the last call to ResetRequests, in bytes.
func (s *S3) Uploaded() (size int) {
	for _, r := range s.Requests(AllRequests) {
		size += r.Size
	}
	return size
}

// ResetRequests forgets the recorded requests.
func (s *S3) ResetRequests() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = nil
}

func (s *S3) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	request := S3Request{Method: r.Method, Key: strings.TrimPrefix(r.URL.Path, "/bucket/repository/"), Size: len(body)}
	if r.URL.Query().Has("prefix") {
		request.Method = "LIST"
	}
	s.mu.Lock()
	s.requests = append(s.requests, request)
	s.mu.Unlock()

	faults := s.hold(r.Context(), request)
	time.Sleep(faults.Latency)
	switch {
	case faults.Down.selects(request):
		http.Error(w, "<Error><Code>ServiceUnavailable</Code></Error>", http.StatusServiceUnavailable)
	case faults.Refuse.selects(request):
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	case faults.Hide != "" && faults.Hide == request.Key:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	default:
		faults.respond(w, request, s.forward(r))
	}
}

// hold blocks while a request must hang, and returns the faults that apply afterward. It aborts the handler if the client disconnects.
func (s *S3) hold(ctx context.Context, request S3Request) S3Faults {
	for {
		s.mu.Lock()
		faults, changed := s.faults, s.changed
		s.mu.Unlock()
		if faults.Drop.selects(request) {
			changed = nil
		} else if !faults.Hang.selects(request) {
			return faults
		}
		select {
		case <-changed:
		case <-ctx.Done():
			panic(http.ErrAbortHandler)
		}
	}
}

// forward executes a request completely, even if the client is killed.
func (s *S3) forward(r *http.Request) *httptest.ResponseRecorder {
	var lock sync.Locker = &s.writing
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		lock = s.writing.RLocker()
	}
	lock.Lock()
	defer lock.Unlock()
	response := httptest.NewRecorder()
	s.backend.ServeHTTP(response, r.WithContext(context.WithoutCancel(r.Context())))
	return response
}

var listEntry = regexp.MustCompile(`(?s)<Contents>.*?</Contents>`)

// respond passes the server's response to the client.
func (f *S3Faults) respond(w http.ResponseWriter, request S3Request, response *httptest.ResponseRecorder) {
	body := response.Body.Bytes()
	maps.Copy(w.Header(), response.Header())
	switch {
	case f.Unconfirmed.selects(request):
		panic(http.ErrAbortHandler)
	case request.Method == http.MethodGet && f.Flip.selects(request) && len(body) > 0:
		body[len(body)/2] ^= 1
	case request.Method == "LIST" && f.Hide != "":
		w.Header().Del("Content-Length")
		body = listEntry.ReplaceAllFunc(body, func(entry []byte) []byte {
			if strings.Contains(strings.ReplaceAll(string(entry), "%2F", "/"), f.Hide+"</Key>") {
				return nil
			}
			return entry
		})
	}
	w.WriteHeader(response.Code)
	_, _ = w.Write(body) // the client may have been killed
}

// AwaitProtected waits until every change that the station has acknowledged can be recovered from its bucket. Writes must have stopped.
func (s *Station) AwaitProtected() {
	s.T.Helper()
	testenv.Eventually(s.T, "the bucket has every change", func() error {
		var status map[string]any
		s.GetJSON("/api/backups/status", &status)
		continuous, _ := status["continuous"].(map[string]any)
		if continuous["protected"] != true || continuous["lag_seconds"] != 0.0 {
			return fmt.Errorf("the backup status is %v", status)
		}
		return nil
	})
}

// RecoverCommand returns a command that runs "station recover" in dir with the bucket's keys and, like a new server, an empty restic cache.
// The caller passes the destination, if any.
func (s *S3) RecoverCommand(t *testing.T, dir string, args ...string) *exec.Cmd {
	t.Helper()
	return s.recoverCommand(t.Context(), t, dir, args)
}

func (s *S3) recoverCommand(ctx context.Context, t *testing.T, dir string, args []string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(ctx, program(t), append([]string{"recover"}, args...)...)
	cmd.Dir = dir
	cmd.Env = slices.Concat(os.Environ(), s.Keys, []string{"RESTIC_CACHE_DIR=" + t.TempDir()})
	return cmd
}

// Recover runs "station recover DESTINATION" with the given flags in a new folder, and returns the folder and the command's output.
func (s *S3) Recover(t *testing.T, flags ...string) (dir, output string) {
	t.Helper()
	dir = t.TempDir()
	out, err := s.RecoverCommand(t, dir, append([]string{s.Destination}, flags...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("station recover %v: %v\n%s", flags, err, out)
	}
	return dir, string(out)
}

// ServeRecoveredCommand returns a command that serves dir on a free port, with the variables in dir's station.env if that file exists.
func ServeRecoveredCommand(t *testing.T, dir string, flags ...string) *exec.Cmd {
	t.Helper()
	const script = `set -ae; [ ! -e station.env ] || . ./station.env; exec "$0" serve --listen 127.0.0.1:0 "$@"`
	cmd := exec.Command("sh", append([]string{"-c", script, program(t)}, flags...)...)
	cmd.Dir = dir
	return cmd
}
