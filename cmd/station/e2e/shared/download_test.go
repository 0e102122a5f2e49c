//go:build external

package shared_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestSlowDownloadDoesNotBlockAHandover(t *testing.T) {
	t.Parallel()
	const size = 9 << 20 // more than the sockets can buffer
	front, home := drainedPair(t, "", "ledger.lua", ledgerScript)
	url := home.operator + "/api/objects/ledger/files/big"
	send(oneShot, "PUT", url, strings.Repeat("x", size))
	download, err := http.Get(url)
	must(t, err)
	defer func() { _ = download.Body.Close() }()
	front.wantOutput(true, "", "cluster", "drain", "--undo")
	home.await("POST", "/api/cluster/drain", 200, "")
	awaitOwners(front)
	if n, err := io.Copy(io.Discard, download.Body); n != size {
		t.Errorf("the download ended after %d of %d bytes: %v", n, size, err)
	}
}
