package recent

import (
	"encoding/json"
	"regexp"
	"strings"
)

// In log entries a password is known by its name, and never by its value. Else a visitor could send the words of an entry as his
// "password", and so erase what a script logs about him.

// pairs find a name and its value in a text: as in a form or a query, and as in JSON.
var pairs = [...]*regexp.Regexp{
	regexp.MustCompile(`([^\s&?="]+)=([^\s&"]+)`),
	regexp.MustCompile(`"([^"\\]*)"\s*:\s*"((?:[^"\\]|\\.)+)"`),
}

// repetitions are what forms call the field for a new password that is typed once more.
var repetitions = map[string]bool{"again": true, "confirm": true, "confirmation": true, "repeat": true, "retype": true, "verify": true}

// isPassword reports whether a field has a password, in an entry that names one.
func isPassword(name string) bool { return namesPassword(name) || repetitions[strings.ToLower(name)] }

// HidePasswords gives a text without the values that it names as passwords: password=… and "password": "…".
func HidePasswords(text string) string {
	if !strings.ContainsAny(text, `="`) || !namesPassword(text) {
		return text
	}
	for _, pair := range pairs {
		var shown strings.Builder
		done := 0
		for _, at := range pair.FindAllStringSubmatchIndex(text, -1) {
			if name, from, to := text[at[2]:at[3]], at[4], at[5]; isPassword(name) {
				shown.WriteString(text[done:from] + Hidden)
				done = to
			}
		}
		text = shown.String() + text[done:]
	}
	return text
}

// HidePasswordFields is HidePasswords for the fields of a log entry, which are JSON.
func HidePasswordFields(fields []byte) []byte {
	if !namesPassword(string(fields)) {
		return fields
	}
	v, ok := decode(fields)
	if !ok {
		return fields
	}
	return encode(hidePasswordsIn(v, false))
}

// hidePasswordsIn changes what decode gave. named says that it stands in a field for a password.
func hidePasswordsIn(v any, named bool) any {
	switch v := v.(type) {
	case string:
		if named && v != "" {
			return Hidden
		}
		return HidePasswords(v)
	case json.Number:
		if named && len(v) >= shortestSecret { // a shorter one counts something, as in wrong_passwords = 3
			return Hidden
		}
	case []any:
		for i := range v {
			v[i] = hidePasswordsIn(v[i], named)
		}
	case map[string]any:
		for name := range v {
			v[name] = hidePasswordsIn(v[name], named || isPassword(name))
		}
	}
	return v
}
