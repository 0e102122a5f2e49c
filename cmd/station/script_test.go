package main_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"mime/multipart"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/scripts"
	"github.com/dbbasic/station/sdk/testenv"
)

// scriptAwait polls until a response matches. Polling is necessary because a saved file takes a moment to go live. If negated, it polls
// until a response does not match.
func scriptAwait(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) != 3 {
		ts.Fatalf("usage: [!] await METHOD PATH PATTERN")
	}
	want, err := regexp.Compile("(?m)" + args[2])
	ts.Check(err)
	var last string
	for began := time.Now(); time.Since(began) < stationtest.Patience; testenv.Backoff(began) {
		last, err = exchange(args[0], ts.Getenv("URL")+args[1])
		ts.Check(err)
		if want.MatchString(last) != neg {
			return
		}
	}
	ts.Fatalf("%s %s: want a match for %q to be %t; last response:\n%s", args[0], args[1], args[2], !neg, last)
}

func scriptWaitFile(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || len(args) > 2 {
		ts.Fatalf("usage: waitfile FILE [PATTERN]")
	}
	pattern, err := regexp.Compile("(?m)" + strings.Join(args[1:], ""))
	ts.Check(err)
	for began := time.Now(); ; testenv.Backoff(began) {
		text, err := os.ReadFile(ts.MkAbs(args[0]))
		if err == nil && pattern.Match(text) {
			return
		}
		if time.Since(began) > stationtest.Patience {
			ts.Fatalf("%s does not match %s (%v): %s", args[0], pattern, err, text)
		}
	}
}

// exchange sends a request and returns the response's status, headers and body as one string.
func exchange(method, url string) (string, error) {
	req, err := http.NewRequest(method, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }() // read-only
	body, err := io.ReadAll(resp.Body)
	var header strings.Builder
	_ = resp.Header.Write(&header) // never fails
	return fmt.Sprintf("%d\n%s\n%s", resp.StatusCode, header.String(), body), err
}

// scriptMailServer implements the mailserver command.
func scriptMailServer(ts *testscript.TestScript, _ bool, args []string) {
	refuse, err := strconv.Atoi(cmp.Or(append(args, "0")...))
	ts.Check(err)
	s, err := stationtest.StartMailServer(ts.MkAbs("emails"), refuse)
	ts.Check(err)
	ts.Defer(func() { ts.Check(s.Close()) })
	ts.Setenv("STATION_SMTP", s.URL)
	ts.Setenv("STATION_MAIL_FROM", "Shop <shop@example.com>")
}

// slowScripts lists the long scenarios, which only TestScriptsSlow runs. Each feature also has a test that runs without a build tag.
var slowScripts = strings.Fields(`
	attach backup_copy backup_deleted backup_failures backup_modules backup_object backup_renumber backup_schedule backup_scriptless
	basics_counter basics_gallery basics_profile broken_release bundled calculator carried check deploy_guard deploy_host_withheld
	deploy_hotfixes deploy_migration deploy_owners deploy_owners_moved deploy_owners_pruned deploy_static deploy_static_pruned deploy_story
	docs embed failedjobs follow history_limits init instances_changes instances_full instances_restore
	instances_guard instances_repair instances_reuse instances_undo_migration jobs limits live loglimit logs loss loss_records loss_writes
	mail memory messages messages_pruned messages_restored modules modules_save mount_guard moved night options queries remote remote_logout
	replay_once requests restore_reverse restore_reverse_created restored rollback rollback_restored rollback_static saves stored
	stored_code swap tests tokens twins undo undo_conflicts undo_migrations upkeep user_registry versions watch
	golden_tenants instances_deletion loss_many migration_growth restore_unit tenants_names tenants_restore
	backup_latest golden_conflicts instances_undo loss_advice loss_repair migration_saved restore_accounts save_guard
	history_large instances_large_history loss_large_history
`)

func scriptFile(name string) string { return filepath.Join("testdata/script", name+".txtar") }

func scriptFiles(names []string) []string {
	var files []string
	for _, name := range names {
		files = append(files, scriptFile(name))
	}
	return files
}

