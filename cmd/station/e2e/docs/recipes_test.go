package docs_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha1"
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

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestRecipes calls the objects of RECIPES.md as visitors do. TestDocs runs the page's
// commands, and TestRecipesInBrowser opens its pages.
func TestRecipes(t *testing.T) {
	mails := setMailServer(t)
	s := stationtest.LaunchRecipes(t)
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
	s.Shutdown()
}

// checkOwnTests runs those that the scripts have.
func checkOwnTests(t *testing.T, s *stationtest.Station) {
	for _, b := range stationtest.CodeBlocks(t, "RECIPES.md") {
		if name := scriptName.FindStringSubmatch(b.Text); name != nil && strings.Contains(b.Text, "function test_") {
			if r := stationtest.Send(t, stationtest.LoopbackClient(), "POST", s.URL+"/api/objects/"+name[1]+"/test", "", nil); r.Status != http.StatusOK || !strings.Contains(r.Body, `"failed":0`) {
				t.Errorf("the tests of %s: %s", name[1], r)
			}
		}
	}
}

// checkPrivateParts asks as a visitor for what the operator alone may see and do.
func checkPrivateParts(t *testing.T, s *stationtest.Station) {
	for _, part := range []struct{ object, method, path string }{
		{"go", "GET", "/"}, {"go", "POST", "/"},
		{"contact", "GET", "/messages"}, {"contact", "POST", "/messages"},
		{"github", "GET", "/"}, {"feedback", "GET", "/"}, {"orders", "GET", "/"},
		{"monitor", "GET", "/"}, {"monitor", "POST", "/"}, {"news", "POST", "/"},
		{"queue", "POST", "/"}, {"album", "POST", "/"},
	} {
		r := stationtest.Send(t, stationtest.LoopbackClient(), part.method, stationtest.SiteURL(part.object, s.PublicURL)+part.path, "", nil)
		if r.Status != http.StatusNotFound && r.Status != http.StatusMethodNotAllowed {
			t.Errorf("a visitor's %s %s of %s gives %s", part.method, part.path, part.object, r)
		}
	}
}

func checkLinks(t *testing.T, s *stationtest.Station) {
	c, own, visitors := stationtest.LoopbackClient(), stationtest.SiteURL("go", s.URL), stationtest.SiteURL("go", s.PublicURL)
	const link = "code=docs&url=https%3A%2F%2Fexample.com%2Fa%3Fb%3Dc"
	if r := stationtest.Send(t, c, "POST", own, link, nil); r.Status != http.StatusSeeOther {
		t.Fatalf("the operator cannot add a link: %s", r)
	}
	for _, wrong := range []string{link, "code=x&url=javascript:alert(1)", "code=a/b&url=https://example.com"} {
		if r := stationtest.Send(t, c, "POST", own, wrong, nil); r.Status != http.StatusUnprocessableEntity || !strings.Contains(r.Body, `role="alert"`) {
			t.Errorf("the link %s is taken: %s", wrong, r)
		}
	}
	for _, method := range []string{"GET", "HEAD"} {
		r := stationtest.Send(t, c, method, visitors+"/docs", "", nil)
		if at := r.Header.Get("Location"); r.Status != http.StatusFound || at != "https://example.com/a?b=c" {
			t.Errorf("%s of the link gives %s and leads to %q", method, r, at)
		}
	}
	for _, none := range []string{"", "other", "docs/", strings.Repeat("x", 600), "%00", "%2F", "%FF"} {
		if r := stationtest.Send(t, c, "GET", visitors+"/"+none, "", nil); r.Status != http.StatusNotFound {
			t.Errorf("the link %.10q gives %s", none, r)
		}
	}
}

