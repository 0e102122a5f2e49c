package config_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/framework/server/config"
)

const visitors = `
transport "http" {
  listen = "0.0.0.0:8080"
  serves = "objects"
  hosts  = ["App.example.com", "app.example.com", "192.168.1.7"]
}
`

// TestServing checks the access settings of transports, and their defaults.
func TestServing(t *testing.T) {
	inFolder(t, visitors+`
transport "http" {
  max_body = 65536
}
transport "http" {
  listen  = "[::1]:0"
  serves  = "objects"
  rate    = 0
  proxies = ["10.0.0.2", "172.16.0.0/12", "fd00::1"]
}`)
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

// TestOperatorIsNeverLockedOut checks that a public listener does not replace the operator listener, and that --listen
// applies to the operator listener.
func TestOperatorIsNeverLockedOut(t *testing.T) {
	custom := "transport \"custom\" {\n program = \"./custom\"\n serves = \"all\"\n}\n"
	for _, c := range []struct {
		name, file string
		over       []override
		listen     string // the addresses of all transports, in order
	}{
		{"only visitors", visitors, nil, "127.0.0.1:8001 0.0.0.0:8080"},
		{"--listen", visitors, []override{flagged("listen", "unix:s")}, "unix:s 0.0.0.0:8080"},
		{"both", visitors + "transport \"http\" {\n listen = \"127.0.0.1:9\"\n}", nil, "0.0.0.0:8080 127.0.0.1:9"},
		{"both and --listen", visitors + "transport \"http\" {\n}",
			[]override{flagged("listen", "127.0.0.1:7")}, "0.0.0.0:8080 127.0.0.1:7"},
		{"visitors and another plugin", custom + visitors, nil, "127.0.0.1:8001  0.0.0.0:8080"},
		{"only another plugin", custom, nil, ""},
		{"another plugin for visitors", "transport \"custom\" {\n program = \"./custom\"\n serves = \"objects\"\n}",
			nil, "127.0.0.1:8001 "},
		{"a third-party http plugin that does not listen", "transport \"http\" {\n program = \"./http\"\n}", nil, "127.0.0.1:8001 "},
	} {
		t.Run(c.name, func(t *testing.T) {
			inFolder(t, c.file)
			src := sources("station.hcl", c.over...)
			var at []string
			for _, transport := range load(t, src).Transports {
				at = append(at, transport.Listen.String())
			}
			if got := strings.Join(at, " "); got != c.listen {
				t.Errorf("the transports listen on %q, want %q", got, c.listen)
			}
		})
	}
}

// TestOperatorAccessNeedsLocalAddress checks that a transport's clients are operators by default only if the station has seen its address.
func TestOperatorAccessNeedsLocalAddress(t *testing.T) {
	for _, c := range []struct {
		name, settings string
		over           []override
		visitors       bool
	}{
		{"custom", "", nil, true},
		{"custom", "rate = 0", nil, true},
		{"custom", "", []override{flagged("listen", "127.0.0.1:7")}, true},
		{"custom", `serves = "all"`, nil, false},
		{"custom", `listen = "127.0.0.1:7"`, nil, false},
		{"http", "", nil, true},
		{"http", "", []override{flagged("listen", "127.0.0.1:7")}, false},
	} {
		inFolder(t, fmt.Sprintf("transport %q {\n program = \"./plugin\"\n %s\n}", c.name, c.settings))
		all := load(t, sources("station.hcl", c.over...)).Transports
		if got := all[len(all)-1].Serving.ObjectsOnly; got != c.visitors {
			t.Errorf("%+v: ObjectsOnly = %t", c, got)
		}
	}
	inFolder(t, "transport \"custom\" {\n program = \"./plugin\"\n listen = \"\"\n}")
	if _, err := config.Load(t.Context(), sources("station.hcl")); err == nil {
		t.Error("an empty address was accepted for operators")
	}
}

// TestSettingsShadowPluginOptions checks that a station setting hides a plugin option of the same name.
func TestSettingsShadowPluginOptions(t *testing.T) {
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
