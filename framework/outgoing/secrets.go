package outgoing

import (
	"cmp"
	"html"
	"net/url"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
)

// secrets fills secret values into a request, and redacts them from the URLs and errors that the station reports.
type secrets struct {
	value  func(name string) (string, error)
	used   [][]string        // pairs of a string to redact and its replacement
	values map[string]string // values of the secrets that were used, by name
}

// fill returns t with each secret replaced by its value.
func (s *secrets) fill(t Text) (string, error) {
	if len(t) == 1 && t[0].Secret == "" {
		return t[0].Bytes, nil
	}
	var b strings.Builder
	for _, p := range t {
		b.WriteString(p.Bytes)
		if p.Secret == "" {
			continue
		}
		v, err := s.value(p.Secret)
		if err != nil {
			return "", err
		}
		if s.values == nil {
			s.values = map[string]string{}
		}
		if s.values[p.Secret] == "" {
			s.values[p.Secret] = v
			s.addRedaction(p.Secret, v)
		}
		b.WriteString(p.Inside.write(v))
	}
	return b.String(), nil
}

// addRedaction makes redact replace value, including its escaped forms.
func (s *secrets) addRedaction(name, value string) {
	asJSON, _ := textutil.JSON(value) // strings always encode
	for _, form := range []string{
		value, InURL.write(value), url.QueryEscape(value), url.PathEscape(value), InJSON.write(value),
		strings.Trim(string(asJSON), `"`), strings.ReplaceAll(InJSON.write(value), "/", `\/`), html.EscapeString(value),
		escapeURL(value),
	} {
		s.used = append(s.used, []string{form, "[secret " + name + "]"})
	}
}

// redact replaces each used secret's value with the secret's name.
func (s *secrets) redact(text string) string {
	if s == nil || len(s.used) == 0 {
		return text
	}
	// Match the longest value first, because one value may be a prefix of another.
	slices.SortStableFunc(s.used, func(a, b []string) int { return cmp.Compare(len(b[0]), len(a[0])) })
	return strings.NewReplacer(slices.Concat(s.used...)...).Replace(text)
}

// redactURL is like redact, but for a redirect URL, in which the server may have escaped a secret differently.
func (s *secrets) redactURL(at *url.URL) string {
	hidden := s.redact(at.String())
	for _, unescape := range []func(string) (string, error){url.PathUnescape, url.QueryUnescape} {
		decoded, err := unescape(hidden)
		if err == nil && s.occurIn(decoded) {
			return s.redact(decoded)
		}
	}
	return hidden
}

// occurIn reports whether text contains a value that redact would replace.
func (s *secrets) occurIn(text string) bool {
	return slices.ContainsFunc(s.used, func(pair []string) bool { return strings.Contains(text, pair[0]) })
}
