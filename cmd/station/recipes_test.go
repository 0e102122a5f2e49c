package main_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// webhookSecrets are those that the senders themselves use in their documents, by the
// variables of the scripts in RECIPES.md.
var webhookSecrets = map[string]string{
	"DISCORD_PUBLIC_KEY": hex.EncodeToString(discordKey.Public().(ed25519.PublicKey)),

	"TWILIO_TOKEN":   "12345",
	"GITHUB_SECRET":  "It's a Secret to Everybody",
	"SLACK_SECRET":   "8f742231b10e8888abcd99yyyzzz85a5",
	"WEBHOOK_SECRET": "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
	"WAREHOUSE_KEY":  "any",
}

// discordKey is any: Discord shows public keys only.
var discordKey = ed25519.NewKeyFromSeed([]byte("32 bytes that are no real secret"))

func setSecrets(t *testing.T) {
	t.Helper()
	for name, secret := range webhookSecrets {
		t.Setenv(name, secret)
	}
}

// TestRecipes calls the objects of RECIPES.md as visitors do. TestDocs runs the page's
// commands, and TestRecipesInBrowser opens its pages.
func TestRecipes(t *testing.T) {
	mails := setMailServer(t)
	s := launchRecipes(t)
	t.Run("own tests", func(t *testing.T) { checkOwnTests(t, s) })
	t.Run("private parts", func(t *testing.T) { checkPrivateParts(t, s) })
	t.Run("links", func(t *testing.T) { checkLinks(t, s) })
	t.Run("webhooks", func(t *testing.T) { checkWebhooks(t, s) })
	t.Run("album", func(t *testing.T) { checkAlbum(t, s) })
	t.Run("members", func(t *testing.T) { checkMembers(t, s) })
	t.Run("booking", func(t *testing.T) { checkBooking(t, s) })
	t.Run("inventory", func(t *testing.T) { checkInventory(t, s) })
	t.Run("mails", func(t *testing.T) { checkMails(t, s, mails) })
	t.Run("orders", func(t *testing.T) { checkOrders(t, s) })
	t.Run("news", func(t *testing.T) { checkNews(t, s) })
	t.Run("health", func(t *testing.T) { checkHealth(t, s) })
	s.end()
}

// launchRecipes runs a station with the scripts of RECIPES.md, which visitors reach as
// DEPLOY.md says, but on a free port.
func launchRecipes(t *testing.T) *station {
	t.Helper()
	work, scripts := workFolder(t)
	settings := strings.Replace(deployBlock(t, "hcl", "0.0.0.0:8080"), "0.0.0.0:8080", "127.0.0.1:0", 1)
	for _, b := range blocks(t, "RECIPES.md") {
		writeBlock(t, scripts, b)
		if b.language == "hcl" {
			settings = b.text + settings
		}
	}
	if err := writeNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	setSecrets(t)
	t.Setenv("STATION_OUTGOING", "127.0.0.0/8") // where the servers of the tests are
	return launchIn(t, work)
}

// siteOf gives the address of an object's website, for visitors or for the operator as an address of the station is. Go
// finds it with newClient.
func siteOf(object, address string) string {
	return strings.Replace(address, "127.0.0.1", object+".localhost", 1)
}

// checkOwnTests runs those that the scripts have.
func checkOwnTests(t *testing.T, s *station) {
	for _, b := range blocks(t, "RECIPES.md") {
		if name := scriptName.FindStringSubmatch(b.text); name != nil && strings.Contains(b.text, "function test_") {
			if r := ask(t, newClient(), "GET", s.url+"/objects/"+name[1]+"?test=true", "", nil); r.status != http.StatusOK || !strings.Contains(r.body, `"failed":0`) {
				t.Errorf("the tests of %s: %s", name[1], r)
			}
		}
	}
}

