//go:build slow || soak

package docs_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"image/jpeg"
	"io"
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

// TestRecipes exercises the objects in docs/recipes over HTTP. TestDocs runs the documented commands, and TestRecipesInBrowser
// tests the pages in a browser.
func TestRecipes(t *testing.T) {
	t.Parallel()
	mailServer, env := startMailServer(t)
	s := stationtest.LaunchRecipes(t, env...)
	t.Run("script tests", func(t *testing.T) { checkScriptTests(t, s) })
	t.Run("operator routes", func(t *testing.T) { checkOperatorRoutes(t, s) })
	t.Run("links", func(t *testing.T) { checkLinks(t, s) })
	t.Run("webhooks", func(t *testing.T) { checkWebhooks(t, s) })
	t.Run("album", func(t *testing.T) { checkAlbum(t, s) })
	t.Run("members", func(t *testing.T) { checkMembers(t, s) })
	t.Run("booking", func(t *testing.T) { checkBooking(t, s) })
	t.Run("inventory", func(t *testing.T) { checkInventory(t, s) })
	t.Run("emails", func(t *testing.T) { checkEmails(t, s, mailServer) })
	t.Run("orders", func(t *testing.T) { checkOrders(t, s) })
	t.Run("checkout", func(t *testing.T) { checkCheckout(t, s) })
	t.Run("teams", func(t *testing.T) { checkTeams(t, s) })
	t.Run("agent", func(t *testing.T) { checkAgent(t, s) })
	t.Run("news", func(t *testing.T) { checkNews(t, s) })
	s.Shutdown()
}

// checkScriptTests runs the tests that the scripts define.
func checkScriptTests(t *testing.T, s *stationtest.Station) {
	for _, b := range stationtest.CodeBlocks(t, "docs/recipes") {
		name := scriptName.FindStringSubmatch(b.Text)
		if name == nil || !strings.Contains(b.Text, "function test_") {
			continue
		}
		r := stationtest.Send(t, stationtest.LoopbackClient(), "POST", s.URL+"/api/objects/"+name[1]+"/test", "", nil)
		if r.Status != http.StatusOK || !strings.Contains(r.Body, `"failed":0`) {
			t.Errorf("the tests of %s failed: %s", name[1], r)
		}
	}
}

// checkAgent adds the tests in testdata/agent_tests.lua to the agent's conversation, and runs them.
func checkAgent(t *testing.T, s *stationtest.Station) {
	script := "cat testdata/agent_tests.lua >>$DIR/scripts/conversation.lua && cd $DIR && station test scripts/conversation.lua"
	if out, err := stationtest.RunCommands(t, s, ".", "DIR="+s.Cmd.Dir+"\n"+script); err != nil || !strings.Contains(out, "13 passed") {
		t.Errorf("%v: %s", err, out)
	}
}

// checkOperatorRoutes checks that visitors cannot use the routes that are restricted to the operator.
func checkOperatorRoutes(t *testing.T, s *stationtest.Station) {
	for _, route := range []struct{ object, method, path string }{
		{"go", "GET", "/"}, {"go", "POST", "/"},
		{"contact", "GET", "/messages"}, {"contact", "POST", "/messages"},
		{"github", "GET", "/"}, {"feedback", "GET", "/"}, {"orders", "GET", "/"},
		{"monitor", "GET", "/"}, {"monitor", "POST", "/"}, {"news", "POST", "/"},
		{"queue", "POST", "/"}, {"album", "POST", "/"}, {"tickets", "PUT", "/concerts/jazz"},
	} {
		url := stationtest.SiteURL(route.object, s.PublicURL) + route.path
		r := stationtest.Send(t, stationtest.LoopbackClient(), route.method, url, "", nil)
		if r.Status != http.StatusNotFound && r.Status != http.StatusMethodNotAllowed {
			t.Errorf("%s %s as a visitor: got %s, want 404 or 405", route.method, url, r)
		}
	}
}

