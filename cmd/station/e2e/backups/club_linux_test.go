//go:build slow || soak

// This test runs only on Linux, where SSL_CERT_FILE makes the commands trust the test's certificate.

package backups_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"image/jpeg"
	"io"
	"mime/quotedprintable"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const (
	clubRecipe = "docs/recipes/club"
	clubSite   = "https://club.example.com"
)

// TestClub runs the club recipe through its whole life cycle on a server, using the commands on the recipe's page.
func TestClub(t *testing.T) {
	members := testenv.Size(60, 30_000)
	c := &club{t: t, project: t.TempDir(), backups: t.TempDir(), home: t.TempDir()}
	c.startServer()
	c.writeProject()

	t.Log("CI deploys the first version, which has no last names")
	c.release(`object.migrations = { "add_last_names" }`, "", "member.last_name = last_name(row.name)", "", `"last_name"`, `"name"`)
	link := c.documented(c.developer, "station run club PUT email=tess@example.org --remote")
	tess := c.choosePassword(strings.TrimSpace(link))

	t.Log("the treasurer imports the members, and one of them uploads a photo")
	var list strings.Builder
	list.WriteString("name,email,fee\n")
	for i := range members {
		fmt.Fprintf(&list, "Ada Müller-%d,member%[1]d@example.org,24.50\n", i)
	}
	c.upload(tess, "/import", "file", list.String())
	c.awaitCount(members, "member:")
	c.send("", "POST /login/forgotten", "name=member0@example.org", http.StatusOK)
	ada := c.choosePassword(regexp.MustCompile(clubSite + `\S+`).FindString(c.awaitEmail(1)))
	c.upload(ada, "/profile", "photo", stationtest.GrayPNG(1000, 500))
	c.send(ada, "POST /invoices", "", http.StatusForbidden)

	t.Log("the second version migrates the members")
	c.awaitCount(0, "member:", "--search", "Müller", "--within", "last_name")
	c.release()
	c.awaitCount(members, "member:", "--search", "Müller", "--within", "last_name")

	t.Log("the third version overwrites the names while a member saves a city, and is undone")
	c.release("member.name = row.name", "member.name = row.email")
	c.upload(tess, "/import", "file", list.String())
	c.send(ada, "POST /profile", "city=Bonn", http.StatusSeeOther)
	c.awaitCount(members, "member:", "--search", "example.org", "--within", "name")
	c.documented(c.developer, "station rollback", "--yes")
	c.documented(c.developer, "station undo club --version 3 --prefix member: --field name --remote", "--yes")
	c.awaitCount(members, "member:", "--search", "Müller", "--within", "name")
	c.awaitCount(1, "member:", "--where", "city = Bonn")

	t.Log("the server is lost while the invoices wait for the mail server")
	must(t, c.mail.Close())
	c.send(tess, "POST /invoices", "", http.StatusSeeOther)
	c.awaitCount(members, "invoice:")
	c.operator("backup", "create")
	before := c.contents()
	c.server.Kill()
	must(t, os.RemoveAll(c.server.Cmd.Dir))

	t.Log("a new server is restored from the backup")
	c.startServer()
	c.documented(c.operator, "sudo station restore --backup latest")
	if after := c.contents(); after != before {
		t.Errorf("after the recovery:\n%.3000s\nbefore:\n%.3000s", after, before)
	}
	postponed := c.postponedEmails()
	c.documented(c.operator, "sudo station jobs resume --all")
	for _, name := range postponed {
		c.operator("jobs", "run", "club", name)
	}
	recipients := map[string]bool{}
	for i := range members {
		envelope, _, _ := strings.Cut(c.awaitEmail(i+1), "\n")
		recipients[envelope] = true
	}
	if len(recipients) != members {
		t.Errorf("%d members received an invoice, want %d", len(recipients), members)
	}
	c.checkMemberPage(ada)
	c.send("", "POST /login", "name=tess@example.org&password="+memberPassword, http.StatusSeeOther)
	if out := c.release("Dear", "Hello"); !strings.Contains(out, "Deployment 5 is live") {
		t.Errorf("the deployment after the recovery printed:\n%s", out)
	}
	c.server.Shutdown()
}

// club is a test fixture: the club recipe's project and the server that it is deployed to.
type club struct {
	t       *testing.T
	project string
	backups string // survives the server
	home    string // the developer's home folder
	script  string // club.lua, adapted to the server

	server  *stationtest.HTTPSStation
	mail    *stationtest.MailServer
	ciToken string
}

