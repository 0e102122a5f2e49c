package transportrpc

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// BenchmarkHello is a small request and its answer on their way through the RPC layer.
func BenchmarkHello(b *testing.B) {
	answer := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		h := w.Header()
		for _, name := range []string{"X-Request-Id", "X-Station-Id", "X-Content-Type-Options", "Content-Type", "Content-Length"} {
			h[name] = []string{"68"}
		}
		_, _ = w.Write(make([]byte, 68))
	})
	handler := connect(b, answer)
	r := httptest.NewRequest(http.MethodGet, "/objects/hello", http.NoBody)
	r.Header.Set("Accept", "*/*")
	r.Header.Set("User-Agent", "curl/8.0")
	b.ReportAllocs()
	b.ResetTimer()
	for b.Loop() {
		handler.ServeHTTP(httptest.NewRecorder(), r)
	}
}

// BenchmarkPass is the way of such a request to another station, while others are under way.
func BenchmarkPass(b *testing.B) {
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
