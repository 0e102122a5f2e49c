package recent

import (
	"bytes"
	"cmp"
	"encoding/json"
	"html"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/framework/host"
	"github.com/dbbasic/station/sdk/errs"
)

// How many bytes a credential has at least that is hidden in what a script says: a shorter text may be a part of any word. Headers have
// words beside it, as in "Bearer …" or "theme=dark; session=…".
const (
	shortestSecret = 4
	shortestToken  = 12
)

// mostSecrets is how many credentials of a call are looked for in all their spellings. A visitor can send thousands.
const mostSecrets = 64

// HideIn gives a message without the credentials that came with a call: an error may quote what the script used.
func HideIn(message string, c *host.Call) string {
	all := secretsOf(c)
	if len(all) > mostSecrets {
		others := slices.DeleteFunc(all[mostSecrets:], func(secret string) bool { return !strings.Contains(message, secret) })
		all = all[:mostSecrets+len(others)]
	}
	return HidePasswords(replacerOf(all).Replace(message)) // in this order: the name does not say where a passphrase ends
}

// HideError is HideIn for an error, which may be nil.
func HideError(err error, c *host.Call) error {
	if err == nil {
		return nil
	}
	e := *errs.From(err)
	e.Message = HideIn(e.Text(), c)
	return &e
}

// HideAnswer gives what came of a repeated call without the credentials of who made it first. Cookies are his, too.
func HideAnswer(c *host.Call, r host.Result, err error) (host.Result, error) {
	r, err = hideAnswer(replacerOf(secretsOf(c)), r, err)
	r.Header = slices.DeleteFunc(r.Header, func(f host.Field) bool { return f.Name == "Set-Cookie" })
	return r, err
}

func hideAnswer(secrets *strings.Replacer, r host.Result, err error) (host.Result, error) {
	if err != nil {
		e := *errs.From(err)
		e.Message = secrets.Replace(e.Text())
		return r, &e
	}
	r.Body = []byte(secrets.Replace(string(r.Body)))
	r.Header = hideFields(secrets, r.Header)
	return r, nil
}

func hideFields(secrets *strings.Replacer, all []host.Field) []host.Field {
	shown := make([]host.Field, len(all))
	for i, f := range all {
		shown[i] = host.Field{Name: f.Name, Value: secrets.Replace(f.Value)}
	}
	return shown
}

// HideTried is HideAnswer for a repetition that is only tried, and for all that it would have logged, changed and sent.
func HideTried(t *host.Tried) {
	secrets := replacerOf(secretsOf(&t.Call))
	sending := func(s *host.Sending) *host.Sending {
		if s == nil {
			return nil
		}
		return &host.Sending{Method: s.Method, URL: secrets.Replace(s.URL), Header: hideFields(secrets, s.Header), Body: secrets.Replace(s.Body)}
	}
	t.Result, t.Err = hideAnswer(secrets, t.Result, t.Err)
	t.Asks = sending(t.Asks)
	for i := range t.Log {
		e := &t.Log[i]
		e.Message, e.Fields = secrets.Replace(e.Message), hideInJSON(secrets, e.Fields)
	}
	for i := range t.State {
		k := &t.State[i]
		k.Key, k.Before, k.After = secrets.Replace(k.Key), hideInJSON(secrets, k.Before), hideInJSON(secrets, k.After)
	}
	for i := range t.Files {
		t.Files[i].Name = secrets.Replace(t.Files[i].Name)
	}
	for i := range t.Jobs {
		j := &t.Jobs[i]
		j.Name, j.Does = secrets.Replace(j.Name), secrets.Replace(j.Does)
		j.Payload, j.Mail, j.Sends = hideInJSON(secrets, j.Payload), hideInJSON(secrets, j.Mail), sending(j.Sends)
	}
}

