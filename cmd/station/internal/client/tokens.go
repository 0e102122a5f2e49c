package client

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

const tokensPath = "/api/tokens"

var tokenCommands = []command{
	{"create", "can only expires", createToken},
	{"ls", "output", listTokens},
	{"revoke", "", revokeToken},
	{"link", "", linkToken},
}

// createToken prints only the secret to standard output so that a shell script can capture it.
func createToken(c *call) error {
	if c.text("can") == "" {
		return cli.Usage("--can is required; use call, read, write, deploy or admin (see %s --help)", c.CommandPath())
	}
	// Reject an empty --only. Otherwise, --only "$VAR" with an unset variable would create a token that is valid for all objects.
	if c.Flags().Changed("only") && c.text("only") == "" {
		return cli.Usage("--only is empty; use a pattern such as 'shop*', or omit the flag to allow all objects")
	}
	body := apitypes.TokenRequest{Name: c.arg(0), Can: strings.Split(c.text("can"), ","), Only: c.text("only")}
	if c.Flags().Changed("expires") {
		var ok bool
		body.ExpiresInSeconds, ok = lifetimeSeconds(c.text("expires"))
		if !ok {
			return cli.Usage("--expires is %q; use a duration such as 30m, 12h or 90d", c.text("expires"))
		}
	}
	var created apitypes.NewToken
	if err := c.do(request{method: http.MethodPost, path: tokensPath, json: body}, &created); err != nil {
		return err
	}
	fmt.Fprintln(c.OutOrStdout(), cli.Visible(created.Secret, ""))
	c.warn("copy the token now; it cannot be shown again")
	if strings.Contains(c.text("can"), "deploy") && created.Only != "" {
		c.warn("--only is not a security boundary for this token: a script that it deploys can access any object's data")
	}
	return nil
}

// lifetimeSeconds parses a number of days, such as 90d, or a duration of at least one second.
func lifetimeSeconds(text string) (seconds int64, ok bool) {
	if number, inDays := strings.CutSuffix(text, "d"); inDays {
		days, err := strconv.ParseInt(number, 10, 32)
		return days * 24 * 60 * 60, err == nil && days > 0
	}
	d, err := time.ParseDuration(text)
	return int64(d / time.Second), err == nil && d >= time.Second
}

func listTokens(c *call) error {
	if c.text("output") == cli.JSON {
		return c.show(tokensPath)
	}
	var list apitypes.TokenList
	if err := c.getJSON(tokensPath, &list); err != nil {
		return err
	}
	r := cli.NewRows(c.Command, "name", "can", "only", "state", "created", "expires")
	for _, t := range list.Tokens {
		state := "active"
		if t.Expired {
			state = "expired"
		}
		r.Add(t.Name, strings.Join(t.Can, ","), t.Only, state, t.CreatedAt.String(), t.ExpiresAt.String())
	}
	return r.Flush()
}

func revokeToken(c *call) error {
	return c.change(c.arg(0), request{method: http.MethodDelete, path: tokensPath + "/" + url.PathEscape(c.arg(0))})
}

func linkToken(c *call) error {
	var link apitypes.LoginLink
	if err := c.do(request{method: http.MethodPost, path: tokensPath + "/" + url.PathEscape(c.arg(0)) + "/link"}, &link); err != nil {
		return err
	}
	fmt.Fprintln(c.OutOrStdout(), cli.Visible(link.URL, ""))
	c.warn("the link works once, until " + time.Time(link.ExpiresAt).Local().Format("15:04 MST"))
	return nil
}