// TestScripts runs each of testdata/script/*.txtar, except slowScripts, in its own folder. A PATH such as //shop.localhost/cart addresses
// the site of the object "shop". In addition to testscript's built-in commands, the scripts can use:
//
//	bundled [FOLDER...]         copy the bundled scripts, or only these folders, into scripts/
//	serve [flag...]             start a station on a free port; sets URL, and PUBLIC_URL if there is a public listener
//	halt                        interrupt the station, which must exit with 0
//	kill9 kernel|PLUGIN         kill -9
//	http METHOD PATH [-H 'Name: value']... [BODY]
//	                            send a request and print the response to stdout; unix:FILE:PATH sends the request to a socket
//	upload METHOD PATH FIELD=VALUE|FIELD=@FILE...
//	                            like http, but send a multipart form, as curl -F does
//	submit PATH FIELD=VALUE|FIELD=@FILE...
//	                            load a page and submit the form with these fields, as a browser does; see submit_test.go
//	keep NAME PATTERN           set a variable to the first group that matches in stdout
//	await METHOD PATH PATTERN   repeat a request until the response matches
//	waitfile FILE [PATTERN]     wait until the file exists and its content matches
//	exits CODE PROGRAM [arg...] run a program and check its exit code
//	terminal CODE FILE PROGRAM [arg...]
//	                            like exits, but on a terminal, with FILE as the input and the terminal's output as stdout
//	log PATTERN...              check that the station's log contains each string
//	mailserver [N]              start an SMTP server that rejects the first N emails and saves the rest in emails/
//	bolt FILE                   write a settings file that selects the plugin in sdk/examples/storage-bolt
//
// A call may take a minute. To test the time limit or the step limit, start with "env STATION_LIMITS_CALL_TIME=".
//
// The scripts also run on other storage plugins. $STORAGE is the plugin's name, and the conditions [tsv] and [postgres] test for it. The
// condition [watch] is true if a station on that storage watches its scripts folder.
func TestScripts(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/script/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts (%v)", err)
	}
	for _, name := range slowScripts {
		i := slices.Index(files, scriptFile(name))
		if i < 0 {
			t.Fatalf("slowScripts lists %q, but there is no such script", name)
		}
		files = slices.Delete(files, i, i+1)
	}
	runScripts(t, files)
}

// scriptStorage selects the storage plugin for test scripts.
type scriptStorage struct {
	name   string   // the value of $STORAGE
	config string   // if not empty, written to station.hcl in each script's folder
	env    []string // additional variables for the scripts

	conditions map[string]bool // additional conditions for the scripts

	// beforeServe may change the flags of each serve command.
	beforeServe func(ts *testscript.TestScript, args []string) []string
	// front may start a second station, which then receives the requests. first is the command of the script's own station.
	front func(ts *testscript.TestScript, first *exec.Cmd) *stationtest.Process
}

// runScripts runs test scripts on the default storage.
func runScripts(t *testing.T, files []string) { runScriptsOn(t, files, scriptStorage{name: "tsv"}) }

func runScriptsOn(t *testing.T, files []string, storage scriptStorage) {
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	testdata, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{
		Files:               files,
		RequireExplicitExec: true,
		Condition: func(name string) (bool, error) {
			if holds, ok := storage.conditions[name]; ok {
				return holds, nil
			}
			if name == "watch" {
				return storage.name != "postgres" && storage.name != "raft", nil
			}
			if name == "tsv" || name == "postgres" {
				return name == storage.name, nil
			}
			return false, fmt.Errorf("unknown condition %q", name)
		},
		Setup: func(env *testscript.Env) error {
			env.Vars = append(env.Vars, "STATION="+path, "PATH="+filepath.Dir(path)+string(os.PathListSeparator)+os.Getenv("PATH"))
			env.Setenv("TESTDATA", testdata)
			env.Setenv(stationtest.CallTimeVariable, os.Getenv(stationtest.CallTimeVariable))
			env.Setenv("STORAGE", storage.name)
			env.Vars = append(env.Vars, storage.env...)
			if storage.config != "" {
				if err := stationtest.WriteNew(filepath.Join(env.WorkDir, "station.hcl"), storage.config); err != nil {
					return err
				}
			}
			env.Values[sessionKey{}] = &session{storage: storage}
			return os.MkdirAll(filepath.Join(env.WorkDir, "scripts"), 0o755) // without this folder, a station serves the bundled scripts
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"bundled":    scriptBundled,
			"serve":      scriptServe,
			"halt":       scriptHalt,
			"kill9":      scriptKill,
			"http":       scriptHTTP,
			"keep":       scriptKeep,
			"upload":     scriptUpload,
			"submit":     scriptSubmit,
			"log":        scriptLog,
			"await":      scriptAwait,
			"waitfile":   scriptWaitFile,
			"exits":      scriptExits,
			"terminal":   scriptTerminal,
			"mailserver": scriptMailServer,
			"bolt": func(ts *testscript.TestScript, _ bool, args []string) {
				text, err := stationtest.BoltConfigText()
				ts.Check(err)
				ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(text), 0o600))
			},
		},
	})
}

type sessionKey struct{}

// session holds a test script's station process. The process is nil until the script runs serve.
type session struct {
	*stationtest.Process
	front   *stationtest.Process // see scriptStorage.front
	storage scriptStorage
}

func sessionOf(ts *testscript.TestScript) *session {
	s, ok := ts.Value(sessionKey{}).(*session)
	if !ok {
		ts.Fatalf("the script has no session")
	}
	return s
}

