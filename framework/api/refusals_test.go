package api

import (
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestRefusalLog checks that the lines for refused requests are limited per client and in total, and cannot be forged.
func TestRefusalLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		l := &listener{shared: newShared(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), "s", Parts{})}
		l.ObjectsOnly = true
		refuse := func(n int, client func(i int) netip.Addr) (lines int) {
			log.Reset()
			for i := range n {
				x := exchange{listener: l, w: httptest.NewRecorder(), r: httptest.NewRequest("GET", "/", nil)}
				x.Client, x.r.Host = client(i), "a\n"+`msg="request refused" client=192.0.2.1`
				x.fail(busy("Too many uploads."))
			}
			return strings.Count(log.String(), `msg="request refused" client=`)
		}
		oneNetwork := func(i int) netip.Addr { return netip.AddrFrom16([16]byte{0x20, 0x01, 15: byte(i)}) }
		everyone := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }

		if got := refuse(100, oneNetwork); got != clientRefusalBurst {
			t.Errorf("one client caused %d lines, want %d", got, clientRefusalBurst)
		}
		if got, want := refuse(2*totalRefusalBurst, everyone), totalRefusalBurst-clientRefusalBurst; got != want {
			t.Errorf("many clients caused %d lines, want %d", got, want)
		}
		time.Sleep(clientRefusalInterval)
		if refuse(100, oneNetwork) != 1 || !strings.Contains(log.String(), "client=2001:: reason=busy ") {
			t.Errorf("after a pause, got %q, want one line", log.String())
		}
	})
}
