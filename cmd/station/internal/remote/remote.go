// Package remote stores the user's tokens and the link from a project folder to a station.
//
// A link is committed with the project, so it is untrusted input. Tokens are therefore stored outside the project, keyed by the Origin that
// they were entered for. Changing a link selects a different token or none at all, so it can never send a token to the wrong station.
package remote

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/dbbasic/station/framework/server/config"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// Origin is the scheme, host and port of a station in canonical form, such as "https://station.example.com".
type Origin string

// validOrigin matches a URL that has no user name, path or query. It does not allow underscores, so a token that was pasted in place of the
// host name is rejected.
var validOrigin = regexp.MustCompile(`^https?://([a-zA-Z0-9.-]+|\[[0-9a-fA-F:.]+\])(:[0-9]{1,5})?/?$`)

// ParseOrigin converts a URL to an Origin. The error does not quote the input because it may contain a secret.
func ParseOrigin(text string) (Origin, error) {
	if !validOrigin.MatchString(text) {
		return "", errors.New("a station's URL must have the form https://station.example.com, without a path")
	}
	text = strings.TrimSuffix(strings.ToLower(text), "/")
	defaultPort := ":80"
	if strings.HasPrefix(text, "https:") {
		defaultPort = ":443"
	}
	return Origin(strings.TrimSuffix(text, defaultPort)), nil
}

// LinkFile is the name of the file that links a folder and its subfolders to a station. It contains only the station's URL.
const LinkFile = ".station-remote"

// maxLinkSize is the size limit of a LinkFile in bytes.
const maxLinkSize = 1024

// ErrNotLinked means that no LinkFile applies to the current folder.
var ErrNotLinked = errors.New("this folder is not linked to a station")

// Link is a LinkFile and the station that it names.
type Link struct {
	Path   string
	Origin Origin
}

// FindLink returns the link in the current folder or in the nearest parent folder that has one. It returns ErrNotLinked if there is none.
// The search stops at the root of a project or repository so that a project never inherits the link of an enclosing project.
func FindLink() (Link, error) {
	dir, err := os.Getwd()
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir) // a folder has the same parents however the shell reached it
	}
	if err != nil {
		return Link{}, err
	}
	for {
		link, err := readLink(filepath.Join(dir, LinkFile))
		if !errors.Is(err, fs.ErrNotExist) {
			return link, err
		}
		parent := filepath.Dir(dir)
		if parent == dir || exists(filepath.Join(dir, config.FileName)) || exists(filepath.Join(dir, ".git")) {
			return Link{}, ErrNotLinked
		}
		dir = parent
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func readLink(path string) (Link, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return Link{}, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxLinkSize {
		return Link{}, fmt.Errorf("%s must be a regular file that contains only a station URL", path)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return Link{}, err
	}
	origin, err := ParseOrigin(strings.TrimSpace(string(text)))
	if err != nil {
		return Link{}, fmt.Errorf("%s: %w", path, err)
	}
	return Link{Path: path, Origin: origin}, nil
}

// WriteLink links the current folder to a station.
func WriteLink(origin Origin) error { return writeLine(LinkFile, string(origin), 0o644) }

// TokenPath returns the path of the file that holds the user's token for a station. Each station has its own file, so concurrent logins to
// different stations cannot overwrite each other's tokens.
func TokenPath(origin Origin) (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("cannot find the folder for tokens: %w", err)
	}
	return filepath.Join(dir, "station", "tokens", url.QueryEscape(string(origin))), nil
}

// LoadToken returns the user's token for a station, or "" if there is none.
func LoadToken(origin Origin) (string, error) {
	path, err := TokenPath(origin)
	if err != nil {
		return "", err
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// SaveToken stores the user's token for a station in a file that only the user can read.
func SaveToken(origin Origin, secret string) error {
	path, err := TokenPath(origin)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return writeLine(path, secret, 0o600)
}

// RemoveToken deletes the user's token for a station.
func RemoveToken(origin Origin) error {
	path, err := TokenPath(origin)
	if err != nil {
		return err
	}
	return os.Remove(path)
}

// writeLine atomically replaces a file with one line of text.
func writeLine(path, line string, mode fs.FileMode) error {
	return folder.WriteFile(path, mode, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, line)
		return err
	})
}
