package storagepostgres

import (
	"context"
	"errors"
	"io/fs"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/dbbasic/station/sdk/errs"
)

// misplacedAt matches a URL in which an @ follows another @, a slash or a question mark, as happens when a password contains unescaped
// characters. In such a URL, part of the password would be mistaken for a host or database name and sent to a DNS server or written to the
// server's log.
var misplacedAt = regexp.MustCompile(`://.*[@/?].*@`)

// parseURL returns the connection settings. Unlike errors from pgx, its errors never quote the URL.
func parseURL(url string, timeout time.Duration) (*pgxpool.Config, error) {
	url = strings.TrimSpace(url) // a secret that was read from a file often ends with a newline
	if !strings.HasPrefix(url, "postgres://") && !strings.HasPrefix(url, "postgresql://") {
		return nil, invalidURL("It must start with postgres://.")
	}
	if misplacedAt.MatchString(url) {
		return nil, invalidURL("Percent-encode special characters in the user name and password: @ is %40, / is %2F and ? is %3F.")
	}
	config, err := pgxpool.ParseConfig(url)
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, invalidURL("A certificate, key or service file named in the URL cannot be read: " + file.Err.Error() + ".")
	}
	if err != nil {
		return nil, invalidURL("Check the port and the parameters, and percent-encode special characters in the password.")
	}
	config.PingTimeout = timeout / 4 // leaves time to replace a connection that died while it was idle
	c := config.ConnConfig
	if c.ConnectTimeout == 0 {
		// Divide the timeout among the hosts so that an unresponsive host leaves time to try the others.
		c.ConnectTimeout = timeout / time.Duration(countHosts(&c.Config))
	}
	c.OnNotice = recordWarning
	c.RuntimeParams["client_encoding"] = "UTF8" // the server's messages would otherwise use the database's encoding
	if c.RuntimeParams["application_name"] == "" {
		c.RuntimeParams["application_name"] = "station"
	}
	return config, nil
}

func invalidURL(advice string) error {
	return errs.New(errs.Invalid, "", "The PostgreSQL URL is invalid. %s", advice)
}

// countHosts returns the number of servers in a URL. With sslmode=prefer, pgx lists each server twice.
func countHosts(c *pgconn.Config) int {
	type address struct {
		host string
		port uint16
	}
	hosts := map[address]bool{{c.Host, c.Port}: true}
	for _, f := range c.Fallbacks {
		hosts[address{f.Host, f.Port}] = true
	}
	return len(hosts)
}

// warningKey is the CustomData key under which a connection stores the latest warning that it received from the server.
const warningKey = "warning"

func recordWarning(c *pgconn.PgConn, n *pgconn.Notice) {
	if n.SeverityUnlocalized == "WARNING" {
		c.CustomData()[warningKey] = n
	}
}

// newPool returns a pool that opens up to size connections on demand.
func newPool(config *pgxpool.Config, size int32) (*pgxpool.Pool, error) {
	config = config.Copy()
	config.MaxConns = size
	return pgxpool.NewWithConfig(context.Background(), config)
}