// startServer starts an empty station and a mail server, creates the tokens, and logs the developer in.
func (c *club) startServer() {
	t, dir := c.t, c.t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "scripts"), 0o700))
	mail, err := stationtest.StartMailServer(t.TempDir(), 0)
	must(t, err)
	t.Cleanup(func() { _ = mail.Close() }) // the test may have closed it
	c.mail = mail
	settings := fmt.Sprintf(`
domain          = "127.0.0.1"
smtp            = %q
mail_from       = "club@example.com"
emails_per_hour = 40000
backup {
  to       = %q
  min_free = "1MiB"
}
`, mail.URL, c.backups)
	c.server = stationtest.LaunchHTTPS(t, dir, settings, "127.0.0.1", "club.example.com")
	c.ciToken = strings.TrimSpace(c.documented(c.operator, "sudo station token create ci --can deploy --expires 90d"))

	must(t, os.RemoveAll(filepath.Join(c.project, ".station-remote"))) // each server has another port
	login := c.command(c.project, "login", "https://"+c.server.Addr)
	login.Env = append(login.Env, "HOME="+c.home)
	login.Stdin = strings.NewReader(c.operator("token", "create", "ann", "--can", "deploy"))
	c.output(login)
}

// writeProject copies the recipe into the project and removes the pause between batches of invoices.
func (c *club) writeProject() {
	scripts := filepath.Join(c.project, "scripts")
	c.developer("init", "--recipe", "club")
	script, err := os.ReadFile(filepath.Join(scripts, "club.lua"))
	must(c.t, err)
	c.script = c.edit(string(script), "http://club.localhost:8001", clubSite, "= 50, 60", "= 50, 0") + `object.host = "club.example.com"`
}

// edit applies replacements to script. The pairs alternate between old and new strings, and only the first match of each is replaced.
func (c *club) edit(script string, pairs ...string) string {
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(script, pair[0]) {
			c.t.Fatalf("the recipe no longer contains %q", pair[0])
		}
		script = strings.Replace(script, pair[0], pair[1], 1)
	}
	return script
}

// release applies the edits to the script, tests and deploys it as CI would, and returns the deployment's output.
func (c *club) release(edits ...string) string {
	must(c.t, os.WriteFile(filepath.Join(c.project, "scripts", "club.lua"), []byte(c.edit(c.script, edits...)), 0o600))
	c.documented(c.ci, "station test", "--timeout", "5m")
	return c.documented(c.ci, "station deploy --yes --prune")
}

// command returns a station command that inherits no environment variables, but is configured to trust the server's certificate.
func (c *club) command(dir string, args ...string) *exec.Cmd {
	station, err := stationtest.Binary()
	must(c.t, err)
	cmd := exec.CommandContext(c.t.Context(), station, args...)
	cmd.Dir = dir
	cmd.Env = []string{"SSL_CERT_FILE=" + filepath.Join(c.server.Cmd.Dir, "cert.pem")}
	return cmd
}

func (c *club) output(cmd *exec.Cmd) string {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("station %s: %v\n%s%s", strings.Join(cmd.Args[1:], " "), err, out, &stderr)
	}
	return string(out)
}

// operator runs a command on the server.
func (c *club) operator(args ...string) string {
	return c.output(c.command(c.server.Cmd.Dir, args...))
}

// developer runs a command in the project, using the token stored by "station login".
func (c *club) developer(args ...string) string {
	cmd := c.command(c.project, args...)
	cmd.Env = append(cmd.Env, "HOME="+c.home)
	return c.output(cmd)
}

// ci runs a command in the project, with the variables of the GitHub Actions workflow.
func (c *club) ci(args ...string) string {
	cmd := c.command(c.project, args...)
	cmd.Env = append(cmd.Env, "STATION_URL=https://"+c.server.Addr, "STATION_TOKEN="+c.ciToken)
	return c.output(cmd)
}

// documented checks that a command line appears on the recipe's page, and then runs that command with flags appended.
func (c *club) documented(run func(...string) string, line string, flags ...string) string {
	if !strings.Contains(stationtest.Pages(c.t, clubRecipe)[0].Markdown, "\n"+line+"\n") {
		c.t.Fatalf("the recipe's page does not contain the command %q", line)
	}
	_, args, _ := strings.Cut(line, "station ")
	return run(append(strings.Fields(args), flags...)...)
}

// contents returns the data that must survive the loss of the server.
func (c *club) contents() string {
	return c.operator("history", "club", "member:member0@example.org") + c.operator("versions", "club") +
		c.operator("files", "ls", "club") + c.operator("state", "ls", "club", "-o", "tsv")
}