// checkPrivateParts asks as a visitor for what the operator alone may see and do.
func checkPrivateParts(t *testing.T, s *station) {
	for _, part := range []struct{ object, method, path string }{
		{"go", "GET", "/"}, {"go", "POST", "/"},
		{"contact", "GET", "/messages"}, {"contact", "POST", "/messages"},
		{"github", "GET", "/"}, {"feedback", "GET", "/"}, {"orders", "GET", "/"},
		{"monitor", "GET", "/"}, {"monitor", "POST", "/"}, {"news", "POST", "/"},
		{"queue", "POST", "/"}, {"album", "POST", "/"},
	} {
		r := ask(t, newClient(), part.method, siteOf(part.object, s.door)+part.path, "", nil)
		if r.status != http.StatusNotFound && r.status != http.StatusMethodNotAllowed {
			t.Errorf("a visitor's %s %s of %s gives %s", part.method, part.path, part.object, r)
		}
	}
}

func checkLinks(t *testing.T, s *station) {
	c, own, visitors := newClient(), siteOf("go", s.url), siteOf("go", s.door)
	const link = "code=docs&url=https%3A%2F%2Fexample.com%2Fa%3Fb%3Dc"
	if r := ask(t, c, "POST", own, link, nil); r.status != http.StatusSeeOther {
		t.Fatalf("the operator cannot add a link: %s", r)
	}
	for _, wrong := range []string{link, "code=x&url=javascript:alert(1)", "code=a/b&url=https://example.com"} {
		if r := ask(t, c, "POST", own, wrong, nil); r.status != http.StatusUnprocessableEntity || !strings.Contains(r.body, `role="alert"`) {
			t.Errorf("the link %s is taken: %s", wrong, r)
		}
	}
	for _, method := range []string{"GET", "HEAD"} {
		r := ask(t, c, method, visitors+"/docs", "", nil)
		if at := r.header.Get("Location"); r.status != http.StatusFound || at != "https://example.com/a?b=c" {
			t.Errorf("%s of the link gives %s and leads to %q", method, r, at)
		}
	}
	for _, none := range []string{"", "other", "docs/", strings.Repeat("x", 600), "%00", "%2F", "%FF"} {
		if r := ask(t, c, "GET", visitors+"/"+none, "", nil); r.status != http.StatusNotFound {
			t.Errorf("the link %.10q gives %s", none, r)
		}
	}
}

