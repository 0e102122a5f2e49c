//go:build slow || soak

package httpapi_test

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// The results of an attempt to get a session. Most are the session's role.
const (
	asAdmin    = "admin"
	asMember   = "member"
	asOwner    = "owner"    // of another account
	asNewcomer = "newcomer" // in a new account with the same name
	afterCode  = "a code, then admin"
	noSession  = "no session"
)

// accountChanges lists what can happen to an admin's account.
var accountChanges = [5]struct {
	name  string
	apply func(*testAccount)
}{
	{"control", func(*testAccount) {}},
	{"second factor", func(a *testAccount) { a.factor = a.home.enroll() }},
	{"removed", func(a *testAccount) { a.manage("remove", "") }},
	{"demoted", func(a *testAccount) { a.manage("role", asMember) }},
	{"reset", func(a *testAccount) { a.manage("reset", "") }},
}

// loginWay is a way to get a session.
type loginWay struct {
	name          string
	want          [5]string                  // for each of accountChanges
	prepare       func(*testAccount)         // optional; runs before the backup and the change
	refresh       func(*testAccount)         // optional; runs just before the attempt
	try           func(*testAccount) *device // returns the device that may now have a session
	needsPassword bool                       // other accounts have none, which saves a slow hash
	endsAtRestore bool
}

var (
	wantForSession = [5]string{asAdmin, noSession, noSession, asMember, noSession}
	wantForLogin   = [5]string{asAdmin, afterCode, noSession, asMember, noSession}
	wantForSignUp  = [5]string{asNewcomer, noSession, noSession, noSession, noSession} // the control account's name is released first
)

var loginWays = []loginWay{{
	name: "old cookie", want: wantForSession,
	prepare: func(a *testAccount) { a.away.post("/enter", "name", a.name) },
	try:     func(a *testAccount) *device { return a.away },
}, {
	name: "token", want: wantForSession,
	prepare: func(a *testAccount) { a.away.bearer = a.away.post("/issue", "name", a.name).last.Body },
	try:     func(a *testAccount) *device { return a.away },
}, {
	name: "API key", want: [5]string{asAdmin, asAdmin, noSession, asMember, noSession}, // a program cannot enter a code
	prepare: func(a *testAccount) { a.away.bearer = a.home.createKey() },
	try:     func(a *testAccount) *device { return a.away },
}, {
	name: "form on a new browser", want: wantForLogin, needsPassword: true,
	try: (*testAccount).useForm,
}, {
	name: "form on a browser known before the change", want: wantForLogin, needsPassword: true,
	prepare: func(a *testAccount) {
		a.away.post("/enter", "name", a.name, "password", memberPassword).post("/logout")
	},
	try: (*testAccount).useForm,
}, {
	name: "form on a browser known since the change", want: wantForLogin, needsPassword: true,
	refresh: func(a *testAccount) {
		if a.useForm().needsCode() {
			a.away.post("/login/code", "otp", a.factor.recovery[0]).want(http.StatusSeeOther)
		}
		a.away.post("/logout")
	},
	try: (*testAccount).useForm,
}, {
	name: "login.check", want: wantForLogin, needsPassword: true,
	try: func(a *testAccount) *device { return a.away.check(a.name, "") },
}, {
	name: "password link", want: wantForLogin,
	prepare: (*testAccount).createLink,
	try:     (*testAccount).useLink,
}, {
	name: "emailed link", want: wantForLogin,
	prepare: func(a *testAccount) { a.requestEmail("/login/forgotten") },
	try:     (*testAccount).useLink,
}, {
	name: "password change", want: wantForLogin, needsPassword: true,
	try: func(a *testAccount) *device {
		return a.home.post("/login/password", "current_password", memberPassword, "new_password", "another horse")
	},
}, {
	name: "provider", want: wantForLogin,
	prepare: func(a *testAccount) { a.home.viaGitHub("POST", a.identity).want(http.StatusSeeOther) },
	try:     func(a *testAccount) *device { return a.away.viaGitHub("GET", a.identity) },
}, {
	name: "link and provider", want: wantForLogin,
	prepare: (*testAccount).createLink,
	try:     (*testAccount).useLinkAtProvider,
}, {
	name: "connecting a provider", want: wantForLogin,
	try: func(a *testAccount) *device { return a.home.viaGitHub("POST", a.identity) },
}, {
	name: "provider sign-up", want: wantForSignUp,
	try: func(a *testAccount) *device { return a.away.viaGitHub("GET", a.identity) },
}, {
	name: "pending sign-up", want: wantForSignUp, endsAtRestore: true,
	prepare: func(a *testAccount) { a.requestEmail("/signup") },
	try:     (*testAccount).useLink,
}, {
	name: "login.add", want: wantForSignUp,
	try: func(a *testAccount) *device { return a.signUp("/add", "password", memberPassword) },
}, {
	name: "login.import", want: wantForSignUp,
	try: func(a *testAccount) *device {
		hash, err := bcrypt.GenerateFromPassword([]byte(memberPassword), bcrypt.MinCost)
		if err != nil {
			a.away.t.Fatal(err)
		}
		return a.signUp("/import", "hash", string(hash))
	},
}, {
	name: "Add button", want: wantForSignUp,
	try: func(a *testAccount) *device {
		a.link = linkPath.FindString(a.manager.post("/login/accounts", "action", "add", "name", a.name, "role", asNewcomer).last.Body)
		if a.link == "" {
			a.manager.want(http.StatusUnprocessableEntity)
			return a.away
		}
		return a.useLink()
	},
}, {
	name: "pending login", want: wantForSession, needsPassword: true, endsAtRestore: true,
	prepare: func(a *testAccount) {
		a.factor = a.home.enroll() // so the change "second factor" replaces it
		a.useForm().wantUser("")
	},
	try: func(a *testAccount) *device { return a.away.post("/login/code", "otp", a.factor.recovery[0]) },
}, {
	name: "link that the admin created", want: [5]string{asOwner, asOwner, noSession, noSession, noSession},
	prepare: (*testAccount).createLinkForOwner,
	try:     (*testAccount).useLink,
}, {
	name: "link that the admin created, and provider", want: [5]string{asOwner, asOwner, noSession, noSession, noSession},
	prepare: (*testAccount).createLinkForOwner,
	try:     (*testAccount).useLinkAtProvider,
}}