// awaitCount waits until "station state count" prints the given number.
func (c *club) awaitCount(want int, query ...string) {
	testenv.Until(c.t, fmt.Sprintf("%d rows match %q", want, query), func() bool {
		words := strings.Fields(c.operator(append([]string{"state", "count", "club"}, query...)...))
		return words[len(words)-1] == fmt.Sprint(want)
	})
}

// postponedEmails returns the names of the emails that were being sent during the backup. Each is due only when that
// attempt would have timed out, which takes longer than a test waits.
func (c *club) postponedEmails() (names []string) {
	var list struct {
		Jobs []struct {
			Name   string
			Action string
			Due    time.Time
		}
	}
	must(c.t, json.Unmarshal([]byte(c.operator("jobs", "ls", "club", "-o", "json")), &list))
	for _, job := range list.Jobs {
		if strings.HasPrefix(job.Action, "mail to ") && time.Until(job.Due) > time.Minute {
			names = append(names, job.Name)
		}
	}
	c.t.Logf("%d emails were being sent during the backup", len(names))
	return names
}

// awaitEmail returns the nth email that the current mail server receives, with its body decoded.
func (c *club) awaitEmail(n int) string {
	var email []byte
	testenv.Until(c.t, fmt.Sprintf("email %d arrives", n), func() bool {
		var err error
		email, err = os.ReadFile(filepath.Join(c.mail.Folder, fmt.Sprintf("%d.eml", n)))
		return err == nil
	})
	header, encoded, _ := strings.Cut(string(email), "\r\n\r\n")
	body, err := io.ReadAll(quotedprintable.NewReader(strings.NewReader(encoded)))
	must(c.t, err)
	return header + "\r\n\r\n" + string(body)
}

// send sends a visitor's request, such as "POST /profile", and checks the status. The headers are alternating names and values.
func (c *club) send(cookie, line, body string, want int, headers ...string) stationtest.Response {
	c.t.Helper()
	header := map[string]string{"Cookie": cookie}
	for pair := range slices.Chunk(headers, 2) {
		header[pair[0]] = pair[1]
	}
	method, path, _ := strings.Cut(line, " ")
	r := stationtest.Send(c.t, c.server.Client, method, clubSite+path, body, header)
	if r.Status != want {
		c.t.Fatalf("%s: got %s, want %d", line, r, want)
	}
	return r
}

func (c *club) upload(cookie, path, field, content string) {
	c.t.Helper()
	contentType, body := stationtest.FormWithFile(field, "upload", content)
	c.send(cookie, "POST "+path, body, http.StatusSeeOther, "Content-Type", contentType)
}

const memberPassword = "tea-at-five"

// choosePassword follows a password link and returns the login cookie.
func (c *club) choosePassword(link string) string {
	r := c.send("", "POST "+strings.TrimPrefix(link, clubSite), "password="+memberPassword, http.StatusSeeOther)
	cookie, _, _ := strings.Cut(r.Header.Get("Set-Cookie"), ";")
	return cookie
}

// checkMemberPage checks that the first member can see their invoice and thumbnail, and that a change appears in the live list.
func (c *club) checkMemberPage(cookie string) {
	t := c.t
	page := c.send(cookie, "GET /", "", http.StatusOK).Body
	thumbnail := regexp.MustCompile(`<img src="(.+?)"`).FindStringSubmatch(page)
	if thumbnail == nil || !strings.Contains(page, "€24.50") {
		t.Fatalf("the page lacks the thumbnail or the invoice:\n%s", page)
	}
	size, err := jpeg.DecodeConfig(strings.NewReader(c.send(cookie, "GET "+thumbnail[1], "", http.StatusOK).Body))
	if err != nil || size.Width != 96 {
		t.Errorf("got a thumbnail with the width %d (%v), want 96", size.Width, err)
	}

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, clubSite+"/events", nil)
	must(t, err)
	request.Header.Set("Cookie", cookie)
	stream, err := c.server.Client.Do(request)
	must(t, err)
	defer stream.Body.Close() //nolint:errcheck // read-only
	c.send(cookie, "POST /profile", "city=Ulm", http.StatusSeeOther)
	lines := bufio.NewScanner(stream.Body)
	for received := ""; !strings.Contains(received, "\n\ndata:"); received += lines.Text() + "\n" { // only a change has no event name
		if !lines.Scan() {
			t.Fatalf("the stream (%s) ended after %q: %v", stream.Status, received, lines.Err())
		}
	}
}
