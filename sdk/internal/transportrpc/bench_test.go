package transportrpc

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// BenchmarkHello measures a small request and response through the RPC layer.
func BenchmarkHello(b *testing.B) {
	station := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		h := w.Header()
		for _, name := range []string{"X-Request-Id", "X-Station-Id", "X-Content-Type-Options", "Content-Type", "Content-Length"} {
			h[name] = []string{"68"}
		}
		_, _ = w.Write(make([]byte, 68))
	})
	handler := connect(b, station)
	r := httptest.NewRequest(http.MethodGet, "/objects/hello", http.NoBody)
	r.Header.Set("Accept", "*/*")
	r.Header.Set("User-Agent", "curl/8.0")
	b.ReportAllocs()
	b.ResetTimer()
	for b.Loop() {
		handler.ServeHTTP(httptest.NewRecorder(), r)
	}
}

// BenchmarkForward measures small requests that are forwarded concurrently to another station.
func BenchmarkForward(b *testing.B) {
	p := newPeers(b, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 68)) }))
	r := httptest.NewRequest(http.MethodGet, "/objects/hello", http.NoBody)
	b.ReportAllocs()
	b.SetParallelism(16)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if err := p.Forward(httptest.NewRecorder(), r); err != nil {
				b.Error(err)
			}
		}
	})
}
