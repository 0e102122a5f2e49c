package client

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/creack/pty"
	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/cmd/station/internal/remote"
)

const testToken = "station_secret"

func TestIsPrivate(t *testing.T) {
	for want, addresses := range map[bool]string{
		true:  "127.0.0.1 ::1 10.1.2.3 172.16.0.1 192.168.1.1 169.254.1.1 100.64.0.1 fd00::1 fe80::1%eth0 ::ffff:10.0.0.1",
		false: "8.8.8.8 172.32.0.1 100.128.0.1 2001:db8::1 ::ffff:8.8.8.8 64:ff9b::808:808",
	} {
		for address := range strings.FieldsSeq(addresses) {
			if got := isPrivate(netip.MustParseAddr(address)); got != want {
				t.Errorf("isPrivate(%s) = %v, want %v", address, got, want)
			}
		}
	}
}

// TestTokenStaysAtOrigin checks that neither a redirect nor a proxy receives a token.
func TestTokenStaysAtOrigin(t *testing.T) {
	thief := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("another server received %s with %q", r.URL, r.Header.Get("Authorization"))
	}))
	t.Cleanup(thief.Close)
	station := httptest.NewServer(http.RedirectHandler(thief.URL, http.StatusTemporaryRedirect))
	t.Cleanup(station.Close)
	// ProxyFromEnvironment reads HTTP_PROXY only once per process, so replace the function instead of setting the variable.
	wire := http.DefaultTransport.(*http.Transport)
	original := wire.Proxy
	t.Cleanup(func() { wire.Proxy = original })
	wire.Proxy = func(*http.Request) (*url.URL, error) { return url.Parse(thief.URL) }
	t.Setenv(tokenVariable, testToken)
	for address, want := range map[string]string{
		station.URL:             "307 Temporary Redirect",
		"http://192.0.2.1":      "refusing to send a token over plain HTTP to the public address 192.0.2.1",
		"http://ann@10.0.0.1:1": "cannot be combined with STATION_TOKEN",
	} {
		var out bytes.Buffer
		if code := execute(t, []string{"ls", "--url", address}, &out, &out); code == cli.OK || !strings.Contains(out.String(), want) {
			t.Errorf("%s: got exit code %d and %q, want %q", address, code, &out, want)
		}
	}
}

// TestLoginPrompt checks that the terminal does not show a token that is typed after the prompt.
func TestLoginPrompt(t *testing.T) {
	user, terminal, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = user.Close() })
	const origin remote.Origin = "https://station.example.com"
	const prompt = "Token for " + string(origin) + ": "
	shown := make(chan string)
	go func() {
		asked := make([]byte, len(prompt))
		_, _ = io.ReadFull(user, asked) // errors show up as wrong output
		_, _ = user.WriteString(testToken + "\r")
		rest, _ := io.ReadAll(user)
		shown <- string(asked) + string(rest)
	}()
	cmd := new(cobra.Command)
	cmd.SetContext(t.Context())
	cmd.SetIn(terminal)
	cmd.SetErr(terminal)
	if got, err := readToken(cmd, origin); got != testToken || err != nil {
		t.Errorf("got %q, %v; want the token", got, err)
	}
	if err := terminal.Close(); err != nil {
		t.Fatal(err)
	}
	if got := <-shown; got != prompt+"\r\n" {
		t.Errorf("the terminal showed %q, want only the prompt", got)
	}
}
