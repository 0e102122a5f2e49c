package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/cmd/station/internal/remote"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// loginCommands returns the commands that manage the stored token and the project's link to a station. They always use a remote station, so
// --remote is redundant: it is accepted but not documented.
func loginCommands(all *pflag.FlagSet) []*cobra.Command {
	in := cli.Command("login", all, "remote", logIn)
	out := cli.Command("logout", all, "remote force", logOut)
	out.Flag("force").Usage = "remove the token from this machine even if it cannot be revoked"
	commands := []*cobra.Command{in, out}
	for _, cmd := range commands {
		cmd.Flag("remote").Hidden = true
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	return commands
}

// logIn implements "station login". It changes nothing until the station has accepted the token.
func logIn(cmd *cobra.Command, args []string) error {
	address := args[0]
	if !strings.Contains(address, "://") {
		address = "https://" + address
	}
	origin, err := remote.ParseOrigin(address)
	if err != nil {
		return cli.Exit(cli.Misused, err)
	}
	link, err := remote.FindLink()
	isLinked := err == nil
	if err != nil && !errors.Is(err, remote.ErrNotLinked) {
		return err
	}
	if isLinked && link.Origin != origin {
		return cli.Usage("this folder is already linked to %s; to link it to %s instead, delete %s first", link.Origin, origin, link.Path)
	}
	previous, err := remote.LoadToken(origin)
	if err != nil {
		return err
	}
	secret, err := readToken(cmd, origin)
	if err != nil {
		return err
	}
	c, err := connect(cmd, nil, target{at: string(origin), from: "the command line", linked: true, token: secret})
	if err != nil {
		return err
	}
	me, err := c.identity()
	if err != nil {
		return err
	}
	if err := remote.SaveToken(origin, secret); err != nil {
		return fmt.Errorf("cannot store the token: %w", err)
	}
	if previous != "" && previous != secret {
		c.warn("this login replaces your previous token for " + c.at + " in all folders; that token was not revoked")
	}
	c.printIdentity(me)
	if !isLinked {
		if err := remote.WriteLink(origin); err != nil {
			return fmt.Errorf("cannot link this folder: %w", err)
		}
		fmt.Fprintf(c.OutOrStdout(), "Linked this folder to the station. The link is in %s, which is safe to commit.\n", remote.LinkFile)
	}
	fmt.Fprintln(c.OutOrStdout(), `Run "station deploy" to deploy to this station, or add --remote to any other command.`)
	return nil
}

// identity checks the token with the station and returns the station's description of the token.
func (c *call) identity() (me apitypes.Identity, err error) {
	err = c.getJSON("/api/me", &me)
	f, responded := errors.AsType[*failure](err)
	wrongHost := responded && (f.http == http.StatusNotFound || f.body.Code == "unknown_host")
	if wrongHost || err == nil && me.Via != "token" {
		const format = `%s does not serve a station's API; use the host name in the station's "domain" setting`
		err = cli.Exit(cli.Unreachable, fmt.Errorf(format, c.at))
	}
	return me, err
}

func (c *call) printIdentity(me apitypes.Identity) {
	objects, expires := me.Only, "never"
	if objects == "" {
		objects = "all"
	}
	if at := time.Time(me.ExpiresAt); !at.IsZero() {
		expires = at.Local().Format("2006-01-02 15:04 MST")
	}
	fmt.Fprintf(c.OutOrStdout(), "Logged in to %s as %s.\n  Rights:   %s\n  Objects:  %s\n  Expires:  %s\n",
		c.at, cli.Visible(me.Name, ""), cli.Visible(strings.Join(me.Rights, ", "), ""), cli.Visible(objects, ""), expires)
}

// readToken reads a token from the terminal without echo, or from the first line of standard input.
func readToken(cmd *cobra.Command, origin remote.Origin) (string, error) {
	const maxLine = 4096
	in := cmd.InOrStdin()
	read := func() (string, error) { return bufio.NewReader(io.LimitReader(in, maxLine)).ReadString('\n') }
	if f, ok := in.(*os.File); ok && cli.IsTerminal(f) {
		// Unlike term.ReadPassword, this turns off echo before the prompt appears and restores it if a signal arrives.
		state, err := term.MakeRaw(int(f.Fd()))
		if err != nil {
			return "", err
		}
		defer term.Restore(int(f.Fd()), state) //nolint:errcheck // fails only if the terminal is gone
		terminal := term.NewTerminal(struct {
			io.Reader
			io.Writer
		}{f, cmd.ErrOrStderr()}, "")
		read = func() (string, error) { return terminal.ReadPassword("Token for " + string(origin) + ": ") }
	}
	line, err := interruptible(cmd.Context(), read)
	line = strings.TrimSpace(line)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return "", err
	case line == "":
		return "", cli.Usage("no token was entered; %s", tokenAdvice)
	case strings.Contains(line, "/console/login#"):
		return "", cli.Usage("a login link works only in a browser; open it, create a token in the console, and enter that token")
	case !validToken.MatchString(line):
		return "", cli.Usage("the input is not a token; %s", tokenAdvice)
	}
	return line, nil
}

