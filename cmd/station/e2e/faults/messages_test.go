//go:build slow || soak

package faults_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestTransfersOutliveKills repeatedly kills a station while its objects transfer money by message. The total must stay the same, and
// each message must be applied once, in order.
func TestTransfersOutliveKills(t *testing.T) {
	t.Parallel()
	t.Run("objects", func(t *testing.T) { transferAndKill(t, "account", "") })
	t.Run("instances", func(t *testing.T) {
		transferAndKill(t, "account:", "object.instances = { max = 200, index = 'balance' }\n")
	})
}

func transferAndKill(t *testing.T, prefix, header string) {
	t.Parallel()
	random := testenv.Rand(t)
	scripts, data, client := t.TempDir(), t.TempDir(), stationtest.NewClient(t)
	var url atomic.Value
	bank := &stationtest.Bank{Request: func(method, path, body string) stationtest.Result {
		return request(client, method, fmt.Sprint(url.Load(), path), body)
	}}
	for i := range testenv.Size(8, 200) {
		name := fmt.Sprint(prefix, i)
		bank.Accounts = append(bank.Accounts, name)
		file := filepath.Join(scripts, string(id.Object(name).Script())+".lua")
		if err := os.WriteFile(file, []byte(header+stationtest.AccountScript), 0o600); err != nil {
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
	if header != "" {
		testenv.Until(t, "the index has caught up", func() bool {
			r := bank.Request(http.MethodGet, "/api/objects/account/state/count?sum=.", "")
			return strings.Contains(r.Body, fmt.Sprintf(`"count":%d,"sum":0`, len(bank.Accounts)))
		})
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
