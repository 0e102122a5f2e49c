// Package routes matches requests to a script's handlers, using http.ServeMux patterns, and decides who may call each handler.
// The package does not depend on Lua: the kernel consults a Table before reading a request body, and the VM uses the same Table
// to choose the handler.
package routes

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model"
)

// Methods lists the HTTP methods that a script may handle, in the order used in the Allow header.
var Methods = []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}

// MaxPatterns is the maximum total size of a script's patterns in bytes. ServeMux needs about 100 bytes of memory per
// pattern byte, and that memory is not charged to any VM.
const MaxPatterns = 16 << 10

// Table holds the routes of one script. Once the script has loaded, the Table is immutable and safe for concurrent use.
type Table struct {
	Patterns []string // in source order, excluding the patterns for global method functions

	size      int            // total bytes in Patterns
	functions []string       // methods handled by global functions
	mux       *http.ServeMux // nil for a script without routes
}

// Function returns the pattern of the global function named after method.
func Function(method string) string { return method + " /{$}" }

// AddFunction adds the pattern for the global function named after method. It must be called after all calls to Add, and
// returns the same errors as Add.
func (t *Table) AddFunction(method string) error {
	t.functions = append(t.functions, method)
	if t.mux == nil {
		return nil
	}
	return t.register(Function(method))
}

// Add adds a route. It returns an error if the pattern is invalid or conflicts with an existing pattern.
func (t *Table) Add(pattern string) error {
	method, at, _ := strings.Cut(pattern, " ")
	switch {
	case t.size+len(pattern) > MaxPatterns:
		return fmt.Errorf("a script's patterns are limited to %s in total; use a {name} wildcard to cover many paths with one pattern",
			textutil.Size(MaxPatterns))
	case !slices.Contains(Methods, method):
		return fmt.Errorf("a pattern must be a method and a path, as in \"GET /items/{id}\"; valid methods are %s",
			strings.Join(Methods, ", "))
	case !strings.HasPrefix(at, "/"):
		return errors.New("the path must begin with \"/\", as in \"GET /items/{id}\"")
	case strings.Contains(at, "?"):
		return errors.New("a pattern cannot contain a query; read query parameters from `request`")
	case otherWildcard.MatchString(at):
		return errors.New("use {name} for one path segment, and {name...} for the rest of the path")
	case isAmbiguous(at):
		return errors.New("this pattern can never match: a path segment must not be an escaped dot segment, " +
			"or contain an escaped slash, a backslash or a control character")
	case clean(at) != at:
		return fmt.Errorf("this path can never match a request; use %q", method+" "+clean(at))
	}
	if t.mux == nil {
		t.mux = http.NewServeMux()
	}
	if err := t.register(pattern); err != nil {
		return err
	}
	t.Patterns = append(t.Patterns, pattern)
	t.size += len(pattern)
	return nil
}

var (
	otherWildcard = regexp.MustCompile(`/[:*]`) // the wildcard syntax of other routers
	wildcard      = regexp.MustCompile(`\{([^{}.$]+)(?:\.\.\.)?\}`)
	malformed     = regexp.MustCompile(`^parsing ".*": (?:at offset \d+: )?`)
	conflict      = regexp.MustCompile(
		`(?s)^pattern ".*" \(registered at .*\) conflicts with pattern (".*") \(registered at [^\n]*\):\n([^\n]*).*`)
)

func (t *Table) register(pattern string) (err error) {
	defer func() {
		if p := recover(); p != nil { // ServeMux panics on an invalid pattern
			text := malformed.ReplaceAllString(fmt.Sprint(p), "")
			err = errors.New(conflict.ReplaceAllString(text, "it conflicts with $1: $2"))
		}
	}()
	names := wildcard.FindAllStringSubmatch(pattern, -1)
	t.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		found := w.(*finder)
		found.handled = true
		for _, name := range names {
			found.values = append(found.values, model.Field{Name: name[1], Value: strings.ToValidUTF8(r.PathValue(name[1]), "\ufffd")})
		}
	})
	return nil
}

// Has reports whether the table contains pattern, including the patterns of global method functions.
func (t *Table) Has(pattern string) bool {
	method, path, _ := strings.Cut(pattern, " ")
	return slices.Contains(t.Patterns, pattern) || path == "/{$}" && slices.Contains(t.functions, method)
}

// Match is the result of a route lookup.
type Match struct {
	Pattern string        // pattern of the matching route; empty if there is none
	Values  []model.Field // values of the pattern's wildcards, as valid UTF-8
	Moved   string        // escaped path to redirect to, with ".." resolved or a trailing slash added
}

// Match finds the route for the given method and path. The at parameter is an escaped path within the object. An ambiguous
// path never matches a route; see isAmbiguous.
func (t *Table) Match(method, at string) Match {
	if !strings.HasPrefix(at, "/") || isAmbiguous(at) {
		return Match{}
	}
	m := Match{Moved: clean(at)}
	if t.mux == nil {
		m.Pattern = t.function(method, m.Moved)
	} else if u, err := url.ParseRequestURI(m.Moved); err == nil {
		r, found := &http.Request{Method: method, URL: u}, &finder{}
		t.mux.ServeHTTP(found, r)
		m.Pattern, m.Values = r.Pattern, found.values
		if m.Pattern != "" && !found.handled { // the route has a trailing slash
			m.Moved += "/"
		}
	}
	if m.Pattern == "" || m.Moved == at {
		m.Moved = ""
	} else { // ServeMux's own redirect is not used, because it escapes the path twice
		m.Values = nil
	}
	return m
}

// function returns the pattern of the global function that handles a path, or "". It is used only for scripts without routes.
func (t *Table) function(method, at string) string {
	switch {
	case at != "/":
		return ""
	case slices.Contains(t.functions, method):
		return Function(method)
	case method == "HEAD":
		return t.function("GET", at)
	}
	return ""
}

// isAmbiguous reports whether another parser could split an escaped path into different segments. The route and its access
// rule are chosen based on the escaped path, while the script and most proxies work with the unescaped path. Some parsers also
// treat a backslash as a slash, or stop at a control character.
func isAmbiguous(escaped string) bool {
	for segment := range strings.SplitSeq(escaped, "/") {
		text, err := url.PathUnescape(segment)
		if err != nil {
			text = segment // a pattern may contain a literal percent sign
		}
		if text != segment && (text == "." || text == "..") {
			return true
		}
		if strings.ContainsFunc(text, isSeparatorOrControl) {
			return true
		}
	}
	return false
}

func isSeparatorOrControl(r rune) bool { return r == '/' || r == '\\' || r < ' ' || r == 0x7f }

// clean removes empty, "." and ".." segments from an escaped path. It keeps a trailing slash.
func clean(at string) string {
	to := path.Clean(at)
	if strings.HasSuffix(at, "/") && to != "/" {
		to += "/"
	}
	return to
}

// finder is an http.ResponseWriter that records the result of a ServeMux lookup.
type finder struct {
	handled bool
	values  []model.Field
	header  http.Header
}

func (f *finder) Header() http.Header {
	if f.header == nil {
		f.header = http.Header{}
	}
	return f.header
}
func (*finder) WriteHeader(int)             {}
func (*finder) Write(b []byte) (int, error) { return len(b), nil }
