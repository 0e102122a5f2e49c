package config

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/sdk/plugin"
)

// serving reads the settings that control what a transport's clients may do.
func (b *pluginBlock) serving() {
	b.resolve(servingSettings, "")
	if serves := b.given["serves"]; serves.From == Default && !b.bundled && !b.namesAddress() {
		serves.Value = "objects" // the station cannot check that only local clients reach the transport
		b.given["serves"] = serves
	}
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(b.text(name), 10, 64) // already validated
		return n
	}
	b.Serving = listen.Serving{
		ObjectsOnly:        b.text("serves") == "objects",
		MaxBody:            number("max_body"),
		UploadsPerClient:   int(number("max_uploads_per_client")),
		DownloadsPerClient: int(number("max_downloads_per_client")),
		NoCompression:      b.text("compress") == "false",
	}
	maxBody := b.given["max_body"]
	if maxBody.From == Default {
		b.Serving.MaxVisitorBody = listen.DefaultMaxVisitorBody // the operator's transport has visitors too: proxies and other sites
		if b.Serving.ObjectsOnly {
			maxBody.Value = strconv.Itoa(listen.DefaultMaxVisitorBody)
			b.given["max_body"], b.Serving.MaxBody = maxBody, listen.DefaultMaxVisitorBody
		}
	}
	if b.Serving.ObjectsOnly {
		b.Serving.Rate, b.Serving.Hosts = int(number("rate")), b.hosts()
		b.Serving.Proxies = b.proxies()
		return
	}
	for _, name := range forVisitors {
		if o, _ := servingSettings.Option(name); b.text(name) != o.Default {
			b.invalid(b.given[name], "The %s option applies only to a public listener. Add serves = \"objects\" to this block.", name)
		}
	}
}

// namesAddress reports whether the block or an override sets the transport's listen address.
func (b *pluginBlock) namesAddress() bool {
	_, overridden := b.over(forHTTP, "listen")
	return b.body.Attributes["listen"] != nil || overridden && b.Name == "http" && !b.http
}

// Scheme returns the URL scheme that clients use to connect to an "http" transport.
func (p *Plugin) Scheme() string {
	if mode := p.Options["https"]; mode == "auto" || mode == "files" {
		return "https"
	}
	return "http"
}

// checkHTTPS records a problem if the https option is not valid for the listener. The operator listener cannot use HTTPS because commands
// connect to it over plain HTTP.
func (b *pluginBlock) checkHTTPS() {
	switch mode := b.Options["https"]; {
	case mode == "auto" && b.Listen.Network == "unix":
		b.invalid(b.given["https"], "A block with https = \"auto\" must listen on a TCP address, such as listen = \":443\".")
	case mode != "" && mode != "off" && !b.Serving.ObjectsOnly:
		b.invalid(b.given["https"], "The https option applies only to a public listener. Add serves = \"objects\" to this block.")
	}
}

// hostName matches a lowercase host name or an IPv4 address.
var hostName = regexp.MustCompile(`^[a-z0-9_]([a-z0-9_-]*[a-z0-9_])?(\.[a-z0-9_]([a-z0-9_-]*[a-z0-9_])?)*$`)

// hosts returns the host names at which visitors reach the transport.
func (b *pluginBlock) hosts() []string {
	var all []string
	for _, name := range b.list("hosts") {
		host := strings.ToLower(name)
		if len(host) > 253 || !hostName.MatchString(host) {
			b.invalid(b.given["hosts"],
				"The hosts option contains %q. List only host names, such as \"app.example.com\", without a scheme or port.",
				cut(name))
		}
		if !slices.Contains(all, host) {
			all = append(all, host)
		}
	}
	return all
}

// proxies returns the addresses of the trusted proxies on other machines.
func (b *pluginBlock) proxies() (all []netip.Prefix) {
	for _, text := range b.list("proxies") {
		p, err := netip.ParsePrefix(text)
		if a, isAddress := netip.ParseAddr(text); isAddress == nil && a.Zone() == "" {
			p, err = netip.PrefixFrom(a, a.BitLen()), nil
		}
		if err != nil {
			b.invalid(b.given["proxies"],
				"The proxies option contains %q. List only IP addresses or networks, such as \"10.0.0.2\" or \"172.16.0.0/12\".", cut(text))
		}
		all = append(all, p)
	}
	return all
}

// address reads the transport's listen address.
func (b *pluginBlock) address() {
	t := target("")
	operators := b.Name == "http" && !b.Serving.ObjectsOnly
	if operators && !b.http { // overrides apply to the operator's first transport
		t, b.http = forHTTP, true
	}
	before := len(b.problems)
	b.resolve(plugin.Schema{listenSetting}, t)
	s := b.given["listen"]
	if s.Value == "" && s.From == Default && b.bundled && operators {
		s.Value = DefaultListen
		b.given["listen"] = s
	}
	switch {
	case s.Value != "":
	case b.broken || len(b.problems) > before: // the problem is already recorded
		return
	case !b.bundled && (b.Serving.ObjectsOnly || b.given["serves"].From != Default): // the plugin may not need a listener
		return
	case b.Serving.ObjectsOnly:
		b.errorAt(b.at, "%s needs an address for visitors to connect to, such as listen = \"0.0.0.0:8080\".", b.title)
		return
	default:
		b.errorAt(b.at, "%s needs an address, such as listen = %q or listen = \"unix:PATH\".", b.title, DefaultListen)
		return
	}
	dir := ""
	if s.From == File {
		dir = b.folder()
	}
	at, err := listen.Parse(s.Value, dir)
	switch {
	case err != nil:
		b.invalid(s, "%v.", err)
	case !b.Serving.ObjectsOnly && !at.Local():
		b.invalid(s, "%q is not a loopback address. The operator listener has no authentication, "+
			"so anyone who could reach it would have full access. Use 127.0.0.1. "+
			"To serve public objects to visitors, add a transport block with serves = \"objects\".", s.Value)
	default:
		s.Value, b.Listen = at.String(), at
		b.given["listen"] = s
	}
}

// checkOverlaps records a problem for each transport whose address overlaps that of an earlier transport.
func (l *loader) checkOverlaps(transports []*pluginBlock) {
	for i, b := range transports {
		for _, other := range transports[:i] {
			if !b.Listen.Overlaps(other.Listen) {
				continue
			}
			owner := fmt.Sprintf("%s on line %d", other.title, other.at.Start.Line)
			if other.at.Empty() { // the operator's implicit transport
				owner = "the operator listener"
			}
			l.errorAt(b.at, "%s cannot listen on %s, because %s uses %s. Change one of the addresses.",
				b.title, b.Listen, owner, other.Listen)
			break
		}
	}
}