// scriptBundled implements the "bundled" command for test scripts. A test gets the bundled Lua scripts only if it requests them with this
// command, because loading and storing them doubles the cost of starting a station.
func scriptBundled(ts *testscript.TestScript, _ bool, folders []string) {
	if len(folders) == 0 {
		folders = []string{"."}
	}
	for _, folder := range folders {
		files, err := fs.Sub(scripts.Files, folder)
		ts.Check(err)
		ts.Check(os.CopyFS(ts.MkAbs(filepath.Join("scripts", folder)), files))
	}
}

// serveVariables are the variables that a station always takes from its test script.
var serveVariables = []string{
	"STATION_SMTP", "STATION_MAIL_FROM", "STATION_STORAGE_URL", "PGPASSWORD", stationtest.CallTimeVariable,
}

func scriptServe(ts *testscript.TestScript, neg bool, args []string) {
	if neg {
		ts.Fatalf("to check that a station fails to start, use: ! exec station serve")
	}
	s := sessionOf(ts)
	if s.Process != nil {
		ts.Fatalf("a station is already running")
	}
	if s.front != nil {
		s.front.Kill()
	}
	if s.storage.beforeServe != nil {
		args = s.storage.beforeServe(ts, args)
	}
	cmd := exec.Command(ts.Getenv("STATION"), append([]string{"serve", "--listen", "127.0.0.1:0"}, args...)...)
	cmd.Dir = ts.MkAbs(".")
	cmd.Env = slices.Concat(os.Environ(), s.storage.env, []string{"HOME=" + ts.Getenv("HOME")})
	for i, arg := range args { // pass on the variables that the script has set
		if i > 0 && (args[i-1] == "--env" || args[i-1] == "--secrets") && ts.Getenv(arg) != "" {
			cmd.Env = append(cmd.Env, arg+"="+ts.Getenv(arg))
		}
	}
	for _, name := range serveVariables {
		cmd.Env = append(cmd.Env, name+"="+ts.Getenv(name))
	}
	r, err := stationtest.Run(cmd)
	ts.Check(err)
	s.Process = r
	ts.Defer(func() {
		r.Kill()
		ts.Logf("the station's log:\n%s", r.Logs)
	})
	if s.storage.front != nil {
		s.front = s.storage.front(ts, cmd)
		r.URL, r.PublicURL = s.front.URL, s.front.PublicURL
		ts.Setenv("STATION_URL", r.URL)
	}
	ts.Setenv("URL", r.URL)
	ts.Setenv("ADDR", strings.TrimPrefix(r.URL, "http://"))
	ts.Setenv("PUBLIC_URL", r.PublicURL)
}

func scriptHalt(ts *testscript.TestScript, _ bool, _ []string) {
	s := sessionOf(ts)
	ts.Check(s.Stop())
	s.Process = nil
}

func scriptKill(ts *testscript.TestScript, _ bool, args []string) {
	s := sessionOf(ts)
	if len(args) != 1 {
		ts.Fatalf("usage: kill9 kernel|PLUGIN")
	}
	if args[0] == "kernel" {
		s.Kill()
		s.Process = nil
		return
	}
	all, err := stationtest.Children(s.Cmd.Process.Pid)
	ts.Check(err)
	pid, ok := stationtest.Plugins(all)[args[0]]
	if !ok {
		ts.Fatalf("plugin %q is not running; running plugins: %v", args[0], slices.Sorted(maps.Keys(stationtest.Plugins(all))))
	}
	ts.Check(syscall.Kill(pid, syscall.SIGKILL))
	for began := time.Now(); !stationtest.Exited(pid); testenv.Backoff(began) {
		if time.Since(began) > stationtest.Patience {
			ts.Fatalf("process %d is still running", pid)
		}
	}
}

func scriptHTTP(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) < 2 {
		ts.Fatalf("usage: http METHOD PATH [-H 'Name: value']... [BODY]")
	}
	method, path, rest := args[0], args[1], args[2:]
	header, host := http.Header{}, ""
	for len(rest) > 1 && rest[0] == "-H" {
		name, value, _ := strings.Cut(rest[1], ": ")
		header.Add(name, value)
		if name == "Host" {
			host = value
		}
		rest = rest[2:]
	}
	body := strings.Join(rest, " ")
	client, url := stationtest.LoopbackClient(), address(ts, path)
	if target, isSocket := strings.CutPrefix(path, "unix:"); isSocket {
		socket, socketPath, _ := strings.Cut(target, ":")
		client, url = socketClient(ts, socket), "http://localhost"+socketPath
	}
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	ts.Check(err)
	req.Header, req.Host = header, host
	if body != "" && header.Get("Content-Type") == "" {
		header.Set("Content-Type", "application/json")
	}
	show(ts, client, req)
}