func checkLinks(t *testing.T, s *stationtest.Station) {
	c, operator, public := stationtest.LoopbackClient(), stationtest.SiteURL("go", s.URL), stationtest.SiteURL("go", s.PublicURL)
	const link = "code=docs&url=https%3A%2F%2Fexample.com%2Fa%3Fb%3Dc"
	if r := stationtest.Send(t, c, "POST", operator, link, nil); r.Status != http.StatusSeeOther {
		t.Fatalf("adding a link: got %s, want 303", r)
	}
	for _, invalid := range []string{link, "code=x&url=javascript:alert(1)", "code=a/b&url=https://example.com"} {
		r := stationtest.Send(t, c, "POST", operator, invalid, nil)
		if r.Status != http.StatusUnprocessableEntity || !strings.Contains(r.Body, `role="alert"`) {
			t.Errorf("adding %s: got %s, want 422 with an error message", invalid, r)
		}
	}
	for _, method := range []string{"GET", "HEAD"} {
		r := stationtest.Send(t, c, method, public+"/docs", "", nil)
		if at := r.Header.Get("Location"); r.Status != http.StatusFound || at != "https://example.com/a?b=c" {
			t.Errorf("%s /docs: got %s with Location %q, want 302 to the stored URL", method, r, at)
		}
	}
	for _, unknown := range []string{"", "other", "docs/", strings.Repeat("x", 600), "%00", "%2F", "%FF"} {
		if r := stationtest.Send(t, c, "GET", public+"/"+unknown, "", nil); r.Status != http.StatusNotFound {
			t.Errorf("link %.10q: got %s, want 404", unknown, r)
		}
	}
}

// checkAlbum uploads photos with duplicate, non-ASCII and very long file names. Each photo has a different width.
func checkAlbum(t *testing.T, s *stationtest.Station) {
	for i, name := range []string{"image.jpg", "image.jpg", "写真.jpg", strings.Repeat("x", 500) + ".jpg"} {
		contentType, body := stationtest.FormWithFile("picture", name, stationtest.GrayPNG(10+i, 10))
		status, response := stationtest.DeliverWebhook(t, stationtest.SiteURL("album", s.URL), contentType, body, nil)
		if status != http.StatusOK { // the client follows the redirect
			t.Errorf("uploading %.20q: got %d %s, want 200", name, status, response)
		}
	}
	var widths []int
	c, site := stationtest.LoopbackClient(), stationtest.SiteURL("album", s.PublicURL)
	page := stationtest.Send(t, c, "GET", site, "", nil)
	for _, m := range regexp.MustCompile(`"(/picture-[^"]*)"`).FindAllStringSubmatch(page.Body, -1) {
		config, err := jpeg.DecodeConfig(strings.NewReader(stationtest.Send(t, c, "GET", site+m[1], "", nil).Body))
		if err != nil {
			t.Fatalf("%s: %v", m[1], err)
		}
		widths = append(widths, config.Width)
	}
	if want := []int{13, 480, 12, 480, 11, 480, 10, 480}; !slices.Equal(widths, want) { // newest first, each with its thumbnail
		t.Errorf("the album's images have the widths %v, want %v", widths, want)
	}
}

