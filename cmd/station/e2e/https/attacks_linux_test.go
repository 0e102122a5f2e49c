//go:build slow || soak

package https_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const targetSite = `object.access = "public"
object.host = "a.example"
function GET(request)
  crypto.uuid() -- prevents caching, so that each request has a response of its own
  if request.events then return events.subscribe("news") end
  if request.file then return files.response("file") end
  return ("x"):rep(tonumber(request.size or 5))
end
function POST(_, call) return { size = call.files.f and call.files.f.size } end`

const bystanderSite = `object.access = "public"
object.host = "b.example"
function POST() return { count = state.incr("count"), page = ("x"):rep(50000) } end`

// attack is what a client sends on each of its connections. It never reads a response.
type attack struct {
	name      string
	conns     int
	protocols []string // for ALPN
	data      []byte
}

func overHTTP1(name, format string, args ...any) attack {
	return attack{name: name, conns: 520, protocols: []string{"http/1.1"}, data: fmt.Appendf(nil, format, args...)}
}

// frames builds the client's side of an HTTP/2 connection.
type frames struct {
	*http2.Framer
	block   bytes.Buffer
	encoder *hpack.Encoder
}

// overHTTP2 returns an attack that calls write for each stream. The client accepts no response bodies.
func overHTTP2(name string, conns, streams int, write func(f *frames, id uint32)) attack {
	data := bytes.NewBufferString(http2.ClientPreface)
	f := &frames{Framer: http2.NewFramer(data, nil)}
	f.encoder = hpack.NewEncoder(&f.block)
	_ = f.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize}) // writes to a buffer cannot fail
	for i := range streams {
		write(f, uint32(2*i+1))
	}
	return attack{name: name, conns: conns, protocols: []string{"h2"}, data: data.Bytes()}
}

// request writes a request's headers. Only a GET is complete without a body.
func (f *frames) request(id uint32, method, path string, fields ...string) {
	f.unfinished(id, method, path, fields...)
	_ = f.WriteContinuation(id, true, nil)
}

func (f *frames) unfinished(id uint32, method, path string, fields ...string) {
	fields = append([]string{":method", method, ":scheme", "https", ":authority", "a.example", ":path", path}, fields...)
	for field := range slices.Chunk(fields, 2) {
		_ = f.encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
	}
	_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, EndStream: method == http.MethodGet, BlockFragment: f.block.Next(16000)})
	for f.block.Len() > 0 {
		_ = f.WriteContinuation(id, false, f.block.Next(16000))
	}
}

func (f *frames) body(id uint32, text string) {
	for piece := range slices.Chunk([]byte(text), 16000) {
		_ = f.WriteData(id, false, piece)
	}
}

func attacks() []attack {
	var names []string
	for i := range 12_000 {
		names = append(names, strconv.FormatInt(int64(i), 36))
	}
	tinyHeaders := strings.Join(names, ":\n") + ":\n"
	cookies := slices.Repeat([]string{"cookie", "a=" + strings.Repeat("x", 3900)}, 15)
	million := strings.Repeat("x", 1e6)
	const (
		get  = "GET /%s HTTP/1.1\r\nHost: a.example\r\n"
		post = "POST / HTTP/1.1\r\nHost: a.example\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s"
		form = "multipart/form-data; boundary=B"
		file = "--B\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\n"
	)
	return []attack{
		{name: "large handshakes", conns: 520, protocols: append(slices.Repeat([]string{"x"}, 7000), "h2")},
		overHTTP1("unfinished tiny headers", get+"%s", "", tinyHeaders),
		overHTTP1("pipelined tiny headers", get+"\r\n"+get+"%s", "", "", tinyHeaders[:16000]),
		overHTTP1("event streams with tiny headers", get+"%s\r\n", "?events=1", tinyHeaders),
		overHTTP1("event streams with long queries", get+"\r\n", "?events=1"+strings.Repeat("&a", 9000)),
		overHTTP1("unfinished small bodies", post, "text/plain", 65000, million[:64000]),
		overHTTP1("unfinished large bodies", post, "text/plain", len(million)+1, million),
		overHTTP1("unfinished uploads", post, form, 1<<30, file+million[:600_000]),
		overHTTP1("unfinished tiny part headers", post, form, 1<<30, "--B\r\n"+tinyHeaders[:45000]),
		overHTTP1("part headers with many parameters", post, form, 1<<30,
			"--B\r\nContent-Disposition: form-data; name=f;"+strings.Repeat(strings.Join(names, "=1;")+"=1;", 12)+"\r\n\r\nx"),
		overHTTP2("compressed headers", 520, 100, func(f *frames, id uint32) { f.request(id, "GET", "/", cookies...) }),
		overHTTP2("unfinished headers", 520, 1, func(f *frames, id uint32) { f.unfinished(id, "GET", "/", "a", million[:60000]) }),
		overHTTP2("invalid headers", 520, 100, func(f *frames, id uint32) { f.request(id, "GET", "/", append(cookies, "te", "x")...) }),
		overHTTP2("declared trailers", 40, 20, func(f *frames, id uint32) {
			f.request(id, "POST", "/", "trailer", strings.Join(names, ","))
		}),
		overHTTP2("rapid reset", 40, 1000, func(f *frames, id uint32) {
			f.request(id, "POST", "/", append(cookies, "content-length", "1")...)
			_ = f.WriteRSTStream(id, http2.ErrCodeCancel)
		}),
		overHTTP2("unread request bodies", 520, 1, func(f *frames, id uint32) {
			f.request(id, "POST", "/", "te", "x")
			f.body(id, million)
		}),
		overHTTP2("unread small responses", 520, 100, func(f *frames, id uint32) { f.request(id, "GET", "/?size=65000") }),
		overHTTP2("unread large responses", 3, 100, func(f *frames, id uint32) { f.request(id, "GET", "/?size=1000000") }),
		overHTTP2("unread files", 3, 100, func(f *frames, id uint32) { f.request(id, "GET", "/?file=1") }),
	}
}