// socketClient returns a client that sends all requests to a Unix socket.
func socketClient(ts *testscript.TestScript, socket string) *http.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", ts.MkAbs(socket))
	}
	return &http.Client{Timeout: stationtest.Patience, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
}

func scriptKeep(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: keep NAME PATTERN")
	}
	pattern, err := regexp.Compile(args[1])
	ts.Check(err)
	found := pattern.FindStringSubmatch(ts.ReadFile("stdout"))
	if len(found) < 2 {
		ts.Fatalf("stdout does not match %s, or the pattern has no group", pattern)
	}
	ts.Setenv(args[0], found[1])
}

// scriptUpload sends a multipart form.
func scriptUpload(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) < 3 {
		ts.Fatalf("usage: upload METHOD PATH FIELD=VALUE|FIELD=@FILE...")
	}
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	for _, arg := range args[2:] {
		field, value, _ := strings.Cut(arg, "=")
		file, isFile := strings.CutPrefix(value, "@")
		if !isFile {
			ts.Check(form.WriteField(field, value))
			continue
		}
		part, err := form.CreateFormFile(field, file)
		ts.Check(err)
		_, err = io.WriteString(part, ts.ReadFile(file))
		ts.Check(err)
	}
	ts.Check(form.Close())
	req, err := http.NewRequest(args[0], address(ts, args[1]), &body)
	ts.Check(err)
	req.Header.Set("Content-Type", form.FormDataContentType())
	send(ts, req)
}

// address returns the URL of a path on the session's station.
func address(ts *testscript.TestScript, path string) string {
	base := ts.Getenv("URL")
	site, isSite := strings.CutPrefix(path, "//")
	if !isSite {
		return base + path
	}
	host, rest, _ := strings.Cut(site, "/")
	return "http://" + host + base[strings.LastIndexByte(base, ':'):] + "/" + rest
}

// send sends a request and prints the response.
func send(ts *testscript.TestScript, req *http.Request) { show(ts, stationtest.LoopbackClient(), req) }

func show(ts *testscript.TestScript, c *http.Client, req *http.Request) {
	resp, err := c.Do(req)
	ts.Check(err)
	defer func() { _ = resp.Body.Close() }() // read-only
	fmt.Fprintln(ts.Stdout(), resp.StatusCode)
	for _, name := range slices.Sorted(maps.Keys(resp.Header)) {
		fmt.Fprintf(ts.Stdout(), "%s: %s\n", name, strings.Join(resp.Header[name], ", "))
	}
	fmt.Fprintln(ts.Stdout())
	_, err = io.Copy(ts.Stdout(), resp.Body)
	ts.Check(err)
}

// scriptExits is like exec, but checks for a specific exit code.
func scriptExits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE PROGRAM [arg...]")
	}
	code := 0
	exit := (*exec.ExitError)(nil)
	if err := ts.Exec(args[1], args[2:]...); errors.As(err, &exit) {
		code = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if strconv.Itoa(code) != args[0] {
		ts.Fatalf("%s exited with %d, want %s", args[1], code, args[0])
	}
}

// scriptTerminal replaces testscript's ttyin, which loses unread output by closing the terminal as soon as the
// program exits.
func scriptTerminal(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 3 {
		ts.Fatalf("usage: terminal CODE FILE PROGRAM [arg...]")
	}
	self, err := os.Executable()
	ts.Check(err)
	scriptExits(ts, neg, slices.Concat(args[:1], []string{self, "on-a-terminal"}, args[1:]))
}

// runOnTerminal runs a program on a new terminal, with a file as its input. It copies the terminal's output to stdout
// and exits with the program's exit code.
func runOnTerminal() error {
	typed, err := os.ReadFile(os.Args[2])
	if err != nil {
		return err
	}
	cmd := exec.Command(os.Args[3], os.Args[4:]...)
	terminal, err := pty.Start(cmd)
	if err != nil {
		return err
	}
	if _, err := terminal.Write(append(typed, 4)); err != nil { // Ctrl-D ends the line or the input
		return err
	}
	// Linux returns EIO once the other side of the terminal is closed.
	if _, err := io.Copy(os.Stdout, terminal); err != nil && !errors.Is(err, syscall.EIO) {
		return err
	}
	err = cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(exit.ExitCode())
	}
	return err
}

// scriptLog searches the station's log for strings. It polls, because a line may be logged after the response is sent.
func scriptLog(ts *testscript.TestScript, neg bool, args []string) {
	s := sessionOf(ts)
	for _, want := range args {
		found := func() bool { return strings.Contains(s.Logs.String(), want) }
		if neg {
			if found() {
				ts.Fatalf("the station's log unexpectedly contains %q", want)
			}
			continue
		}
		for began := time.Now(); !found(); testenv.Backoff(began) {
			if time.Since(began) > stationtest.Patience {
				ts.Fatalf("the station's log does not contain %q", want)
			}
		}
	}
}
