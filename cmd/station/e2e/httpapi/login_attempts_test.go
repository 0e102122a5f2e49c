package httpapi_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestLoginCountsOversizedAttempts sends fields that would make the refusal exceed the response limit, and so roll back the count.
func TestLoginCountsOversizedAttempts(t *testing.T) {
	t.Parallel()
	s, site, _ := stationtest.LaunchClub(t)
	for i, field := range []string{"back", "name"} {
		form := url.Values{"name": {"ada"}, "password": {"wrong horse"}}
		form.Set(field, strings.Repeat(`"`, 220_000)) // five bytes each in HTML
		header := map[string]string{"X-Forwarded-For": fmt.Sprint("192.0.2.", i)}
		attempts, status := 0, http.StatusUnauthorized
		for status == http.StatusUnauthorized && attempts <= 20 { // a new period may begin meanwhile
			status = stationtest.Send(t, stationtest.LoopbackClient(), "POST", site+"/login", form.Encode(), header).Status
			attempts++
		}
		if status != http.StatusTooManyRequests || attempts <= 10 {
			t.Errorf("with a long %s, attempt %d got %d", field, attempts, status)
		}
	}
	s.Shutdown()
}

// TestLoginWithFullState checks that a password is not checked when there is no room to count the attempt.
func TestLoginWithFullState(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s, site, cookie := stationtest.LaunchClub(t)
	keys := 0
	for _, batch := range []string{"count=25&size=250000", "count=1&size=250000", "count=1&size=10000", "count=1&size=400", "count=1&size=0"} {
		for status := http.StatusNoContent; status == http.StatusNoContent; keys++ {
			status = stationtest.Send(t, stationtest.LoopbackClient(), "POST", site+"/fill", fmt.Sprintf("key=%d-&%s", keys, batch), nil).Status
		}
	}
	wrong := stationtest.LogIn(t, site, "ada", "wrong horse", "192.0.2.1", cookie)
	correct := stationtest.LogIn(t, site, "ada", "correct horse", "192.0.2.1", cookie)
	if wrong.Status != http.StatusInternalServerError || correct.Status != wrong.Status {
		t.Errorf("a wrong password got %s, the correct one %s", wrong, correct)
	}
	s.Shutdown()
}