// checkAlbum uploads photos as phones do, which call them all the same, alone and several at once.
func checkAlbum(t *testing.T, s *stationtest.Station) {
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
		if status, answer := stationtest.DeliverWebhook(t, stationtest.SiteURL("album", s.URL), form.FormDataContentType(), body.String(), nil); status != http.StatusOK { // behind the redirect
			t.Errorf("the upload of %.20q got %d %s", names, status, answer)
		}
	}
	var got []string
	c, site := stationtest.LoopbackClient(), stationtest.SiteURL("album", s.PublicURL)
	page := stationtest.Send(t, c, "GET", site, "", nil)
	for _, m := range regexp.MustCompile(`<img src="([^"]*)"`).FindAllStringSubmatch(page.Body, -1) {
		got = append(got, stationtest.Send(t, c, "GET", site+m[1], "", nil).Body)
	}
	if slices.Reverse(got); !slices.Equal(got, want) { // the newest is the first
		t.Errorf("the album shows %q, want %q", got, want)
	}
}

// checkMembers has a stranger try passwords until he has to wait. That keeps out nobody else.
func checkMembers(t *testing.T, s *stationtest.Station) {
	home := stationtest.AddMember(t, stationtest.LoopbackClient(), s, "members", "ada")
	script, err := os.ReadFile(filepath.Join(s.Cmd.Dir, "scripts", "members.lua"))
	if err != nil {
		t.Fatal(err)
	}
	source, err := json.Marshal(map[string]string{"code": string(script) + "\nobject.host = '" + stationtest.ExampleHost("members") + "'\n"})
	if err != nil {
		t.Fatal(err)
	}
	s.Exchange(http.MethodPut, "/api/objects/members/source", bytes.NewReader(source), http.StatusOK)
	site := stationtest.ExampleSite("members", s.PublicURL)
	tries := 1
	for ; stationtest.LogIn(t, site, "ada", "wrong", "2001:db8:0:1::1", "").Status == http.StatusUnauthorized; tries++ {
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
		if status := stationtest.LogIn(t, site, "ada", "correct horse", try.from, try.cookie).Status; status != try.status {
			t.Errorf("after %d wrong passwords, the right one from %s with the cookie %q gets %d, want %d", tries, try.from, try.cookie, status, try.status)
		}
	}
}

// checkWebhooks sends what GitHub, Slack, Discord, Twilio and senders of Standard Webhooks send: signed
// now, signed long ago, and changed on its way.
func checkWebhooks(t *testing.T, s *stationtest.Station) {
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
		{"github", "application/json", opened, stationtest.SignGitHub(opened), 204, ""},
		{"github", form, coded, stationtest.SignGitHub(coded), 204, ""},
		{"github", form, strings.ToUpper(coded), stationtest.SignGitHub(coded), 401, "bad_signature"},
		{"github?payload=%7B%22action%22:%22evil%22%7D", "application/json", opened, stationtest.SignGitHub(opened), 204, ""},
		{"slack", form, "user_name=ada&text=%e4%BD%A0+good", signSlack(now, "user_name=ada&text=%e4%BD%A0+good"), 200, `{"text":"ada said 你 good"}`},
		{"slack", form, "user_name=eve&text=hi", signSlack(now, "user_name=ada&text=hi"), 401, "bad_signature"},
		{"slack", form, slackExample, map[string]string{
			"X-Slack-Request-Timestamp": "1531420618", "X-Slack-Signature": "v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503",
		}, 401, "too_old"},
		{"discord", "application/json", `{"type":1}`, signDiscord(now, `{"type":1}`), 200, `{"type":1}`},
		{"discord", "application/json", `{"type":2}`, signDiscord(now, `{"type":2}`), 200, "Hello!"},
		{"discord", "application/json", `{"type":2}`, signDiscord(now, `{"type":1}`), 401, "bad_signature"},
		{"twilio?foo=1&bar=2", form, "Body=1+%3C+2&AccountSid=AC1", signTwilio(s.PublicURL+"/objects/twilio?foo=1&bar=2", "AccountSidAC1Body1 < 2"), 200, "<Message>You said: 1 &lt; 2</Message>"},
		{"twilio", form, "Body=Hi", signTwilio(s.PublicURL+"/objects/twilio", "BodyHi"), 200, "You said: Hi"},
		{"twilio", form, "Body=Hi", signTwilio(s.PublicURL+"/objects/twilio?foo=1", "BodyHi"), 401, "bad_signature"},
		{"twilio", form, "Body=Hi", signTwilio(s.PublicURL+"/objects/twilio", "BodyHo"), 401, "bad_signature"},
		{"payments", "application/json", paid, nil, 401, "bad_signature"},
		{"payments", "application/json", strings.Replace(paid, "5", "500", 1), signStandard(t, now, paid), 401, "bad_signature"},
		{"payments", "application/json", paid, signStandard(t, old, paid), 401, "too_old"},
		{"payments", "application/json", paid, signStandard(t, now, paid), 200, "ok"},
		{"payments", "application/json", paid, signStandard(t, now, paid), 200, "known"},
	} {
		status, answer := stationtest.DeliverWebhook(t, s.PublicURL+"/objects/"+c.object, c.contentType, c.body, c.header)
		if status != c.status || !strings.Contains(answer, c.answer) {
			t.Errorf("%s got %s %q and answered %d %s, want %d %s", c.object, c.contentType, c.body, status, answer, c.status, c.answer)
		}
	}
	if a := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/api/objects/payments/state?key=paid:ada"); !strings.Contains(a.Body, `{"paid:ada":5}`) {
		t.Errorf("the payment is counted as %s", a.Body)
	}
	if a := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/api/objects/github/logs?q=event&action=evil"); !strings.Contains(a.Body, `"count":0`) {
		t.Errorf("what nobody signed is believed: %s", a.Body)
	}
}

