package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/dbbasic/station/framework/internal/child"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
)

// resticPrefixes are the prefixes of the environment variables that configure restic and its backends.
var resticPrefixes = []string{"RESTIC_", "AWS_", "B2_", "AZURE_", "GOOGLE_", "OS_", "ST_", "RCLONE_"}

// systemVariables lists the other variables that restic inherits. The rest are withheld because they might hold secrets.
var systemVariables = []string{
	"HOME", "PATH", "TMPDIR", "TZ", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "SSH_AUTH_SOCK", "SSL_CERT_DIR", "SSL_CERT_FILE",
	"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy",
}

// secretName matches the names of variables that hold passwords or keys.
var secretName = regexp.MustCompile(`PASS|SECRET|KEY|TOKEN|SAS`)

// IsCredential reports whether an environment variable holds a password or key that the station passes to restic.
func IsCredential(name string) bool { return ConfiguresRestic(name) && secretName.MatchString(name) }

// ConfiguresRestic reports whether an environment variable is one of restic or its backends.
func ConfiguresRestic(name string) bool {
	return slices.ContainsFunc(resticPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// stopTime is how long an interrupted restic process has to remove its lock before the process is killed.
const stopTime = 5 * time.Second

// process is one run of restic.
type process struct {
	*exec.Cmd
	stderr  errorLog
	secrets []string
	cause   func() error // returns why the process was interrupted, or nil
	cancel  context.CancelCauseFunc
}

// command returns a restic process that is terminated when ctx is done or the station is killed. The caller must start the process.
func (r *restic) command(ctx context.Context, args ...string) *process {
	ctx, cancel := context.WithCancelCause(ctx)
	p := &process{
		Cmd:     exec.CommandContext(ctx, "restic", append(args, "--quiet")...),
		stderr:  errorLog{giveUp: cancel},
		secrets: passwordsIn(r.repository),
		cause:   func() error { return context.Cause(ctx) },
		cancel:  cancel,
	}
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if slices.Contains(systemVariables, name) || ConfiguresRestic(name) && !strings.HasPrefix(name, "RESTIC_REPOSITORY") {
			p.Env = append(p.Env, variable)
		}
		if IsCredential(name) && value != "" {
			p.secrets = append(p.secrets, value)
		}
	}
	p.Env = append(p.Env, "RESTIC_REPOSITORY="+r.repository) // not an argument, because other users can see arguments
	p.Stderr = &p.stderr
	p.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // without a terminal, neither restic nor ssh can prompt
	child.EndWithParent(p.SysProcAttr)
	p.Cancel = func() error { return p.Process.Signal(os.Interrupt) }
	p.WaitDelay = stopTime
	return p
}

func (p *process) run() error {
	if err := p.start(); err != nil {
		return err
	}
	return p.wait(nil)
}

func (p *process) start() error {
	var err error
	switch {
	case errors.Is(p.Err, exec.ErrNotFound):
		err = errors.New("restic is not installed or is not on the station's PATH. Install restic 0.14 or later")
	case os.Getenv("RESTIC_PASSWORD")+os.Getenv("RESTIC_PASSWORD_FILE")+os.Getenv("RESTIC_PASSWORD_COMMAND") == "":
		err = errors.New("the repository's password is missing. Set the RESTIC_PASSWORD environment variable, and start again")
	default:
		err = p.Start()
	}
	if err != nil {
		p.cancel(err)
	}
	return err
}

// wait waits for restic to exit. inputErr is the error, if any, from writing restic's input. Secrets are removed from the returned error.
func (p *process) wait(inputErr error) error {
	defer p.cancel(nil)
	err := p.Wait()
	cause := p.cause()
	if inputErr != nil && !errors.Is(inputErr, syscall.EPIPE) { // a broken pipe means that restic has failed first
		return inputErr
	}
	if err == nil {
		return inputErr
	}
	problem := fmt.Sprintf("failed (%v)", err)
	if cause != nil && !errors.Is(cause, syscall.EPIPE) {
		problem = fmt.Sprintf("was stopped (%v)", cause)
	}
	return p.failure(problem)
}

// failure returns an error that describes a problem and quotes restic's error output.
func (p *process) failure(problem string) error {
	if output := p.stderr.summary(p.secrets); output != "" {
		problem += ": " + output
	}
	if strings.Contains(string(p.stderr.text), "already locked") {
		problem += `. If that process has ended, run "restic unlock --remove-all", or wait 30 minutes`
	} else if p.stderr.impatient && p.cause() != nil { // after retries, or at the time limit
		problem += ". Check that the destination is reachable, and try again"
	}
	return errs.New(errs.Unavailable, CodeFailed, "restic %s %s", p.Args[1], problem)
}

// noConfig matches the messages that backends print when a repository's config file or bucket does not exist. restic 0.14 has no exit code
// for this condition, and later versions treat a missing bucket as a temporary error.
var noConfig = regexp.MustCompile(`(?i)(unable to open config file|Stat\(<config/>\)).*` +
	`((specified (key|bucket|blob|container)|file|<config/>) does not exist|(object|bucket) doesn't exist|no such file or directory)`)

// foundNoRepository reports whether restic failed because the repository does not exist, as opposed to being unreachable.
func (p *process) foundNoRepository() bool {
	const exitNoRepository = 10
	return p.ProcessState.ExitCode() == exitNoRepository || noConfig.Match(p.stderr.text)
}

// errorLog collects the start of restic's error output.
type errorLog struct {
	text []byte

	// If impatient is set, the log calls giveUp after restic has reported a few retries. Left alone, restic retries a failed request for 15
	// minutes, even if the bucket rejected the access key.
	impatient bool
	giveUp    context.CancelCauseFunc
}

const (
	maxRetries = 3
	maxLog     = 64 << 10
	maxSummary = 500
)

func (l *errorLog) Write(p []byte) (int, error) {
	if len(l.text) < maxLog {
		l.text = append(l.text, p...)
	}
	if l.impatient && len(retrying.FindAll(l.text, maxRetries)) == maxRetries {
		l.giveUp(errors.New("the repository keeps returning errors"))
	}
	return len(p), nil
}

var retrying = regexp.MustCompile(`, retrying after \S+`)

// summary joins the distinct messages in the log into one line, with the given secrets removed.
func (l *errorLog) summary(secrets []string) string {
	text := string(l.text)
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // one secret may contain another
	for _, secret := range secrets {
		text = strings.ReplaceAll(text, secret, hidden)
	}
	var lines []string
	for line := range strings.Lines(retrying.ReplaceAllString(text, "")) {
		if _, message, ok := strings.Cut(line, `"message":"`); ok { // newer versions write JSON
			line, _, _ = strings.Cut(strings.TrimSuffix(strings.TrimSpace(message), `"}`), `\n`)
		}
		line = strings.TrimSpace(line)
		interrupted := strings.Contains(line, "received, cleaning up") || strings.Contains(line, "context canceled")
		if line != "" && !interrupted && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return textutil.Clip(strings.Join(lines, " "), maxSummary)
}