// TestAttacksFromOneAddress checks that one address adds at most 200 MiB to the memory of a station with default settings, and does not
// fail another site's writes.
func TestAttacksFromOneAddress(t *testing.T) {
	from := visitorAddress(t)
	for _, a := range attacks() {
		t.Run(a.name, func(t *testing.T) {
			s := stationtest.LaunchHTTPS(t, stationtest.WorkDirWith(t, "a", targetSite, "b", bystanderSite), "", "a.example", "b.example")
			s.Fetch(http.MethodPut, "/api/objects/a/files/file", bytes.NewReader(make([]byte, 4<<20)), http.StatusCreated)
			write := func() {
				if res := stationtest.Send(t, s.Client, http.MethodPost, "https://b.example/", "", nil); res.Status != http.StatusOK {
					t.Fatalf("a write to the other site failed: %v", res)
				}
			}
			write()
			before := peakMemory(t, s.Station)
			a.run(t, from, s.Addr)
			pace := time.Tick(100 * time.Millisecond)
			for range testenv.Size(15, 120) {
				<-pace
				write()
			}
			added := (peakMemory(t, s.Station) - before) >> 20
			t.Logf("added %d MiB", added)
			if added > 200 {
				t.Errorf("the attack added %d MiB, want at most 200", added)
			}
		})
	}
}

// run sends the attack, and keeps its connections open until the test ends. The station may refuse or close any but the first.
func (a attack) run(t *testing.T, from net.IP, to string) {
	config := &tls.Config{InsecureSkipVerify: true, NextProtos: a.protocols, CurvePreferences: []tls.CurveID{tls.X25519}}
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: from}, Timeout: stationtest.Patience}
	var writes sync.WaitGroup
	for i := range a.conns {
		c, err := tls.DialWithDialer(dialer, "tcp", to, config)
		if err != nil && i == 0 {
			t.Fatal(err)
		}
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = c.NetConn().Close() })
		writes.Go(func() {
			_ = c.SetWriteDeadline(time.Now().Add(5 * time.Second))
			_, _ = c.Write(a.data)
		})
	}
	writes.Wait()
}

// visitorAddress returns an address of this machine that the station does not trust as a proxy. Linux can connect from it to loopback.
func visitorAddress(t *testing.T) net.IP {
	all, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && !n.IP.IsLoopback() {
			return n.IP
		}
	}
	t.Skip("this machine has only loopback addresses")
	return nil
}

// peakMemory returns the sum of the peak resident sizes of the station's processes, in bytes.
func peakMemory(t *testing.T, s *stationtest.Station) (sum int) {
	plugins, err := stationtest.Children(s.Cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range append(plugins, stationtest.Child{PID: s.Cmd.Process.Pid}) {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID))
		if err != nil {
			t.Fatal(err)
		}
		_, line, _ := strings.Cut(string(status), "VmHWM:")
		var kib int
		if _, err := fmt.Sscan(line, &kib); err != nil {
			t.Fatal(err)
		}
		sum += kib << 10
	}
	return sum
}

// TestLargestUpload checks that a visitor can upload a file of the largest default size over HTTP/2.
func TestLargestUpload(t *testing.T) {
	s := stationtest.LaunchHTTPS(t, stationtest.WorkDirWith(t, "a", targetSite), "", "a.example")
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: visitorAddress(t)}}
	s.Client.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return dialer.DialContext(ctx, network, s.Addr)
	}
	contentType, body := stationtest.FormWithFile("f", "video", strings.Repeat("x", 100<<20))
	res := stationtest.Send(t, s.Client, http.MethodPost, "https://a.example/", body, map[string]string{"Content-Type": contentType})
	if res.Status != http.StatusOK || !strings.Contains(res.Body, strconv.Itoa(100<<20)) {
		t.Errorf("got %v, want the file's size", res)
	}
}
