package stationtest

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
)

// FreeTime returns the last slot on the booking page. That slot is far enough in the future not to expire during a test.
func FreeTime(t *testing.T, site string) string {
	t.Helper()
	page := Send(t, LoopbackClient(), "GET", site, "", nil)
	times := regexp.MustCompile(`/\?at=(\d+)`).FindAllStringSubmatch(page.Body, -1)
	if len(times) == 0 {
		t.Fatalf("the page has no free slot: %s", page)
	}
	return times[len(times)-1][1]
}

// StartFeed serves a news feed that never changes.
func StartFeed(t *testing.T) (address string, unchanged *atomic.Bool) {
	t.Helper()
	unchanged = &atomic.Bool{}
	feed := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("If-None-Match") == `"1"` {
			w.WriteHeader(http.StatusNotModified)
			unchanged.Store(true)
			return
		}
		w.Header().Set("ETag", `"1"`)
		// A write error only means that the station has disconnected.
		_, _ = fmt.Fprint(w, `<?xml version="1.0" encoding="ISO-8859-1"?><rss><channel><title>Tea</title><link>https://example.com</link>
			<item><title>Gr`+"\xfc"+`ner Tee &#8211; jetzt</title><link>https://example.com/1</link>`+
			`<pubDate>Mon, 05 Jan 2026 10:00:00 +0100</pubDate></item></channel></rss>`)
	}))
	t.Cleanup(feed.Close)
	return feed.URL, unchanged
}

// WebhookSecrets maps the variables in docs/recipes to the example secrets in each provider's documentation.
var WebhookSecrets = map[string]string{
	"DISCORD_PUBLIC_KEY": hex.EncodeToString(DiscordKey.Public().(ed25519.PublicKey)),

	"TWILIO_TOKEN":   "12345",
	"GITHUB_SECRET":  "It's a Secret to Everybody",
	"SLACK_SECRET":   "8f742231b10e8888abcd99yyyzzz85a5",
	"WEBHOOK_SECRET": "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
	"WAREHOUSE_KEY":  "any",
	"PAYMENT_KEY":    "any",
	"MODEL_KEY":      "any",
}

// DiscordKey is an arbitrary key, because Discord's documentation shows only public keys.
var DiscordKey = ed25519.NewKeyFromSeed([]byte("32 bytes that are no real secret"))

// RecipeSecrets returns the environment variables that the scripts in docs/recipes read, as NAME=VALUE.
func RecipeSecrets() []string {
	var env []string
	for name, secret := range WebhookSecrets {
		env = append(env, name+"="+secret)
	}
	return env
}

// variableList matches an env or secrets setting, even if it is commented out.
var variableList = regexp.MustCompile(`(?m)^(?:# )?(env|secrets) = \[([^]]*)`)

// LaunchRecipes starts a station with all scripts in docs/recipes and the documented public listener, but on a free port.
// It passes env to LaunchIn.
func LaunchRecipes(t *testing.T, env ...string) *Station {
	t.Helper()
	work, scripts := WorkDir(t)
	settings := strings.Replace(DeployBlock(t, "hcl", "0.0.0.0:8080"), "0.0.0.0:8080", "127.0.0.1:0", 1)
	lists := map[string]string{} // several recipes set each list
	for _, b := range CodeBlocks(t, "docs/recipes") {
		WriteBlock(t, scripts, b)
		found := variableList.FindAllStringSubmatch(b.Text, -1)
		for _, list := range found {
			for _, name := range regexp.MustCompile(`"\w+"`).FindAllString(list[2], -1) {
				lists[list[1]] += name + ", "
			}
		}
		if b.Language == "hcl" && found == nil {
			settings = b.Text + settings
		}
	}
	settings = fmt.Sprintf("secrets = [%s]\nenv = [%s]\n%s", lists["secrets"], lists["env"], settings)
	if err := WriteNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	defaults := append(RecipeSecrets(), "STATION_OUTGOING=127.0.0.0/8") // lets scripts reach the test servers
	return LaunchIn(t, work, append(defaults, env...)...)
}

// SiteURL returns the URL of an object's site at a station address. Request it with LoopbackClient.
func SiteURL(object, address string) string {
	return strings.Replace(address, "127.0.0.1", object+".localhost", 1)
}

// Signed returns the HMAC of a message.
func Signed(key []byte, message string) []byte {
	mac := hmac.New(sha256.New, key)
	_, _ = io.WriteString(mac, message) // writing to a hash cannot fail
	return mac.Sum(nil)
}

// SignGitHub returns the headers with which GitHub would deliver body.
func SignGitHub(body string) map[string]string {
	signature := hex.EncodeToString(Signed([]byte(WebhookSecrets["GITHUB_SECRET"]), body))
	return map[string]string{"X-GitHub-Event": "issues", "X-Hub-Signature-256": "sha256=" + signature}
}

// DeliverWebhook posts a webhook and returns the response.
func DeliverWebhook(t *testing.T, url, contentType, body string, header map[string]string) (status int, response string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", contentType)
	for name, value := range header {
		req.Header.Set(name, value)
	}
	resp, err := LoopbackClient().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }() // nothing to do if closing fails
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}
