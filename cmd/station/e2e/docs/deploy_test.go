package docs_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// siteFunctions are those of a website that says what reaches it.
const siteFunctions = `
route("GET /seen/{rest...}", function(request, call)
  return { ip = call.ip, host = call.host, secure = call.secure, session = call.cookies.session, path = call.path, id = request.id }
end)
function POST(_, call) call.cookies.session = "secret" end
`

// TestDeployNginx runs the nginx of DEPLOY.md before a station that has the settings for it.
func TestDeployNginx(t *testing.T) {
	s := launchDeployed(t, "127.0.0.1:8080")
	certificate, trusted := testCertificate(t, t.TempDir())
	c := stationtest.ThroughNginx(t, strings.NewReplacer(
		"http://127.0.0.1:8080", s.PublicURL,
		"/etc/letsencrypt/live/shop.example.com/fullchain.pem", certificate, "/etc/letsencrypt/live/shop.example.com/privkey.pem", certificate,
	).Replace(stationtest.DeployBlock(t, "nginx", "listen 443")))
	c.Transport.(*http.Transport).TLSClientConfig = trusted
	checkSite(s, c, "203.0.113.7")
	if r := stationtest.Send(t, c, "GET", "http://shop.example.com/cart?id=1", "", nil); r.Header.Get("Location") != "https://shop.example.com/cart?id=1" {
		t.Errorf("without HTTPS a visitor gets %s and is led to %q", r, r.Header.Get("Location"))
	}
	s.Shutdown()
}

// TestDeployNginxOtherSite checks that the nginx of DEPLOY.md exposes only the site that it names.
func TestDeployNginxOtherSite(t *testing.T) {
	s := launchDeployed(t, "127.0.0.1:8080")
	saveSite(s, "192.168.1.20") // for the local network
	certificate, trusted := testCertificate(t, t.TempDir())
	const certificates = "/etc/letsencrypt/live/shop.example.com/"
	paths := strings.NewReplacer(
		"http://127.0.0.1:8080", s.PublicURL, certificates+"fullchain.pem", certificate, certificates+"privkey.pem", certificate)
	dial := stationtest.ThroughNginx(t, paths.Replace(stationtest.DeployBlock(t, "nginx", "listen 443"))).Transport.(*http.Transport).DialContext
	for _, target := range []string{"/seen/", "https://shop.example.com/seen/"} {
		plain, err := dial(t.Context(), "tcp", ":443")
		if err != nil {
			t.Fatal(err)
		}
		conn := tls.Client(plain, trusted)
		_, sendErr := io.WriteString(conn, "GET "+target+" HTTP/1.1\r\nHost: 192.168.1.20\r\nConnection: close\r\n\r\n")
		status, readErr := bufio.NewReader(conn).ReadString('\n')
		err = errors.Join(sendErr, readErr, plain.Close())
		if err != nil || !strings.HasPrefix(status, "HTTP/1.1 4") {
			t.Errorf("GET %s: got %q, %v; want it refused", target, status, err)
		}
	}
	s.Shutdown()
}

// TestDeployCaddy does the same with Caddy, which makes the certificate itself.
func TestDeployCaddy(t *testing.T) {
	if _, err := exec.LookPath("caddy"); err != nil {
		t.Skip("caddy is not installed")
	}
	stationtest.RequireOtherAddress(t)
	s := launchDeployed(t, "127.0.0.1:8080")
	checkSite(s, throughCaddy(t, strings.Replace(stationtest.DeployBlock(t, "caddy", "reverse_proxy"), "127.0.0.1:8080", strings.TrimPrefix(s.PublicURL, "http://"), 1)), stationtest.OtherAddress)
	s.Shutdown()
}

// TestDeployHome visits a website in a home network, where it has the address of the machine.
func TestDeployHome(t *testing.T) {
	s := launchDeployed(t, "0.0.0.0:8080")
	saveSite(s, "192.168.1.20")
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(s.PublicURL, "http://"))
	}}}
	cookie, _, _ := strings.Cut(stationtest.Send(t, c, "POST", "http://192.168.1.20:8080/", "a=1", nil).Header.Get("Set-Cookie"), ";")
	want := `{"host":"192.168.1.20:8080","ip":"127.0.0.1","path":"/seen/","secure":false,"session":"secret"}`
	if r := stationtest.Send(t, c, "GET", "http://192.168.1.20:8080/seen/", "", map[string]string{"Cookie": cookie}); strings.TrimSpace(r.Body) != want {
		t.Errorf("the site sees %s, want %s", r, want)
	}
	s.Shutdown()
}

