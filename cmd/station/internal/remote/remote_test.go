package remote

import (
	"os"
	"strings"
	"testing"
)

func TestParseOrigin(t *testing.T) {
	for text, want := range map[string]Origin{
		"https://Station.Example.com/":         "https://station.example.com",
		"https://station.example.com:443":      "https://station.example.com",
		"https://station.example.com:80":       "https://station.example.com:80",
		"https://station.example.com:8443":     "https://station.example.com:8443",
		"http://10.0.0.1:80":                   "http://10.0.0.1",
		"http://[::1]:8001":                    "http://[::1]:8001",
		"https://station.example.com@evil.com": "",
		"https://station.example.com/path":     "",
		"https://station.example.com#code":     "",
		"https://station.example.com\nmore":    "",
		"https://\u212aelvin.example.com":      "", // lowercases to an ASCII letter
		"https://station_secret":               "",
		"unix:/run/station.sock":               "",
		"":                                     "",
	} {
		got, err := ParseOrigin(text)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("ParseOrigin(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

// TestTokens checks that a stored token is readable only by its owner and is found only under its own origin.
func TestTokens(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")
	const origin = "https://a.example.com"
	if err := SaveToken(origin, "station_a"); err != nil {
		t.Fatal(err)
	}
	for o, want := range map[Origin]string{
		origin:                 "station_a",
		origin + ":8443":       "",
		origin + ".evil.com":   "",
		"http://a.example.com": "",
	} {
		if got, err := LoadToken(o); got != want || err != nil {
			t.Errorf("LoadToken(%q) = %q, %v; want %q", o, got, err, want)
		}
	}
	path, err := TokenPath(origin)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("got %v, %v; want mode 0600", info, err)
	}
}

// TestSymlinkedLink checks that a cloned repository cannot make a command read an arbitrary file by making LinkFile a symbolic link.
func TestSymlinkedLink(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Symlink("/dev/zero", LinkFile); err != nil {
		t.Fatal(err)
	}
	if _, err := FindLink(); err == nil || !strings.Contains(err.Error(), "must be a regular file") {
		t.Errorf("got error %v, want a rejection", err)
	}
}
