package storagepostgres

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// values returns the plugin's options for a URL. Any other options are passed as name-value pairs.
func values(t *testing.T, url string, pairs ...string) plugin.Values {
	t.Helper()
	settings := map[string]string{"url": url}
	for i := 0; i < len(pairs); i += 2 {
		settings[pairs[i]] = pairs[i+1]
	}
	v, err := schema.Parse(settings)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// wantError checks an error's kind and message. It also checks that the error does not contain "hush", which tests put in URLs to detect
// leaks.
func wantError(t *testing.T, err error, kind errs.Kind, message string) {
	t.Helper()
	if !errs.Is(err, kind) || !strings.Contains(errs.From(err).Text(), message) {
		t.Fatalf("got %v (%v), want %v with %q", err, errs.KindOf(err), kind, message)
	}
	if strings.Contains(err.Error(), "hush") || strings.Contains(err.Error(), "127.0.0.1") {
		t.Fatalf("the error reveals part of the URL: %v", err)
	}
}

func TestInvalidURL(t *testing.T) {
	for url, want := range map[string]string{
		"mysql://hush:hush@hush/hush":                                    "must start with postgres://",
		"host=hush password=hush":                                        "must start with postgres://",
		"postgres://hush:hush@hush@hush/hush":                            "Percent-encode",
		"postgres://hush:123/hush@hush/hush":                             "Percent-encode",
		"postgres://hush:123?hush@hush/hush":                             "Percent-encode",
		"postgres://hush:hush%zz@hush/hush":                              "percent-encode",
		"postgres://hush:hush@hush:hush/hush":                            "Check the port",
		"postgres://hush:hush@hush/hush?sslmode=hush":                    "parameters",
		"postgres://hush/hush?sslmode=verify-full&sslrootcert=/hush.crt": "cannot be read: no such file",
	} {
		t.Run(url, func(t *testing.T) {
			_, err := open(t.TempDir(), values(t, url), nil)
			wantError(t, err, errs.Invalid, want)
		})
	}
}

func TestInvalidOptions(t *testing.T) {
	for _, c := range [][2]string{{"schema", ""}, {"schema", "Shop"}, {"schema", strings.Repeat("s", 64)}, {"timeout", "0"}} {
		_, err := open(t.TempDir(), values(t, "postgres://hush/hush", c[0], c[1]), nil)
		wantError(t, err, errs.Invalid, "The "+c[0]+" option")
	}
}
