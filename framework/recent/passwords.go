package recent

import (
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/host"
)

// passwordNames are in the names of fields into which people type passwords.
var passwordNames = strings.Fields("passw passphrase pwd kennwort contrase senha wachtwoord parola парол 密码")

// namesPassword reports whether a text has the name of a password anywhere.
func namesPassword(text string) bool {
	text = strings.ToLower(text)
	return slices.ContainsFunc(passwordNames, func(name string) bool { return strings.Contains(text, name) })
}

// PasswordsOf gives the first passwords that came with a call, or with the calls that led to it. That costs little if there are none.
func PasswordsOf(c *host.Call) []string {
	all := slices.Clip(c.Passwords)
	add := func(_, value string) {
		if len(value) >= shortestSecret && len(all) < mostSecrets {
			all = append(all, value)
		}
	}
	eachField(c, namesPassword, add)
	if isJSON(c) && namesPassword(string(c.Body)) {
		eachInBody(c, namesPassword, add)
	}
	return all
}

// passwords hides those of a call that is kept. Of one that has not failed, only the query is known.
func (c *call) passwords() *strings.Replacer {
	if c.kept != nil {
		return replacerOf(PasswordsOf(&c.kept.call))
	}
	var known host.Call
	for pair := range strings.SplitSeq(c.Query, "&") {
		known.Query = append(known.Query, fieldOf(pair))
	}
	return replacerOf(PasswordsOf(&known))
}

// hideInQuery gives a query, which is escaped, without the values that have a secret in them.
func hideInQuery(secrets *strings.Replacer, query string) string {
	parts := strings.Split(query, "&")
	for i, pair := range parts {
		if f := fieldOf(pair); secrets.Replace(f.Value) != f.Value {
			name, _, _ := strings.Cut(pair, "=")
			parts[i] = name + "=" + Hidden
		}
	}
	return strings.Join(parts, "&")
}

// fieldOf decodes a part of a query.
func fieldOf(pair string) host.Field {
	name, value, _ := strings.Cut(strings.ReplaceAll(pair, "+", " "), "=")
	return host.Field{Name: unescape(name), Value: unescape(value)}
}
