//go:build slow || soak

package faults_test

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestTransfersOutliveKills repeatedly kills a station while its objects transfer money by message. The total must stay the same, and
// each message must be applied once, in order.
func TestTransfersOutliveKills(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	scripts, data, client := t.TempDir(), t.TempDir(), stationtest.NewClient(t)
	var url atomic.Value
	bank := &stationtest.Bank{Request: func(method, path, body string) stationtest.Result {
		return request(client, method, fmt.Sprint(url.Load(), path), body)
	}}
	for i := range testenv.Size(8, 200) {
		name := fmt.Sprint("account", i)
		bank.Accounts = append(bank.Accounts, name)
		if err := stationtest.WriteNew(filepath.Join(scripts, name+".lua"), stationtest.AccountScript); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.Launch(t, stationtest.ServeCommand(t, scripts, data))
	url.Store(s.URL)
	for range testenv.Size(4, 20) {
		stop := bank.Transfer(t, random, bank.Accounts)
		bank.AwaitTransfers(t, 100+random.IntN(testenv.Size(200, 3000)))
		s.Kill()
		stop() // before another test's station can take over the port
		s = stationtest.Launch(t, stationtest.ServeCommand(t, scripts, data))
		url.Store(s.URL)
	}
	if sum := bank.Audit(t); int64(sum.Sent) < bank.Acknowledged.Load() {
		t.Errorf("only %d of %d acknowledged transfers exist", sum.Sent, bank.Acknowledged.Load())
	}
	s.Shutdown()
}

// request sends a request. The status is 0 if no complete response arrives.
func request(client *http.Client, method, url, body string) stationtest.Result {
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return stationtest.Result{Body: err.Error()}
	}
	r.Header.Set("Content-Type", "application/json")
	response, err := client.Do(r)
	if err != nil {
		return stationtest.Result{Body: err.Error()}
	}
	defer func() { _ = response.Body.Close() }() // read-only
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return stationtest.Result{Body: err.Error()}
	}
	return stationtest.Result{Status: response.StatusCode, Body: string(text)}
}