// launchDeployed runs a station with the settings of DEPLOY.md that listen at an address, but on a free port.
func launchDeployed(t *testing.T, listen string) *stationtest.Station {
	t.Helper()
	work, _ := stationtest.WorkDir(t)
	settings := strings.Replace(stationtest.DeployBlock(t, "hcl", listen), listen, "127.0.0.1:0", 1)
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	return stationtest.LaunchIn(t, work)
}

// checkSite opens a website as DEPLOY.md says while the station runs, and visits it through a proxy from an address.
func checkSite(s *stationtest.Station, c *http.Client, from string) {
	s.T.Helper()
	const site = "https://shop.example.com"
	if r := stationtest.Send(s.T, c, "GET", site+"/", "", nil); r.Status != http.StatusForbidden || !strings.Contains(r.Body, "unknown_host") {
		s.T.Errorf("before any object has the name, a visitor gets %s", r)
	}
	saveSite(s, "shop.example.com")
	header := map[string]string{"X-Test-Client": from, "X-Forwarded-For": "198.51.100.1", "X-Forwarded-Proto": "http", "X-Forwarded-Host": "evil.example"}
	r := stationtest.Send(s.T, c, "POST", site+"/", "a=1", header)
	cookie := r.Header.Get("Set-Cookie")
	if !strings.HasPrefix(cookie, "__Host-session=") || !strings.Contains(cookie, "; Secure") || r.Status >= 300 {
		s.T.Errorf("a visitor who logs in gets %s with the cookie %q", r, cookie)
	}
	header["Cookie"], _, _ = strings.Cut(cookie, ";")
	want := `{"host":"shop.example.com","id":"1","ip":"` + from + `","path":"/seen/a%3Fb","secure":true,"session":"secret"}`
	if r := stationtest.Send(s.T, c, "GET", site+"/seen/a%3Fb?id=1", "", header); strings.TrimSpace(r.Body) != want {
		s.T.Errorf("the site sees %s, want %s", r, want)
	}
}

// saveSite saves a website with the lines of DEPLOY.md that give it a name.
func saveSite(s *stationtest.Station, name string) {
	s.T.Helper()
	source, err := json.Marshal(map[string]string{"code": stationtest.DeployBlock(s.T, "lua", name) + siteFunctions})
	if err != nil {
		s.T.Fatal(err)
	}
	if r := stationtest.Send(s.T, stationtest.NewClient(s.T), "PUT", s.URL+"/objects/shop?source=true", string(source), map[string]string{"Content-Type": "application/json"}); r.Status >= 300 {
		s.T.Fatalf("the operator cannot save the script: %s", r)
	}
}

// throughCaddy runs Caddy with a Caddyfile, and gives a client whose requests go there, whatever their host is.
func throughCaddy(t *testing.T, sites string) *http.Client {
	t.Helper()
	work, address := t.TempDir(), stationtest.FreeAddress(t)
	_, http1, _ := net.SplitHostPort(stationtest.FreeAddress(t))
	_, https, _ := net.SplitHostPort(address)
	settings := "{\n\tadmin off\n\tlocal_certs\n\tskip_install_trust\n\tdefault_bind 127.0.0.1\n\thttp_port " + http1 + "\n\thttps_port " + https + "\n}\n"
	if err := stationtest.WriteNew(filepath.Join(work, "Caddyfile"), settings+sites); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("caddy", "run", "--config", "Caddyfile")
	cmd.Dir, cmd.Env = work, append(os.Environ(), "HOME="+work, "XDG_DATA_HOME="+work, "XDG_CONFIG_HOME="+work)
	stationtest.RunProxy(t, cmd)
	roots := x509.NewCertPool()
	stationtest.Until(t, "caddy has made its certificates", func() bool {
		root, err := os.ReadFile(filepath.Join(work, "caddy", "pki", "authorities", "local", "root.crt"))
		return err == nil && roots.AppendCertsFromPEM(root)
	})
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(stationtest.OtherAddress)}}
	c := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "tcp", address)
		},
	}}
	stationtest.Until(t, "caddy answers", func() bool { return stationtest.Get(t.Context(), c, "https://shop.example.com/").Status != 0 })
	return c
}