// interruptible returns the result of f, or ctx's error if ctx ends first. In that case, f keeps running.
func interruptible(ctx context.Context, f func() (string, error)) (string, error) {
	var text string
	done := make(chan error, 1)
	go func() {
		var err error
		text, err = f()
		done <- err
	}()
	select {
	case err := <-done:
		return text, err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// logOut revokes the stored token and deletes it from this machine. It never affects the token in $STATION_TOKEN. If revoking fails, it
// keeps the stored token so that the user can try again.
func logOut(cmd *cobra.Command, _ []string) error {
	link, err := findLink()
	if err != nil {
		return err
	}
	secret, err := remote.LoadToken(link.Origin)
	if err != nil {
		return err
	}
	if secret == "" {
		fmt.Fprintf(cmd.OutOrStdout(), "You are not logged in to %s.\n", link.Origin)
		return nil
	}
	c, err := connect(cmd, nil, target{at: string(link.Origin), from: link.Path, linked: true, token: secret})
	if err != nil {
		return err
	}
	err = c.do(request{method: http.MethodDelete, path: "/api/me/token"}, new(apitypes.OK))
	f, responded := errors.AsType[*failure](err)
	outcome := "The token was revoked."
	switch {
	case err == nil:
	case responded && f.body.Code == "invalid_token":
		outcome = "The token had already expired or been revoked."
	case c.is("force") && c.Context().Err() == nil:
		c.warn(err.Error())
		outcome = `The token was not revoked, and stays valid until an administrator runs "station token revoke".`
	default:
		return fmt.Errorf("%w\nthe token was not revoked and you are still logged in; "+
			"try again later, or pass --force to remove the token from this machine without revoking it", err)
	}
	if err := remote.RemoveToken(link.Origin); err != nil {
		return err
	}
	fmt.Fprintf(c.OutOrStdout(), "Logged out of %s. %s\n", link.Origin, outcome)
	return nil
}

// openConsole opens the station's console in a browser. The URL contains no credentials because it is passed to the browser as a
// command-line argument, which other users on the machine can see.
func openConsole(c *call) error {
	if strings.HasPrefix(c.at, "unix:") {
		return cli.Usage(`a browser cannot connect to %s; get a login link with "station token link NAME"`, c.at)
	}
	u, err := url.Parse(c.base + "/console/")
	if err != nil {
		return err
	}
	u.User = nil
	fmt.Fprintln(c.OutOrStdout(), u)
	_, err = interruptible(c.Context(), func() (string, error) { return "", cli.Browse(c.Context(), u.String()) })
	if err != nil {
		return fmt.Errorf("cannot start a browser: %w; open the URL yourself", err)
	}
	return nil
}