// checkMembers checks that password guessing is rate limited without locking out other clients or the member's own browser.
func checkMembers(t *testing.T, s *stationtest.Station) {
	cookie := stationtest.AddMember(t, stationtest.LoopbackClient(), s, "members", "ada")
	script, err := os.ReadFile(filepath.Join(s.Cmd.Dir, "scripts", "members.lua"))
	if err != nil {
		t.Fatal(err)
	}
	code := string(script) + "\nobject.host = '" + stationtest.ExampleHost("members") + "'\n"
	source, err := json.Marshal(map[string]string{"code": code})
	if err != nil {
		t.Fatal(err)
	}
	s.Exchange(http.MethodPut, "/api/objects/members/source", bytes.NewReader(source), http.StatusOK)
	site := stationtest.ExampleSite("members", s.PublicURL)
	tries := 1
	for ; stationtest.LogIn(t, site, "ada", "wrong", "2001:db8:0:1::1", "").Status == http.StatusUnauthorized; tries++ {
		if tries > 10 {
			t.Fatal("login attempts from one address are not rate limited")
		}
	}
	for _, try := range []struct {
		from, cookie string
		status       int
	}{
		{"2001:db8:0:2::2", "", http.StatusTooManyRequests}, // in the same network as the attacker
		{"2001:db8:0:2::2", cookie, http.StatusSeeOther},
		{"2001:db8:1::1", "", http.StatusSeeOther},
		{"10.0.0.1", "", http.StatusSeeOther},
	} {
		if status := stationtest.LogIn(t, site, "ada", "correct horse", try.from, try.cookie).Status; status != try.status {
			t.Errorf("login from %s with cookie %q after %d failed attempts: got %d, want %d",
				try.from, try.cookie, tries, status, try.status)
		}
	}
}

// checkWebhooks sends valid, expired and tampered requests in the formats of GitHub, Slack, Discord, Twilio and Standard Webhooks.
func checkWebhooks(t *testing.T, s *stationtest.Station) {
	const form = "application/x-www-form-urlencoded"
	const opened = `{"action": "opened", "sender": {"login": "ada"}}`
	const encoded = "payload=%7b%22action%22:%22opened%22,%22sender%22:%7B%7D%7D"
	const paid = `{"type":"payment.succeeded","data":{"customer":"ada","amount":5}}`
	const slackForm = "user_name=ada&text=%e4%BD%A0+good"
	now, old := strconv.FormatInt(time.Now().Unix(), 10), strconv.FormatInt(time.Now().Add(-time.Hour).Unix(), 10)
	for _, c := range []struct {
		object, contentType, body string
		header                    map[string]string
		status                    int
		response                  string
	}{
		{"github", "application/json", opened, stationtest.SignGitHub(opened), 204, ""},
		{"github", form, encoded, stationtest.SignGitHub(encoded), 204, ""},
		{"github", form, strings.ToUpper(encoded), stationtest.SignGitHub(encoded), 401, "bad_signature"},
		{"github?payload=%7B%22action%22:%22evil%22%7D", "application/json", opened, stationtest.SignGitHub(opened), 204, ""},
		{"slack", form, slackForm, signSlack(now, slackForm), 200, `{"text":"ada said 你 good"}`},
		{"slack", form, "user_name=eve&text=hi", signSlack(now, "user_name=ada&text=hi"), 401, "bad_signature"},
		{"slack", form, slackExample, map[string]string{
			"X-Slack-Request-Timestamp": "1531420618",
			"X-Slack-Signature":         "v0=a2114d57b48eac39b9ad189dd8316235a7b4a8d21a10bd27519666489c69b503",
		}, 401, "too_old"},
		{"discord", "application/json", `{"type":1}`, signDiscord(now, `{"type":1}`), 200, `{"type":1}`},
		{"discord", "application/json", `{"type":2}`, signDiscord(now, `{"type":2}`), 200, "Hello!"},
		{"discord", "application/json", `{"type":2}`, signDiscord(now, `{"type":1}`), 401, "bad_signature"},
		{
			"twilio?foo=1&bar=2", form, "Body=1+%3C+2&AccountSid=AC1",
			signTwilio(s.PublicURL+"/objects/twilio?foo=1&bar=2", "AccountSidAC1Body1 < 2"),
			200, "<Message>You said: 1 &lt; 2</Message>",
		},
		{"twilio", form, "Body=Hi", signTwilio(s.PublicURL+"/objects/twilio", "BodyHi"), 200, "You said: Hi"},
		{"twilio", form, "Body=Hi", signTwilio(s.PublicURL+"/objects/twilio?foo=1", "BodyHi"), 401, "bad_signature"},
		{"twilio", form, "Body=Hi", signTwilio(s.PublicURL+"/objects/twilio", "BodyHo"), 401, "bad_signature"},
		{"payments", "application/json", paid, nil, 401, "bad_signature"},
		{"payments", "application/json", strings.Replace(paid, "5", "500", 1), signStandard(t, now, paid), 401, "bad_signature"},
		{"payments", "application/json", paid, signStandard(t, old, paid), 401, "too_old"},
		{"payments", "application/json", paid, signStandard(t, now, paid), 200, "ok"},
		{"payments", "application/json", paid, signStandard(t, now, paid), 200, "known"},
	} {
		status, response := stationtest.DeliverWebhook(t, s.PublicURL+"/objects/"+c.object, c.contentType, c.body, c.header)
		if status != c.status || !strings.Contains(response, c.response) {
			t.Errorf("POST %s with %s %q: got %d %s, want %d %s", c.object, c.contentType, c.body, status, response, c.status, c.response)
		}
	}
	r := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/api/objects/payments/state?key=paid:ada")
	if !strings.Contains(r.Body, `{"paid:ada":5}`) {
		t.Errorf("payment total: got %s, want 5", r.Body)
	}
	r = stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/api/objects/github/logs?q=event&action=evil")
	if !strings.Contains(r.Body, `"count":0`) {
		t.Errorf("the script logged a payload from the unsigned query: %s", r.Body)
	}
}

