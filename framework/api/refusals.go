package api

import (
	"net/http"
	"net/netip"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/internal/perclient"
	"github.com/dbbasic/station/sdk/transport"
)

// Limits on the log lines for refused requests: a burst, and then one line per interval.
const (
	clientRefusalBurst    = 20 // for each client and reason
	clientRefusalInterval = 10 * time.Second
	totalRefusalBurst     = 1000
	totalRefusalInterval  = 100 * time.Millisecond
)

// logRefusal logs the client's address if a response status indicates rate limiting or rejected credentials. stationCode is the station's
// error code, or empty if a script chose the status. Operators match the line with fail2ban, so its format must stay stable. The line has
// no path, because a path can contain a secret.
func (x *exchange) logRefusal(status int, stationCode string) {
	reason := x.refusalReason(status, stationCode)
	if reason == "" || x.simulated || x.isLocal() || !x.Client.IsValid() {
		return
	}
	if x.refusals.allow(x.Client, reason) {
		x.log.Warn("request refused", "client", x.Client, "reason", reason, "host", clip(x.r.Host), "status", status, "request_id", x.id)
	}
}

// refusalReason returns the reason for logRefusal to log, or "" if there is nothing to log.
func (x *exchange) refusalReason(status int, stationCode string) string {
	switch status {
	case http.StatusTooManyRequests:
		if stationCode == "" {
			return "script_limit"
		}
		return stationCode
	case http.StatusUnauthorized:
		if stationCode != "" && x.sentToken {
			return "bad_token"
		}
		// A GET without credentials is not an attempt: the response only asks the visitor to log in.
		if stationCode == "" && (x.r.Method == http.MethodPost || first(x.r, "Authorization") != "") {
			return "failed_login"
		}
	}
	return ""
}

// refusalLimiter limits the log lines for refused requests.
type refusalLimiter struct {
	total   *rate.Limiter
	clients perclient.Table[refusalKey, *rate.Limiter]
}

// refusalKey includes the reason, so that a client cannot hide its failed logins among other refusals.
type refusalKey struct {
	client netip.Addr
	reason string
}

func newRefusalLimiter() *refusalLimiter {
	clients := perclient.New[refusalKey](maxClients, func() *rate.Limiter {
		return rate.NewLimiter(rate.Every(clientRefusalInterval), clientRefusalBurst)
	})
	return &refusalLimiter{total: rate.NewLimiter(rate.Every(totalRefusalInterval), totalRefusalBurst), clients: clients}
}

// allow reports whether a refusal may be logged now.
func (l *refusalLimiter) allow(client netip.Addr, reason string) bool {
	own := l.clients.Of(refusalKey{transport.ClientKey(client), reason})
	return own.Allow() && l.total.Allow()
}