// checkAlbum uploads photos as phones do, which call them all the same, alone and several at once.
func checkAlbum(t *testing.T, s *station) {
	var want []string
	for i, names := range [][]string{{"image.jpg"}, {"image.jpg"}, {"写真.jpg"}, {"日記.jpg"}, {"image.jpg", "image.jpg"}, {strings.Repeat("x", 500) + ".jpg"}} {
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		for j, name := range names {
			picture := fmt.Sprintf("picture %d.%d", i, j)
			want = append(want, picture)
			part, err := form.CreateFormFile("pictures", name)
			if err == nil {
				_, err = io.WriteString(part, picture)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := form.Close(); err != nil {
			t.Fatal(err)
		}
		if status, answer := deliver(t, siteOf("album", s.url), form.FormDataContentType(), body.String(), nil); status != http.StatusOK { // behind the redirect
			t.Errorf("the upload of %.20q got %d %s", names, status, answer)
		}
	}
	var got []string
	c, site := newClient(), siteOf("album", s.door)
	page := ask(t, c, "GET", site, "", nil)
	for _, m := range regexp.MustCompile(`<img src="([^"]*)"`).FindAllStringSubmatch(page.body, -1) {
		got = append(got, ask(t, c, "GET", site+m[1], "", nil).body)
	}
	if slices.Reverse(got); !slices.Equal(got, want) { // the newest is the first
		t.Errorf("the album shows %q, want %q", got, want)
	}
}

// checkMembers has a stranger try passwords until he has to wait. That keeps out nobody else.
func checkMembers(t *testing.T, s *station) {
	home := addMember(t, newClient(), s, "members", "ada")
	script, err := os.ReadFile(filepath.Join(s.cmd.Dir, "scripts", "members.lua"))
	if err != nil {
		t.Fatal(err)
	}
	source, err := json.Marshal(map[string]string{"code": string(script) + "\nobject.host = '" + exampleHost("members") + "'\n"})
	if err != nil {
		t.Fatal(err)
	}
	s.exchange(http.MethodPut, "/objects/members?source=true", bytes.NewReader(source), http.StatusOK)
	site := exampleSite("members", s.door)
	tries := 1
	for ; logIn(t, site, "ada", "wrong", "2001:db8:0:1::1", "").status == http.StatusUnauthorized; tries++ {
		if tries > 20 { // while which a new quarter of an hour may begin
			t.Fatal("one address may try passwords without end")
		}
	}
	for _, try := range []struct {
		from, cookie string
		status       int
	}{
		{"2001:db8:0:2::2", "", http.StatusTooManyRequests}, // the same client has this address
		{"2001:db8:0:2::2", home, http.StatusSeeOther},
		{"2001:db8:1::1", "", http.StatusSeeOther},
		{"10.0.0.1", "", http.StatusSeeOther},
	} {
		if status := logIn(t, site, "ada", "correct horse", try.from, try.cookie).status; status != try.status {
			t.Errorf("after %d wrong passwords, the right one from %s with the cookie %q gets %d, want %d", tries, try.from, try.cookie, status, try.status)
		}
	}
}

// checkWebhooks sends what GitHub, Slack, Discord, Twilio and senders of Standard Webhooks send: signed
// now, signed long ago, and changed on its way.
func checkWebhooks(t *testing.T, s *station) {
	const form = "application/x-www-form-urlencoded"
	const opened = `{"action": "opened", "sender": {"login": "ada"}}`
	const coded = "payload=%7b%22action%22:%22opened%22,%22sender%22:%7B%7D%7D"
	const paid = `{"type":"payment.succeeded","data":{"customer":"ada","amount":5}}`
	now, old := strconv.FormatInt(time.Now().Unix(), 10), strconv.FormatInt(time.Now().Add(-time.Hour).Unix(), 10)
	for _, c := range []struct {
		object, contentType, body string
		header                    map[string]string
		status                    int
		answer                    string
	}{
		{"github", "application/json", opened, signGitHub(opened), 204, ""},
		{"github", form, coded, signGitHub(coded), 204, ""},
		{"github", form, strings.ToUpper(coded), signGitHub(coded), 401, "bad_signature"},
		{"github?payload=%7B%22action%22:%22evil%22%7D", "application/json", opened, signGitHub(opened), 204, ""},
		{"slack", form, "user_name=ada&text=%e4%BD%A0+good", signSlack(now, "user_name=ada&text=%e4%BD%A0+good"), 200, `{"text":"ada said 你 good"}`},
		{"slack", form, "user_name=eve&text=hi", signSlack(now, "user_name=ada&text=hi"), 401, "bad_signature"},
		{"slack", form, slackExample, map[string]string{
			"X-Slack-Request-Timestamp": "1531420618", "X-Slack-Signature": "v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503",
		}, 401, "too_old"},
		{"discord", "application/json", `{"type":1}`, signDiscord(now, `{"type":1}`), 200, `{"type":1}`},
		{"discord", "application/json", `{"type":2}`, signDiscord(now, `{"type":2}`), 200, "Hello!"},
		{"discord", "application/json", `{"type":2}`, signDiscord(now, `{"type":1}`), 401, "bad_signature"},
		{"twilio?foo=1&bar=2", form, "Body=1+%3C+2&AccountSid=AC1", signTwilio(s.door+"/objects/twilio?foo=1&bar=2", "AccountSidAC1Body1 < 2"), 200, "<Message>You said: 1 &lt; 2</Message>"},
		{"twilio", form, "Body=Hi", signTwilio(s.door+"/objects/twilio", "BodyHi"), 200, "You said: Hi"},
		{"twilio", form, "Body=Hi", signTwilio(s.door+"/objects/twilio?foo=1", "BodyHi"), 401, "bad_signature"},
		{"twilio", form, "Body=Hi", signTwilio(s.door+"/objects/twilio", "BodyHo"), 401, "bad_signature"},
		{"payments", "application/json", paid, nil, 401, "bad_signature"},
		{"payments", "application/json", strings.Replace(paid, "5", "500", 1), signStandard(t, now, paid), 401, "bad_signature"},
		{"payments", "application/json", paid, signStandard(t, old, paid), 401, "too_old"},
		{"payments", "application/json", paid, signStandard(t, now, paid), 200, "ok"},
		{"payments", "application/json", paid, signStandard(t, now, paid), 200, "known"},
	} {
		status, answer := deliver(t, s.door+"/objects/"+c.object, c.contentType, c.body, c.header)
		if status != c.status || !strings.Contains(answer, c.answer) {
			t.Errorf("%s got %s %q and answered %d %s, want %d %s", c.object, c.contentType, c.body, status, answer, c.status, c.answer)
		}
	}
	if a := get(t.Context(), client(t), s.url+"/objects/payments?state=true&key=paid:ada"); !strings.Contains(a.body, `{"paid:ada":5}`) {
		t.Errorf("the payment is counted as %s", a.body)
	}
	if a := get(t.Context(), client(t), s.url+"/objects/github?logs=true&q=event&action=evil"); !strings.Contains(a.body, `"count":0`) {
		t.Errorf("what nobody signed is believed: %s", a.body)
	}
}

// slackExample is the request that Slack's documents sign.
const slackExample = "token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&channel_id=G8PSS9T3V&channel_name=foobar" +
	"&user_id=U2CERLKJA&user_name=roadrunner&command=%2Fwebhook-collect&text=&response_url=https%3A%2F%2Fhooks.slack.com%2Fcommands" +
	"%2FT1DC2JH3J%2F397700885554%2F96rGlfmibIGlgcZRskXaIFfN&trigger_id=398738663015.47445629121.803a0bc887a14d10d2c447fce8b6703c"

func signed(key []byte, message string) []byte {
	mac := hmac.New(sha256.New, key)
	_, _ = io.WriteString(mac, message) // a hash takes all
	return mac.Sum(nil)
}

func signGitHub(body string) map[string]string {
	return map[string]string{"X-GitHub-Event": "issues", "X-Hub-Signature-256": "sha256=" + hex.EncodeToString(signed([]byte(webhookSecrets["GITHUB_SECRET"]), body))}
}

func signSlack(at, body string) map[string]string {
	code := signed([]byte(webhookSecrets["SLACK_SECRET"]), "v0:"+at+":"+body)
	return map[string]string{"X-Slack-Request-Timestamp": at, "X-Slack-Signature": "v0=" + hex.EncodeToString(code)}
}

// signTwilio signs as if Twilio sent by HTTPS, which it does to a proxy before the station.
func signTwilio(address, fields string) map[string]string {
	mac := hmac.New(sha1.New, []byte(webhookSecrets["TWILIO_TOKEN"]))
	_, _ = io.WriteString(mac, strings.Replace(address, "http:", "https:", 1)+fields) // a hash takes all
	return map[string]string{"X-Twilio-Signature": base64.StdEncoding.EncodeToString(mac.Sum(nil))}
}

func signDiscord(at, body string) map[string]string {
	return map[string]string{"X-Signature-Timestamp": at, "X-Signature-Ed25519": hex.EncodeToString(ed25519.Sign(discordKey, []byte(at+body)))}
}

// signStandard signs as a sender does that replaces its secret: twice.
func signStandard(t *testing.T, at, body string) map[string]string {
	t.Helper()
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(webhookSecrets["WEBHOOK_SECRET"], "whsec_"))
	if err != nil {
		t.Fatal(err)
	}
	message := "msg_1." + at + "." + body
	return map[string]string{"Webhook-Id": "msg_1", "Webhook-Timestamp": at, "Webhook-Signature": fmt.Sprintf("v1,%s v1,%s",
		base64.StdEncoding.EncodeToString(signed([]byte("the new secret"), message)), base64.StdEncoding.EncodeToString(signed(key, message)))}
}

func deliver(t *testing.T, url, contentType, body string, header map[string]string) (status int, answer string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", contentType)
	for name, value := range header {
		req.Header.Set(name, value)
	}
	resp, err := newClient().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }() // it was read to its end
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}
