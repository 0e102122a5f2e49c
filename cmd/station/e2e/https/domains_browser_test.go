//go:build browser

package https_test

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestDomainInBrowser follows a customer of the SaaS recipe to a guarded socket on the customer's own domain. The domain gets a page and
// a certificate only once it has both a claim and a record.
func TestDomainInBrowser(t *testing.T) {
	t.Parallel()
	s := startAuto(t, "")
	s.Shutdown() // the restart loads the recipe's files all at once
	stationtest.Shell(t, s.work, "", "station init --recipe saas")
	s.launch(t)
	const subdomain, domain, unclaimed = "acme.teams.example.com", "team.acme.com", "unclaimed.acme.com"
	s.names.records.Store(unclaimed, subdomain)

	b := startBrowser(t, s)
	logIn := func() {
		b.waitForText("I forgot my password")
		b.submit("name", "ada@acme.com", "password", "correct horse")
	}
	account := strings.NewReader(`{"name": "ada@acme.com", "password": "correct horse"}`)
	s.Exchange(http.MethodPost, "/api/objects/team:acme/create", account, http.StatusCreated, "Content-Type", "application/json")
	b.open("https://" + subdomain + "/settings")
	logIn()
	b.waitForText("Your own domain")
	b.submit("domain", domain)
	b.waitForText("Waiting for " + domain)

	client := stationtest.TLSClient(t, s.tlsAddr(), s.pebble.roots)
	client.Transport.(*http.Transport).TLSClientConfig.ServerName = subdomain // gets past the handshake
	for _, host := range []string{domain, unclaimed} {
		if err := b.navigate("https://" + host); err == nil || !strings.Contains(err.Error(), "ERR_SSL_") {
			t.Errorf("%s: got %v, want a failed handshake", host, err)
		}
		if res := stationtest.Send(t, client, http.MethodGet, "https://"+host, "", nil); res.Status != http.StatusForbidden {
			t.Errorf("%s: got status %d, want 403", host, res.Status)
		}
		if slices.ContainsFunc(s.pebble.ordered(), func(o order) bool { return o.Identifiers[0].Value == host }) {
			t.Errorf("the station ordered a certificate for %s", host)
		}
	}

	s.names.records.Store(domain, subdomain)
	b.open("https://" + domain + "/settings")
	logIn()
	b.waitForText(domain + " is verified")
	if issued := s.pebble.store.GetCertificateByDER(b.certificate(domain)); issued == nil || issued.Cert.VerifyHostname(domain) != nil {
		t.Errorf("Chromium did not get a certificate that Pebble issued for %s", domain)
	}

	b.open("https://" + domain + "/lists/launch")
	b.waitForText("Connected")
	b.submit("task", "Order the cake")
	b.waitForText("Order the cake")
	b.run(`void fetch("/logout", { method: "POST" })`) // as from another tab
	b.waitForText("I forgot my password")              // the page reloads only if its socket closes
	s.Shutdown()
}

// browser is a tab in Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

// startBrowser starts a Chromium that sends all requests to the station, and accepts Pebble's certificates.
func startBrowser(t *testing.T, s *autoStation) browser {
	t.Helper()
	issuer := sha256.Sum256(s.pebble.ca.GetIntermediateCert(0).Cert.RawSubjectPublicKeyInfo)
	ctx, cancel := chromedp.NewExecAllocator(t.Context(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(testenv.Program(t, "chromium")), chromedp.NoSandbox, chromedp.DisableGPU,
		chromedp.WSURLReadTimeout(stationtest.Patience),
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("host-resolver-rules", "MAP * "+s.tlsAddr()),
		chromedp.Flag("ignore-certificate-errors-spki-list", base64.StdEncoding.EncodeToString(issuer[:])))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil { // the context of the first call determines the tab's lifetime
		t.Fatal(err)
	}
	return browser{t, ctx}
}

// navigate starts to load a URL, and returns the network error, if any.
func (b browser) navigate(url string) error {
	ctx, cancel := context.WithTimeout(b.ctx, stationtest.Patience)
	defer cancel()
	result, err := chromedp.Call(ctx, page.Navigate, page.NavigateParams{URL: url})
	if err == nil && result.ErrorText != "" {
		return fmt.Errorf("opening %s: %s", url, result.ErrorText)
	}
	return err
}

// open retries navigate, because the station caches a missing record, and a handshake can time out during an order.
func (b browser) open(url string) {
	b.t.Helper()
	testenv.Eventually(b.t, url+" opens", func() error { return b.navigate(url) })
}

func (b browser) run(script string) {
	b.t.Helper()
	err := chromedp.Do(b.ctx, chromedp.Evaluate[chromedp.Void](script))
	if err != nil && !strings.Contains(err.Error(), "Inspected target navigated or closed") { // the script may leave the page
		b.t.Fatal(err)
	}
}

// submit fills in fields, given as pairs of name and value, and submits their form.
func (b browser) submit(fields ...string) {
	b.t.Helper()
	for field := range slices.Chunk(fields, 2) {
		b.run(fmt.Sprintf(`document.querySelector("input[name=%s]").value = %q`, field[0], field[1]))
	}
	b.run(fmt.Sprintf(`document.querySelector("input[name=%s]").form.requestSubmit()`, fields[0]))
}

// waitForText waits until the page has loaded and contains the given text. The page may navigate in the meantime.
func (b browser) waitForText(text string) {
	b.t.Helper()
	testenv.Eventually(b.t, "the page shows "+text, func() error {
		ctx, cancel := context.WithTimeout(b.ctx, 5*time.Second) // a document that is being replaced may never respond
		defer cancel()
		got, err := chromedp.Run(ctx, chromedp.Evaluate[string](`document.readyState == "complete" ? document.body.innerText : ""`))
		if err == nil && !strings.Contains(got, text) {
			return fmt.Errorf("got %q", got)
		}
		return err
	})
}

// certificate returns the DER-encoded certificate that the current page received from host.
func (b browser) certificate(host string) []byte {
	b.t.Helper()
	chain, err := chromedp.Call(b.ctx, network.GetCertificate, network.GetCertificateParams{Origin: "https://" + host})
	if err != nil || len(chain.TableNames) == 0 {
		b.t.Fatalf("Chromium has no certificate for %s: %v", host, err)
	}
	der, err := base64.StdEncoding.DecodeString(chain.TableNames[0])
	if err != nil {
		b.t.Fatal(err)
	}
	return der
}
