package api

import (
	"encoding/json"
	"fmt"

	"github.com/dbbasic/station/framework/api/apitypes"
)

const (
	domain      = "station.example.com"
	atDomain    = "Host: " + domain
	fromConsole = "Sec-Fetch-Site: same-origin"
)

func bearer(secret string) string { return "Authorization: Bearer " + secret }

// newToken creates a token as the local operator, and returns its secret.
func (s *station) newToken(name, can, only string) string {
	s.t.Helper()
	return s.createToken(fmt.Sprintf(`{"name": %q, "can": [%q], "only": %q}`, name, can, only))
}

func (s *station) createToken(body string) string {
	s.t.Helper()
	var created apitypes.NewToken
	got := s.do("POST", "/api/tokens", body)
	if err := json.Unmarshal([]byte(got.body), &created); err != nil || got.StatusCode != 201 {
		s.t.Fatalf("creating the token %s: %d %s", body, got.StatusCode, got.body)
	}
	return created.Secret
}
