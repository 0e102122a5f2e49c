package client

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/cmd/station/internal/remote"
	"github.com/dbbasic/station/framework/access/token"
)

// This file determines which station a command talks to and which token may be sent to that station.

const (
	// URLVariable is the environment variable that holds the station's address.
	URLVariable = "STATION_URL"

	// tokenVariable is the environment variable that holds the token for the station selected by --url or URLVariable.
	tokenVariable = "STATION_TOKEN"
)

// target is a station's address, together with the token for that address.
type target struct {
	at      string // as http://HOST:PORT, https://HOST or unix:PATH
	from    string // where the address came from, such as "--url" or "data/address"
	linked  bool   // the address came from the project's link
	token   string // empty for none
	fromEnv bool   // the token came from tokenVariable
}

// IsSelected reports whether a flag or the environment selects a station.
func IsSelected(cmd *cobra.Command) bool {
	return IsSelectedByFlag(cmd) || os.Getenv(URLVariable) != ""
}

// findTarget returns the station selected by --remote, --url or $STATION_URL, in that order of precedence. If none is set, it calls own, or
// returns the linked station if own is nil.
func findTarget(cmd *cobra.Command, own Locate) (target, error) {
	switch {
	case cli.Is(cmd, "remote"):
		for _, other := range []string{"url", "config"} {
			if cmd.Flags().Changed(other) {
				return target{}, cli.Usage("--remote selects the station that the current folder is linked to, so omit --%s", other)
			}
		}
		return linkedTarget()
	case cli.Text(cmd, "url") != "":
		return target{at: cli.Text(cmd, "url"), from: "--url"}.withEnvToken()
	case os.Getenv(URLVariable) != "":
		return target{at: os.Getenv(URLVariable), from: URLVariable}.withEnvToken()
	case own == nil:
		linked, err := linkedTarget()
		if errors.Is(err, remote.ErrNotLinked) {
			err = fmt.Errorf("%w\nalternatively, specify the station with --url, or set %s and %s (for example, in CI)",
				err, URLVariable, tokenVariable)
		}
		return linked, err
	}
	at, from, err := own(cmd)
	if err != nil && cmd.Flags().Lookup("remote") != nil {
		if link, linkErr := remote.FindLink(); linkErr == nil {
			err = fmt.Errorf("%w\nto use %s, which this folder is linked to, add --remote", err, link.Origin)
		}
	}
	return target{at: at, from: from}, err
}

// withEnvToken returns t with the token in $STATION_TOKEN, if that variable is set.
func (t target) withEnvToken() (target, error) {
	t.token = strings.TrimSpace(os.Getenv(tokenVariable))
	t.fromEnv = t.token != ""
	if t.fromEnv && !validToken.MatchString(t.token) {
		return target{}, cli.Usage("%s does not contain a token; %s", tokenVariable, tokenAdvice)
	}
	return t, nil
}

// validToken matches a token's secret. The prefix is required because the station does not recognize a value without it as a token, and
// would pass that value on to scripts.
var validToken = regexp.MustCompile(`^` + token.Prefix + `[a-z0-9]+$`)

const tokenAdvice = `a token starts with "` + token.Prefix + `", and "station token create" prints one`

// linkedTarget returns the station that the current folder is linked to. Anyone who can commit to the project could point the link at their
// own server, so $STATION_TOKEN is sent only if $STATION_URL names the same origin as the link.
func linkedTarget() (target, error) {
	link, err := findLink()
	if err != nil {
		return target{}, err
	}
	t := target{at: string(link.Origin), from: link.Path, linked: true}
	named, err := remote.ParseOrigin(os.Getenv(URLVariable))
	if err == nil && named == link.Origin && strings.TrimSpace(os.Getenv(tokenVariable)) != "" {
		return t.withEnvToken()
	}
	t.token, err = remote.LoadToken(link.Origin)
	if err != nil || t.token != "" {
		return t, err
	}
	message := fmt.Sprintf(`you are not logged in to %s (from %s); if you trust that station, run "station login %[1]s"`, t.at, t.from)
	if os.Getenv(tokenVariable) != "" {
		message += "\n" + tokenVariable + " was not used, because " + URLVariable + " does not name that station"
	}
	return target{}, cli.Exit(cli.Denied, errors.New(message))
}

// findLink is like remote.FindLink, but returns a usage error if the folder is not linked.
func findLink() (remote.Link, error) {
	link, err := remote.FindLink()
	if errors.Is(err, remote.ErrNotLinked) {
		err = cli.Usage(`%w; run "station login URL" in the project's folder`, err)
	}
	return link, err
}

// restrictToPrivate prevents a transport from connecting to public IP addresses. It is used when a token is sent over plain HTTP. It checks
// each address as it is dialed because a name can resolve differently every time. It also disables $HTTP_PROXY because the proxy would see
// the token and could forward it anywhere. HTTPS needs neither restriction because the token is encrypted, even through a proxy.
func restrictToPrivate(wire *http.Transport) {
	wire.Proxy = nil
	dialer := &net.Dialer{Timeout: 30 * time.Second, Control: func(_, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err == nil && !isPrivate(to.Addr()) {
			return cli.Usage("refusing to send a token over plain HTTP to the public address %s; use an https:// URL", to.Addr())
		}
		return err
	}}
	wire.DialContext = dialer.DialContext
}

// sharedAddresses is the shared address space defined in RFC 6598. It is not routed on the internet and is used by VPNs such as Tailscale.
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

// isPrivate reports whether an address belongs to this machine or to a private network.
func isPrivate(a netip.Addr) bool {
	a = a.Unmap()
	return a.IsLoopback() || a.IsUnspecified() || a.IsPrivate() || a.IsLinkLocalUnicast() || sharedAddresses.Contains(a)
}

// denied returns the error for a request that the station rejected because of its token, with advice on what to do.
func (c *call) denied(f *failure) error {
	var advice string
	switch {
	case c.token == "" && f.body.Code == "unauthorized": // the station's message is about HTTP headers
		f.body.Message = c.at + " requires a token"
		fallthrough
	case c.token == "":
		advice = fmt.Sprintf(`set %s, or run "station login %s" and use --remote`, tokenVariable, c.at)
	case f.body.Code != "invalid_token":
		advice = "ask an administrator of " + c.at + ` for a token that allows this (see station token create --help)`
	case c.fromEnv:
		advice = fmt.Sprintf("set %s to a valid token for %s", tokenVariable, c.at)
	default:
		advice = fmt.Sprintf(`get a new token from an administrator, and run "station login %s"`, c.at)
	}
	return cli.Exit(cli.Denied, fmt.Errorf("%w\n%s", f, advice))
}

// isDenial reports whether a station's error code means that the caller's token is missing or not accepted for the request.
func isDenial(code string) bool {
	switch code {
	case "unauthorized", "invalid_token", "missing_right", "out_of_scope", "operators_only":
		return true
	}
	return false
}
