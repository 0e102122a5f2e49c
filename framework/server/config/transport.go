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
	b.take(servingSettings, "")
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(b.text(name), 10, 64) // already validated
		return n
	}
	b.Serving = listen.Serving{
		ObjectsOnly:        b.text("serves") == "objects",
		MaxBody:            number("max_body"),
		UploadsPerClient:   int(number("max_uploads_per_client")),
		DownloadsPerClient: int(number("max_downloads_per_client")),
	}
	maxBody := b.given["max_body"]
	if maxBody.From == Default {
		b.Serving.MaxVisitorBody = defaultVisitorBody // the operator's transport has visitors too: proxies and other sites
		if b.Serving.ObjectsOnly {
			maxBody.Value = strconv.Itoa(defaultVisitorBody)
			b.given["max_body"], b.Serving.MaxBody = maxBody, defaultVisitorBody
		}
	}
	if b.Serving.ObjectsOnly {
		b.Serving.Rate, b.Serving.Hosts = int(number("rate")), b.hosts()
		b.Serving.Proxies = b.proxies()
		return
	}
	for _, name := range forVisitors {
		if o, _ := servingSettings.Option(name); b.text(name) != o.Default {
			b.fault(b.given[name], "The option %s is for visitors: it needs serves = \"objects\" beside it.", name)
		}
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
			b.fault(b.given["hosts"],
				"The option hosts lists %q; it must list host names alone, such as \"app.example.com\", without a scheme and a port.",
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
			b.fault(b.given["proxies"],
				"The option proxies lists %q; it must list addresses, such as \"10.0.0.2\" or \"172.16.0.0/12\".", cut(text))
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
	b.take(plugin.Schema{listenSetting}, t)
	s := b.given["listen"]
	if s.Value == "" && s.From == Default && b.bundled && operators {
		s.Value = DefaultListen
		b.given["listen"] = s
	}
	switch {
	case s.Value != "":
	// The plugin may not need a listener, or the problem is already recorded.
	case !b.bundled || b.broken || len(b.problems) > before:
		return
	case b.Serving.ObjectsOnly:
		b.wrong(b.at, "%s needs to be told where visitors reach it, such as listen = \"0.0.0.0:8080\".", b.title)
		return
	default:
		b.wrong(b.at, "%s needs to be told where it answers: listen = %q, or listen = \"unix:PATH\".", b.title, DefaultListen)
		return
	}
	dir := ""
	if s.From == File {
		dir = b.folder()
	}
	at, err := listen.Parse(s.Value, dir)
	switch {
	case err != nil:
		b.fault(s, "%v.", err)
	case !b.Serving.ObjectsOnly && !at.Local():
		b.fault(s, "%q is not on loopback: there are no accounts, so that anybody who reached it could change everything. Use 127.0.0.1. "+
			"To open public objects to visitors, give them a transport block with serves = \"objects\".", s.Value)
	default:
		s.Value, b.Listen = at.String(), at
		b.given["listen"] = s
	}
}

// apart records a problem for each transport whose address overlaps an earlier one.
func (l *loader) apart(transports []*pluginBlock) {
	for i, b := range transports {
		for _, other := range transports[:i] {
			if !b.Listen.Overlaps(other.Listen) {
				continue
			}
			whose := fmt.Sprintf("%s of line %d answers", other.title, other.at.Start.Line)
			if other.at.Empty() { // the operator's implicit transport
				whose = "the station answers its operator"
			}
			l.wrong(b.at, "%s cannot answer on %s: %s on %s. Give one of them another address.", b.title, b.Listen, whose, other.Listen)
			break
		}
	}
}