// slackExample is the sample request in Slack's documentation.
const slackExample = "token=xyzz0WbapA4vBCDEFasx0q6G&team_id=T1DC2JH3J&team_domain=testteamnow&channel_id=G8PSS9T3V&channel_name=foobar" +
	"&user_id=U2CERLKJA&user_name=roadrunner&command=%2Fwebhook-collect&text=&response_url=https%3A%2F%2Fhooks.slack.com%2Fcommands" +
	"%2FT1DC2JH3J%2F397700885554%2F96rGlfmibIGlgcZRskXaIFfN&trigger_id=398738663015.47445629121.803a0bc887a14d10d2c447fce8b6703c"

func signSlack(at, body string) map[string]string {
	code := stationtest.Signed([]byte(stationtest.WebhookSecrets["SLACK_SECRET"]), "v0:"+at+":"+body)
	return map[string]string{"X-Slack-Request-Timestamp": at, "X-Slack-Signature": "v0=" + hex.EncodeToString(code)}
}

// signTwilio signs the HTTPS form of the URL, because in production Twilio connects to a proxy that terminates TLS.
func signTwilio(address, fields string) map[string]string {
	mac := hmac.New(sha1.New, []byte(stationtest.WebhookSecrets["TWILIO_TOKEN"]))
	_, _ = io.WriteString(mac, strings.Replace(address, "http:", "https:", 1)+fields) // writing to a hash cannot fail
	return map[string]string{"X-Twilio-Signature": base64.StdEncoding.EncodeToString(mac.Sum(nil))}
}

func signDiscord(at, body string) map[string]string {
	signature := ed25519.Sign(stationtest.DiscordKey, []byte(at+body))
	return map[string]string{"X-Signature-Timestamp": at, "X-Signature-Ed25519": hex.EncodeToString(signature)}
}

// signStandard returns Standard Webhooks headers with two signatures, as sent during a secret rotation.
func signStandard(t *testing.T, at, body string) map[string]string {
	t.Helper()
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(stationtest.WebhookSecrets["WEBHOOK_SECRET"], "whsec_"))
	if err != nil {
		t.Fatal(err)
	}
	message := "msg_1." + at + "." + body
	rotated := base64.StdEncoding.EncodeToString(stationtest.Signed([]byte("the new secret"), message))
	current := base64.StdEncoding.EncodeToString(stationtest.Signed(key, message))
	return map[string]string{"Webhook-Id": "msg_1", "Webhook-Timestamp": at, "Webhook-Signature": "v1," + rotated + " v1," + current}
}
