package config_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/pluginhost/listen"
)

const visitors = `
transport "http" {
  listen = "0.0.0.0:8080"
  serves = "objects"
  hosts  = ["App.example.com", "app.example.com", "192.168.1.7"]
}
`

// TestServing: what the file says of a transport's clients reaches the kernel, with the
// defaults of what it does not say.
func TestServing(t *testing.T) {
	inFolder(t, visitors+"transport \"http\" {\n max_body = 65536\n}\ntransport \"http\" {\n listen = \"[::1]:0\"\n serves = \"objects\"\n rate = 0\n proxies = [\"10.0.0.2\", \"172.16.0.0/12\", \"fd00::1\"]\n}")
	c := load(t, sources("station.hcl"))
	want := []listen.Serving{
		{ObjectsOnly: true, Hosts: []string{"app.example.com", "192.168.1.7"}, Rate: 50, MaxBody: 1 << 20, MaxVisitorBody: 1 << 20},
		{MaxBody: 65536},
		{ObjectsOnly: true, MaxBody: 1 << 20, MaxVisitorBody: 1 << 20, Proxies: []netip.Prefix{
			netip.MustParsePrefix("10.0.0.2/32"), netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("fd00::1/128"),
		}},
	}
	for i := range want {
		want[i].UploadsPerClient, want[i].DownloadsPerClient = 256, 256
	}
	var got []listen.Serving
	for _, transport := range c.Transports {
		got = append(got, transport.Serving)
	}
	if d := cmp.Diff(want, got, cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// TestOperatorIsNeverLockedOut: a transport for visitors comes beside the operator's, to
// which --listen holds.
func TestOperatorIsNeverLockedOut(t *testing.T) {
	told := "transport \"told\" {\n program = \"./told\"\n}\n"
	for _, c := range []struct {
		name, file string
		over       []override
		listen     string // of all transports, in their order
	}{
		{"visitors alone", visitors, nil, "127.0.0.1:8001 0.0.0.0:8080"},
		{"--listen", visitors, []override{flagged("listen", "unix:s")}, "unix:s 0.0.0.0:8080"},
		{"both", visitors + "transport \"http\" {\n listen = \"127.0.0.1:9\"\n}", nil, "0.0.0.0:8080 127.0.0.1:9"},
		{"both and --listen", visitors + "transport \"http\" {\n}", []override{flagged("listen", "127.0.0.1:7")}, "0.0.0.0:8080 127.0.0.1:7"},
		{"visitors and another plugin", told + visitors, nil, "127.0.0.1:8001  0.0.0.0:8080"},
		{"another plugin alone", told, nil, ""},
		{"another plugin for visitors", "transport \"told\" {\n program = \"./told\"\n serves = \"objects\"\n}", nil, "127.0.0.1:8001 "},
		{"an http of somebody else that does not listen", "transport \"http\" {\n program = \"./http\"\n}", nil, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			inFolder(t, c.file)
			src := sources("station.hcl", c.over...)
			var at []string
			for _, transport := range load(t, src).Transports {
				at = append(at, transport.Listen.String())
			}
			if got := strings.Join(at, " "); got != c.listen {
				t.Errorf("they listen on %q, want %q", got, c.listen)
			}
		})
	}
}

// TestStationsOwnSettingsCount: a plugin's option cannot hide a setting of the station, nor
// be listed beside it.
func TestStationsOwnSettingsCount(t *testing.T) {
	own := schemas["transport http"]
	defer func() { schemas["transport http"] = own }()
	rival, _ := schemas["storage tsv"].Option("workers")
	rival.Name = "max_body"
	schemas["transport http"] = append(own[:1:1], rival)
	c := load(t, sources(""))
	var values []string
	for _, s := range c.Settings {
		if s.Name == "max_body" {
			values = append(values, s.Value)
		}
	}
	if d := cmp.Diff([]string{"8388608"}, values); d != "" {
		t.Errorf("max_body (-want +got):\n%s", d)
	}
}
