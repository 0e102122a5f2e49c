package remote

import (
	"net/url"
	"strings"
	"testing"
)

// FuzzOrigin checks that an Origin is canonical and that net/http would connect to the host that the user wrote.
func FuzzOrigin(f *testing.F) {
	seeds := []string{"https://Station.example.com:443/", "http://[::1]:8001", "https://a@b", `https://a\@b`, "http://a:80:80"}
	for _, seed := range seeds {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		origin, err := ParseOrigin(text)
		if err != nil {
			return
		}
		if again, err := ParseOrigin(string(origin)); again != origin {
			t.Errorf("%q becomes %q, and then %q (%v)", text, origin, again, err)
		}
		written, err := url.Parse(text)
		if err != nil {
			return // no request can be sent
		}
		used, err := url.Parse(string(origin))
		if err != nil || used.Scheme+"://"+used.Host != string(origin) || used.Scheme != written.Scheme ||
			!strings.EqualFold(used.Hostname(), written.Hostname()) {
			t.Errorf("%q becomes %q (%v)", text, origin, err)
		}
	})
}