// TestDeployUnit: systemd never gives a station up, however long the disk is full. It would after five starts within 10 s.
func TestDeployUnit(t *testing.T) {
	t.Parallel()
	unit := stationtest.DeployBlock(t, "ini", "ExecStart=")
	for _, line := range []string{"StartLimitIntervalSec=0", "Restart=always", "RestartSec=5", "RestartPreventExitStatus=5"} {
		if !strings.Contains(unit, "\n"+line+"\n") {
			t.Errorf("the unit has no line %s", line)
		}
	}
}

// TestDeployBackup copies a station while its object is called, and brings everything back in another folder. The copy has
// each call whole.
func TestDeployBackup(t *testing.T) {
	work, again := t.TempDir(), t.TempDir()
	for file, text := range map[string]string{
		filepath.Join(work, "station.hcl"):           "",
		filepath.Join(work, "scripts/nightly.lua"):   `object = { schedules = { { cron = "0 3 1 1 *", run = "f" } } } function f() end function GET() end`,
		filepath.Join(work, "scripts/shop/cart.lua"): `function GET() return state.get("a", 0) end`,
		filepath.Join(work, "scripts/count.lua"): `
function GET() state.incr("a") log.info("counted") files.put("b", tostring(state.incr("b"))) end
function POST() return { a = state.get("a"), b = state.get("b"), file = tonumber(files.get("b")), logged = #log.query{ text = "counted", limit = 1000 } } end`,
		filepath.Join(again, "scripts/lib/none.lua"): "return {}",
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchIn(t, work)
	c, stop, ended := stationtest.NewClient(t), make(chan struct{}), make(chan struct{})
	url := s.URL + "/objects/count"
	stationtest.Get(t.Context(), c, url)
	go func() {
		defer close(ended)
		for n := 0; n < 900; n++ { // of which log.query gives all
			select {
			case <-stop:
				return
			default:
				stationtest.Get(t.Context(), c, url)
			}
		}
	}()
	here := strings.NewReplacer("/var/lib/station", work, "$(date +%a)", "Mon").Replace
	stationtest.Shell(t, work, s.URL, here(stationtest.DeployBlock(t, "sh", "station export")))
	close(stop)
	<-ended
	s.Shutdown()

	s = stationtest.LaunchIn(t, again)
	stationtest.Shell(t, again, s.URL, here(stationtest.DeployBlock(t, "sh", "station import")))
	var got struct{ A, B, File, Logged int }
	r := stationtest.Send(t, c, "POST", s.URL+"/objects/count", "", nil)
	if err := json.Unmarshal([]byte(r.Body), &got); err != nil || got.A == 0 || got.A != got.B || got.A != got.File || got.A != got.Logged {
		t.Errorf("the copy has %s", r)
	}
	if r := stationtest.Send(t, c, "GET", s.URL+"/objects/shop_cart", "", nil); r.Status != http.StatusOK {
		t.Errorf("the copy lacks an object: %s", r)
	}
	for _, state := range []string{"stopped", "waiting"} {
		if r := stationtest.Send(t, c, "GET", s.URL+"/jobs", "", nil); !strings.Contains(r.Body, `"object_id":"nightly","state":"`+state+`"`) {
			t.Errorf("the nightly job must be %s: %s", state, r)
		}
		stationtest.Shell(t, again, s.URL, stationtest.DeployBlock(t, "sh", "station jobs resume"))
	}
	s.Shutdown()
}

// testCertificate writes a certificate with its key, and gives what trusts it.
func testCertificate(t *testing.T, folder string) (file string, trusted *tls.Config) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	file = filepath.Join(folder, "certificate.pem")
	if err := stationtest.WriteNew(file, string(text)); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	return file, &tls.Config{RootCAs: roots, ServerName: "example.com"} // which it is for
}

// checkHealth runs the check of the container.
func checkHealth(t *testing.T, s *stationtest.Station) {
	if _, err := exec.LookPath("wget"); err != nil {
		t.Skip("wget is not installed")
	}
	check := regexp.MustCompile(`(?m)^HEALTHCHECK CMD (.+)$`).FindStringSubmatch(stationtest.DeployBlock(t, "dockerfile", "HEALTHCHECK"))
	if check == nil {
		t.Fatal("the container has no check")
	}
	for address, well := range map[string]bool{s.URL: true, s.PublicURL: false} { // visitors do not have it
		command := strings.Replace(check[1], "http://127.0.0.1:8001", address, 1)
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", command).CombinedOutput(); (err == nil) != well {
			t.Errorf("%s: %v %s", command, err, out)
		}
	}
}