// TestLoginWays tries every way to get a session after every change to an account, and again after the operator has taken the site back
// to a time before the change. Each combination has its own account, so no attempt uses up another's credentials.
func TestLoginWays(t *testing.T) {
	t.Parallel()
	for _, repair := range []struct{ name, command, note string }{
		{"live", "true", "after"},
		{"undo", "station undo club --yes --to $moment", "before"},
		{"restore", "station restore --yes --from backup.tar", "before"},
		{restoreAcrossRename, "station rename club:ada club:ida --yes && station restore --yes --from backup.tar", "before"},
	} {
		t.Run(repair.name, func(t *testing.T) {
			t.Parallel()
			work := t.TempDir()
			mail, err := stationtest.StartMailServer(work, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer mail.Close() //nolint:errcheck // the test is over
			s, site := launchForRepair(t, repair.name, "STATION_SMTP="+mail.URL, "STATION_MAIL_FROM=club@example.com")
			manager := newDevice(t, site).post("/add", "name", "manager", "role", "admin").post("/enter", "name", "manager")
			manager.post("/note", "text", "before")
			accounts := prepareAccounts(manager, mail.Folder)

			stationtest.Shell(t, work, s.URL, "station backup create --to backup.tar")
			moment := time.Now().UTC().Format(time.RFC3339Nano)
			for _, a := range accounts {
				accountChanges[a.change].apply(a)
			}
			manager.post("/note", "text", "after")
			stationtest.Shell(t, work, s.URL, "moment="+moment+"; "+repair.command)
			if note := manager.post("/note", "text", "").last.Body; note != repair.note {
				t.Fatalf("the site's own data is %q, want %q", note, repair.note)
			}

			for _, a := range accounts {
				want := a.way.want[a.change]
				if a.way.endsAtRestore && strings.HasPrefix(repair.name, "restore") {
					want = noSession
				}
				if want == asNewcomer {
					a.manage("remove", "")
					a.manage("release", "")
				}
				if got := a.attempt(); got != want {
					t.Errorf("%s, %s: got %q, want %q", a.way.name, accountChanges[a.change].name, got, want)
				}
			}
			s.Shutdown()
		})
	}
}

// testAccount is the account for one way and one change.
type testAccount struct {
	way      loginWay
	change   int // an index of accountChanges
	name     string
	target   string  // the account that the attempt is aimed at
	identity string  // at fakeGitHub, with the account's name as its verified address
	home     *device // is logged in from the start, and turns on the second factor
	away     *device
	manager  *device // another admin
	inbox    string  // the mail server's folder
	link     string
	factor   secondFactor
}

func prepareAccounts(manager *device, inbox string) (accounts []*testAccount) {
	for _, way := range loginWays {
		for change := range accountChanges {
			name := fmt.Sprintf("user%d@example.com", len(accounts))
			a := &testAccount{
				way: way, change: change, name: name, target: name, identity: fmt.Sprint(len(accounts), ":", name), inbox: inbox,
				home: newDevice(manager.t, manager.site), away: newDevice(manager.t, manager.site), manager: manager,
			}
			fields := []string{"name", name, "role", asAdmin}
			if way.needsPassword {
				fields = append(fields, "password", memberPassword)
			}
			a.home.post("/add", fields...).post("/enter", fields...).wantUser(name + " admin")
			if way.prepare != nil {
				way.prepare(a)
			}
			accounts = append(accounts, a)
		}
	}
	return accounts
}

// attempt tries to get a session, enters the code if the site asks for it, and returns the result.
func (a *testAccount) attempt() string {
	if a.way.refresh != nil {
		a.way.refresh(a)
	}
	record, cookie := a.manager.record(a.target), a.home.cookies["login"]
	d := a.way.try(a)
	needsCode, isAPI := d.needsCode(), d.last.Body == "code_required"
	newRole := func() string {
		if d.cookies["login"] == cookie {
			return ""
		}
		return strings.TrimPrefix(d.user(), a.target+" ")
	}
	switch role := newRole(); {
	case role != "":
		return role
	case a.manager.record(a.target) != record:
		return "a changed account without a session"
	case needsCode:
		d.post("/login/code", "otp", a.factor.code(d.t, 1))
	case isAPI:
		d.check(a.name, a.factor.code(d.t, 1))
	default:
		return noSession
	}
	if !strings.Contains(a.manager.record(a.target), a.factor.seed) {
		return "a login that turned the factor off"
	}
	return "a code, then " + newRole()
}

func (d *device) needsCode() bool { return d.last.Header.Get("Location") == "/login/code" }

// manage presses a button on the accounts page, and returns the page.
func (a *testAccount) manage(action, role string) string {
	return a.manager.post("/login/accounts", "action", action, "name", a.name, "role", role, "search", a.name).want(http.StatusOK).last.Body
}

// signUp acts like a sign-up form, which logs the user in if the account was added.
func (a *testAccount) signUp(path, field, value string) *device {
	if a.away.post(path, "name", a.name, "role", asNewcomer, field, value).last.Status != http.StatusOK {
		return a.away
	}
	return a.away.post("/enter", "name", a.name)
}

var linkPath = regexp.MustCompile(`/login/[\w%.@-]+\.com/[\w-]+`)

func (a *testAccount) createLink() {
	a.link = a.manager.post("/link", "name", a.name).find(linkPath.String())
}

func (a *testAccount) createLinkForOwner() {
	a.target = strings.Replace(a.name, "@", "-owner.", 1) // no address, so no email
	a.manager.post("/add", "name", a.target, "role", asOwner)
	a.link = a.home.post("/login/accounts", "action", "link", "name", a.target).find(linkPath.String())
}

// requestEmail posts the account's name to a path, and waits for the link. Each account gets only one such email.
func (a *testAccount) requestEmail(path string) {
	a.away.post(path, "name", a.name).want(http.StatusOK)
	testenv.Eventually(a.away.t, "the link arrives", func() error {
		for number := 1; ; number++ {
			email, err := os.ReadFile(filepath.Join(a.inbox, fmt.Sprint(number, ".eml")))
			if err != nil {
				return err
			}
			a.link = linkPath.FindString(strings.ReplaceAll(string(email), "=\r\n", ""))
			if strings.Contains(a.link, "/"+url.QueryEscape(a.name)+"/") {
				return nil
			}
		}
	})
}

func (a *testAccount) useForm() *device { return a.away.logIn(a.name, memberPassword) }
func (a *testAccount) useLink() *device { return a.away.post(a.link, "password", "another horse") }

func (a *testAccount) useLinkAtProvider() *device {
	return a.away.viaGitHub("POST", a.identity, "name", a.target, "token", filepath.Base(a.link))
}