// hideInJSON hides secrets in the texts and numbers of JSON.
func hideInJSON(secrets *strings.Replacer, text []byte) []byte {
	v, ok := decode(text)
	if !ok {
		return text
	}
	var hide func(v any) any
	hide = func(v any) any {
		switch v := v.(type) {
		case string:
			return secrets.Replace(v)
		case json.Number:
			if shown := secrets.Replace(v.String()); shown != v.String() {
				return shown
			}
		case []any:
			for i := range v {
				v[i] = hide(v[i])
			}
		case map[string]any:
			shown := make(map[string]any, len(v))
			for name, value := range v {
				shown[secrets.Replace(name)] = hide(value)
			}
			return shown
		}
		return v
	}
	return encode(hide(v))
}

func decode(text []byte) (v any, ok bool) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	err := d.Decode(&v)
	return v, err == nil
}

// encode gives the JSON of what decode gave.
func encode(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // it came from JSON
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// secretsOf finds the credentials that came with a call.
func secretsOf(c *host.Call) []string {
	all := slices.Clone(c.Passwords)
	add := func(name, value string) {
		if len(value) >= shortestSecret && !isWord(name, value) {
			all = append(all, value)
		}
	}
	eachField(c, isSecret, add)
	for _, f := range c.Header {
		if !isSecret(f.Name) {
			continue
		}
		for part := range strings.FieldsFuncSeq(f.Value, func(r rune) bool { return strings.ContainsRune(" ;,=", r) }) {
			if len(part) >= shortestToken {
				add(f.Name, part)
			}
		}
	}
	if isJSON(c) {
		eachInBody(c, isSecret, add)
	}
	return all
}

// replacerOf hides secrets, also where they are quoted or escaped.
func replacerOf(secrets []string) *strings.Replacer {
	var all []string
	for _, secret := range secrets {
		quoted, inJSON, inForm := strconv.Quote(secret), encode(secret), url.QueryEscape(secret)
		all = append(all, secret, quoted[1:len(quoted)-1], string(inJSON[1:len(inJSON)-1]), html.EscapeString(secret),
			inForm, strings.ReplaceAll(inForm, "+", "%20"),
			host.Clip(secret, 64)) // as errors of the station quote a long text
	}
	slices.SortFunc(all, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // one may be a part of another
	pairs := make([]string, 0, 2*len(all))
	for _, secret := range slices.Compact(all) {
		pairs = append(pairs, secret, Hidden)
	}
	return strings.NewReplacer(pairs...)
}

// eachField finds the values with a wanted name in the path, the query and the form of a call.
func eachField(c *host.Call, wanted func(name string) bool, found func(name, value string)) {
	for _, fields := range [...][]host.Field{c.Wildcards, c.Query, c.Form} {
		for _, f := range fields {
			if wanted(f.Name) {
				found(f.Name, f.Value)
			}
		}
	}
}

func isJSON(c *host.Call) bool { return strings.HasSuffix(c.Type, "json") || c.Job != nil }

// eachInBody is eachField for a body of JSON.
func eachInBody(c *host.Call, wanted func(name string) bool, found func(name, value string)) {
	if v, ok := decode(c.Body); ok { // else the script did not see it
		eachInJSON("", v, wanted, found)
	}
}

// isWord reports whether a value is a word like any other, as in ?key=theme or "code": "sold": people want to read that.
func isWord(name, value string) bool {
	name = strings.TrimSuffix(strings.ToLower(name), "s")
	return (strings.HasSuffix(name, "key") || strings.HasSuffix(name, "code")) && len(value) < 8 && !strings.ContainsAny(value, "0123456789")
}

// eachInJSON is eachField for a value of JSON. name is that of the wanted field in which the value stands; empty if there is none.
func eachInJSON(name string, v any, wanted func(name string) bool, found func(name, value string)) {
	switch v := v.(type) {
	case string:
		if name != "" {
			found(name, v)
		}
	case json.Number:
		if name != "" {
			found(name, v.String())
		}
	case []any:
		for _, item := range v {
			eachInJSON(name, item, wanted, found)
		}
	case map[string]any:
		for field, value := range v {
			in := name
			if wanted(field) {
				in = field
			}
			eachInJSON(in, value, wanted, found)
		}
	}
}