// slackExample is the request that Slack's documents sign.
const slackExample = "token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&channel_id=G8PSS9T3V&channel_name=foobar" +
	"&user_id=U2CERLKJA&user_name=roadrunner&command=%2Fwebhook-collect&text=&response_url=https%3A%2F%2Fhooks.slack.com%2Fcommands" +
	"%2FT1DC2JH3J%2F397700885554%2F96rGlfmibIGlgcZRskXaIFfN&trigger_id=398738663015.47445629121.803a0bc887a14d10d2c447fce8b6703c"

func signSlack(at, body string) map[string]string {
	code := stationtest.Signed([]byte(stationtest.WebhookSecrets["SLACK_SECRET"]), "v0:"+at+":"+body)
	return map[string]string{"X-Slack-Request-Timestamp": at, "X-Slack-Signature": "v0=" + hex.EncodeToString(code)}
}

// signTwilio signs as if Twilio sent by HTTPS, which it does to a proxy before the station.
func signTwilio(address, fields string) map[string]string {
	mac := hmac.New(sha1.New, []byte(stationtest.WebhookSecrets["TWILIO_TOKEN"]))
	_, _ = io.WriteString(mac, strings.Replace(address, "http:", "https:", 1)+fields) // a hash takes all
	return map[string]string{"X-Twilio-Signature": base64.StdEncoding.EncodeToString(mac.Sum(nil))}
}

func signDiscord(at, body string) map[string]string {
	return map[string]string{"X-Signature-Timestamp": at, "X-Signature-Ed25519": hex.EncodeToString(ed25519.Sign(stationtest.DiscordKey, []byte(at+body)))}
}

// signStandard signs as a sender does that replaces its secret: twice.
func signStandard(t *testing.T, at, body string) map[string]string {
	t.Helper()
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(stationtest.WebhookSecrets["WEBHOOK_SECRET"], "whsec_"))
	if err != nil {
		t.Fatal(err)
	}
	message := "msg_1." + at + "." + body
	return map[string]string{"Webhook-Id": "msg_1", "Webhook-Timestamp": at, "Webhook-Signature": fmt.Sprintf("v1,%s v1,%s",
		base64.StdEncoding.EncodeToString(stationtest.Signed([]byte("the new secret"), message)), base64.StdEncoding.EncodeToString(stationtest.Signed(key, message)))}
}

var scriptName = regexp.MustCompile(`^-- scripts/((?:lib/)?[a-z0-9_]+)\.lua\n`)
