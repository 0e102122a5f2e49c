package transporthttp

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3/acme"
	"go.uber.org/zap"
)

// redirectHandler returns the handler for port 80. The handler responds to ACME HTTP-01 challenges and redirects all other requests to port
// 443 on the same host. No request reaches the station.
func redirectHandler(log *slog.Logger, dataDir string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Pattern = "/…" // the access log omits the path, because only the station can redact its secrets
		host := (&url.URL{Host: r.Host}).Hostname()
		if host == "" || !strings.HasPrefix(r.URL.RequestURI(), "/") {
			http.Error(w, "This server is available only over HTTPS.", http.StatusBadRequest)
			return
		}
		if certmagic.LooksLikeHTTPChallenge(r) {
			challenges, err := pendingChallenges(dataDir, host)
			if err != nil {
				log.Error("cannot read the pending ACME challenges", "host", host, "error", err)
			}
			for i := range challenges {
				if certmagic.SolveHTTPChallenge(zap.NewNop(), w, r, challenges[i]) {
					return
				}
			}
		}
		w.Header().Set("Location", "https://"+urlHost(host)+r.URL.RequestURI())
		w.WriteHeader(http.StatusPermanentRedirect)
	})
}

// pendingChallenges returns the challenges for host that the process on port 443 has stored in the shared data folder. It searches the
// folders of all certificate authorities so that the settings block for port 80 does not have to repeat the ACME options.
func pendingChallenges(dataDir, host string) ([]acme.Challenge, error) {
	const maxFileName = 255
	file := certmagic.StorageKeys.Safe(host) + ".json"
	authorities, err := os.ReadDir(filepath.Join(dataDir, "acme"))
	if errors.Is(err, fs.ErrNotExist) || len(file) > maxFileName {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var all []acme.Challenge
	for _, authority := range authorities {
		text, err := os.ReadFile(filepath.Join(dataDir, "acme", authority.Name(), "challenge_tokens", file))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return all, err
		}
		var challenge acme.Challenge
		if err := json.Unmarshal(text, &challenge); err != nil {
			return all, err
		}
		all = append(all, challenge)
	}
	return all, nil
}
