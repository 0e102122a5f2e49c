package recent

import (
	"encoding/hex"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/host"
)

// Hidden stands for what people may not see.
const Hidden = "…"

// isSecret reports whether the value of a field with that name may be a credential. In doubt it is: what is hidden is still
// used when a call is repeated.
func isSecret(name string) bool {
	name = unescape(name)
	if strings.ToLower(name) == name {
		return namesSecret(name)
	}
	var words strings.Builder // userPIN is user_PIN
	for i := range len(name) {
		if i > 0 && isLetter(name[i-1]) && 'A' <= name[i] && name[i] <= 'Z' {
			words.WriteByte('_')
		}
		words.WriteByte(name[i])
	}
	return namesSecret(words.String())
}

// These name credentials. Visitors may send much, which regular expressions would take seconds to search.
var (
	inNames = slices.Concat(passwordNames, strings.Fields(`geheim secret token credential authoriz authent cookie session sessid signature csrf xsrf
		card kreditkart iban cvv cvc`))
	endWords = strings.Fields("pass passe key keys code codes")
	areWords = strings.Fields("pw pin tan otp totp mfa hmac auth bearer jwt sid sig ssn cc")

	plainCodes = func() *strings.Replacer { // which are no credentials
		var pairs []string
		for word := range strings.FieldsSeq("post postal zip country area region state language lang locale currency color colour product item status error") {
			for _, between := range []string{"", "_", "-", " "} {
				pairs = append(pairs, word+between+"code", "")
			}
		}
		return strings.NewReplacer(pairs...)
	}()
)

// namesSecret reports whether a text has the name of a credential anywhere.
func namesSecret(text string) bool {
	if len(text) < 2 {
		return false
	}
	text = plainCodes.Replace(strings.ToLower(text))
	has := func(name string) bool { return strings.Contains(text, name) }
	ends := func(name string) bool { return hasWord(text, name, false) }
	is := func(name string) bool { return hasWord(text, name, true) }
	return slices.ContainsFunc(inNames, has) || slices.ContainsFunc(endWords, ends) || slices.ContainsFunc(areWords, is)
}

// hasWord reports whether a word of a text ends with another one, or is that whole.
func hasWord(text, word string, whole bool) bool {
	for from := 0; ; {
		i := strings.Index(text[from:], word)
		if i < 0 {
			return false
		}
		i += from
		from = i + len(word)
		if (from == len(text) || !isLetter(text[from])) && (!whole || i == 0 || !isLetter(text[i-1])) {
			return true
		}
	}
}

func isLetter(b byte) bool { return 'a' <= b && b <= 'z' }

// unescape decodes the percent escapes of a text, as far as it has any.
func unescape(s string) string {
	if !strings.Contains(s, "%") {
		return s
	}
	plain := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		var b [1]byte
		if s[i] == '%' && i+2 < len(s) {
			if n, _ := hex.Decode(b[:], []byte(s[i+1:i+3])); n == 1 {
				plain = append(plain, b[0])
				i += 2
				continue
			}
		}
		plain = append(plain, s[i])
	}
	return string(plain)
}

// showFields gives fields as people may see them.
func showFields(fields []host.Field) []host.Field {
	shown := make([]host.Field, len(fields))
	for i, f := range fields {
		shown[i] = host.Field{Name: f.Name, Value: showValue(f.Name, f.Value)}
		if f.Value == "" { // a text that was sent as a form is the name of a field
			shown[i].Name = showText(f.Name)
		}
	}
	return shown
}

func showValue(name, value string) string {
	if isSecret(name) && value != "" {
		return Hidden
	}
	return showText(value)
}

// showText gives a text as people may see it: JSON without the secrets in it, and URLs without those in their queries.
func showText(s string) string {
	if s == "" {
		return s
	}
	if strings.ContainsAny(s[:1], "{[") {
		if shown, ok := showJSON(s); ok {
			return shown
		}
	}
	plain := unescape(s)
	if login.MatchString(plain) || strings.ContainsAny(plain, `{"<`) && isSecret(plain) || tellsSecret(plain) { // nobody knows where its value ends
		return Hidden
	}
	return showPairs(s)
}

// login is the value of Authorization, or a URL with a password.
var login = regexp.MustCompile(`^(?i:basic|bearer|digest|token) +[^ ]{8,}$|^[a-z]+://[^/ ]*@`)

// tellsSecret reports whether a text has a secret like "password: …" or "password = …".
func tellsSecret(s string) bool {
	for {
		i := strings.IndexAny(s, ":=")
		if i < 0 {
			return false
		}
		name := strings.TrimRight(s[:i], " ")
		isQuery := s[i] == '=' && len(name) == i && !strings.HasPrefix(s[i+1:], " ")
		if s = s[i+1:]; !isQuery && isSecret(name[1+strings.LastIndexAny(name, "?#&;,/ \n"):]) {
			return true
		}
	}
}

// showPairs hides the values of secrets in the queries of a text, such as "/login?user=ada&password=…".
func showPairs(s string) string {
	if !strings.ContainsAny(s, "=%") || isPlain(s) {
		return s
	}
	return pair.ReplaceAllStringFunc(s, func(pair string) string {
		if !hasSecret(pair) {
			return pair
		}
		name, _, found := strings.Cut(pair, "=")
		if !found {
			return Hidden
		}
		return name + "=" + Hidden
	})
}

// mostEscapes is how often a part of a query may be escaped. Whoever escapes more often hides something.
const mostEscapes = 4

// isPlain reports whether a text has the name of a secret nowhere, which is quick to find out.
func isPlain(s string) bool {
	for range mostEscapes {
		if isSecret(s) {
			return false
		}
		plain := unescape(s)
		if plain == s {
			return true
		}
		s = plain
	}
	return false
}

// pair is a part of a query, with what stands before the query.
var pair = regexp.MustCompile(`[^&\s]+`)

// hasSecret reports whether a part of a query has the value of a secret. That may be in a URL or in JSON, which is escaped.
func hasSecret(pair string) bool {
	for range mostEscapes {
		if strings.ContainsAny(pair, `{"`) && namesSecret(pair) {
			return true
		}
		parts := strings.Split(pair, "=")
		for _, before := range parts[:len(parts)-1] {
			if isSecret(before[1+strings.LastIndexAny(before, "?#&;,/"):]) {
				return true
			}
		}
		plain := unescape(pair)
		if plain == pair {
			return false
		}
		pair = plain
	}
	return true
}

// showJSON gives JSON without the values of secrets. ok is false if it is none.
func showJSON(s string) (shown string, ok bool) {
	if !json.Valid([]byte(s)) { // which costs less than to decode it
		return "", false
	}
	v, ok := decode([]byte(s))
	if !ok {
		return "", false
	}
	return string(encode(showJSONValue(v))), true
}

func showJSONValue(v any) any {
	switch v := v.(type) {
	case string:
		return showText(v)
	case []any:
		if len(v) == 2 { // as in ["password", "…"]
			if name, _ := v[0].(string); isSecret(name) {
				return []any{name, Hidden}
			}
		}
		for i := range v {
			v[i] = showJSONValue(v[i])
		}
	case map[string]any:
		named := false // as in {"name": "password", "value": "…"}
		for _, value := range v {
			name, _ := value.(string)
			named = named || isSecret(name)
		}
		for key := range v {
			if isSecret(key) || named && strings.HasPrefix(strings.ToLower(key), "val") {
				v[key] = Hidden
			} else {
				v[key] = showJSONValue(v[key])
			}
		}
	}
	return v
}
