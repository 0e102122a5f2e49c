// Package routes says which of a script's handlers answers a request, by the patterns of http.ServeMux, and who may call
// it. It knows no Lua: the kernel asks the same Table before it reads a request's body that the script's VM asks to answer it.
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

	"github.com/dbbasic/station/framework/model"
)

// Methods are the HTTP methods that a script may answer, in the order of Allow.
var Methods = []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}

// MaxPatterns is how many bytes the patterns of a script have together. ServeMux takes about a hundred for each of them,
// which no VM counts.
const MaxPatterns = 16 << 10

// Table has the routes of one loaded script. Once the script has loaded it does not change, so goroutines may share it.
type Table struct {
	Patterns []string // in the order of the script, without those of functions

	size      int            // bytes of Patterns
	functions []string       // methods that functions answer
	mux       *http.ServeMux // nil for a script without routes
}

// Function gives the pattern of the global function that is named like a method.
func Function(method string) string { return method + " /{$}" }

// AddFunction adds the pattern of such a function, which must come behind all of Add. Errors: as those of Add.
func (t *Table) AddFunction(method string) error {
	t.functions = append(t.functions, method)
	if t.mux == nil {
		return nil
	}
	return t.register(Function(method))
}

// Add adds a route. The error says what is wrong with the pattern, or that another one matches the same requests.
func (t *Table) Add(pattern string) error {
	method, at, _ := strings.Cut(pattern, " ")
	switch {
	case t.size+len(pattern) > MaxPatterns:
		return fmt.Errorf("the patterns of a script have at most %d bytes together; one with {name} stands for many", MaxPatterns)
	case !slices.Contains(Methods, method):
		return fmt.Errorf("a pattern is a method and a path, as in \"GET /items/{id}\"; the methods are %s", strings.Join(Methods, ", "))
	case !strings.HasPrefix(at, "/"):
		return errors.New("the path must begin with \"/\", as in \"GET /items/{id}\"")
	case strings.Contains(at, "?"):
		return errors.New("a pattern has no query; `request` has its values")
	case otherWildcard.MatchString(at):
		return errors.New("write {name} for one part of a path, and {name...} for all that follows")
	case isAmbiguous(at):
		return errors.New("no request can match: a path segment must not be an escaped dot segment, " +
			"or contain an escaped slash, a backslash or a control character")
	case clean(at) != at:
		return fmt.Errorf("no request has such a path; write %q", method+" "+clean(at))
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
	otherWildcard = regexp.MustCompile(`/[:*]`) // as other routers have them
	wildcard      = regexp.MustCompile(`\{([^{}.$]+)(?:\.\.\.)?\}`)
	malformed     = regexp.MustCompile(`^parsing ".*": (?:at offset \d+: )?`)
	conflict      = regexp.MustCompile(`(?s)^pattern ".*" \(registered at .*\) conflicts with pattern (".*") \(registered at [^\n]*\):\n([^\n]*).*`)
)

func (t *Table) register(pattern string) (err error) {
	defer func() {
		if p := recover(); p != nil { // that is how ServeMux says that a pattern is wrong
			text := malformed.ReplaceAllString(fmt.Sprint(p), "")
			err = errors.New(conflict.ReplaceAllString(text, "it conflicts with $1: $2"))
		}
	}()
	names := wildcard.FindAllStringSubmatch(pattern, -1)
	t.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		found := w.(*finder)
		found.answers = true
		for _, name := range names {
			found.values = append(found.values, model.Field{Name: name[1], Value: strings.ToValidUTF8(r.PathValue(name[1]), "\ufffd")})
		}
	})
	return nil
}

// Has reports whether a pattern is one of the script's, that of a function included.
func (t *Table) Has(pattern string) bool {
	method, path, _ := strings.Cut(pattern, " ")
	return slices.Contains(t.Patterns, pattern) || path == "/{$}" && slices.Contains(t.functions, method)
}

// Match is what answers a request.
type Match struct {
	Pattern string        // of the route; empty if none answers
	Values  []model.Field // what the wildcards of the pattern stand for; UTF-8
	Moved   string        // the path, escaped, that the client should ask for instead: without "..", or with a slash at its end
}

// Match finds the route for a path within the object, which is escaped. No route matches an ambiguous path; see isAmbiguous.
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
		if m.Pattern, m.Values = r.Pattern, found.values; m.Pattern != "" && !found.answers { // the route has a slash at its end
			m.Moved += "/"
		}
	}
	if m.Pattern == "" || m.Moved == at {
		m.Moved = ""
	} else { // ServeMux redirects, too, but escapes the path twice
		m.Values = nil
	}
	return m
}

// function gives the pattern of the function that answers a path in a script without routes.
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

// isAmbiguous reports whether an escaped path could have different segments for another parser. The route, and with it the access
// rule, is chosen by the escaped path, while the script and most proxies work with the unescaped one. Some parsers also treat a
// backslash as a slash, or stop at a control character.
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

// clean gives a path, which is escaped, without empty parts, "." and "..".
func clean(at string) string {
	to := path.Clean(at)
	if strings.HasSuffix(at, "/") && to != "/" {
		to += "/"
	}
	return to
}

// finder is the http.ResponseWriter of a look into a ServeMux.
type finder struct {
	answers bool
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
