package recent_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/host"
	"github.com/dbbasic/station/framework/recent"
)

// shown gives what people see of a call that failed.
func shown(call host.Call) string {
	c := recent.New(recent.DefaultLimit)
	var l recent.List
	add(c, &l, 500, call)
	e := c.Of(&l, "")[0]
	return fmt.Sprintf("%+v %+v", e, *e.Sent)
}

func TestSecretsAreNotShown(t *testing.T) {
	const pw = "open-sesame"
	field := func(name, value string) []host.Field { return []host.Field{{Name: name, Value: value}} }
	for what, call := range map[string]host.Call{
		"query":                   {RawQuery: "user=ada&password=" + pw},
		"escaped name":            {RawQuery: "user=ada&p%61ssword=" + pw},
		"URL in a query":          {RawQuery: "user=ada&next=%2Freset%3Ftoken%3D" + pw},
		"JSON in a query":         {RawQuery: "user=ada&q=%7B%22password%22%3A%22" + pw + "%22%7D"},
		"form":                    {Type: "application/x-www-form-urlencoded", Body: []byte("user=ada&password=" + pw), Form: append(field("user", "ada"), field("password", pw)...)},
		"form with brackets":      {Form: append(field("user", "ada"), field("user[new_password]", pw)...)},
		"JSON in a form":          {Form: field("payload", `{"user": "ada", "password": "`+pw+`"}`)},
		"broken JSON in a form":   {RawQuery: "user=ada", Form: field("payload", `{"user": "ada", "password": "`+pw)},
		"JSON":                    {Type: "application/json", Body: []byte(`{"user": "ada", "in": [{"deep": {"apiKey": "` + pw + `"}}]}`)},
		"JSON with a list":        {Type: "application/json", Body: []byte(`{"user": "ada", "Passwort": ["` + pw + `"]}`)},
		"JSON of names":           {Type: "application/json", Body: []byte(`[{"name": "user", "value": "ada"}, {"name": "password", "value": "` + pw + `"}]`)},
		"JSON in JSON":            {Type: "application/vnd.api+json", Body: []byte(`{"user": "ada", "raw": "{\"password\": \"` + pw + `\"}"}`)},
		"broken JSON":             {RawQuery: "user=ada", Type: "application/json", Body: []byte(`{"password": "` + pw)},
		"text":                    {RawQuery: "user=ada", Type: "text/plain", Body: []byte("password: " + pw)},
		"code":                    {RawQuery: "user=ada&postcode=1&code=" + pw},
		"code of a login":         {Form: append(field("user", "ada"), field("login_code", pw)...)},
		"code beside a postcode":  {RawQuery: "user=ada", Form: field("payload", `{"postcode": 1, "code": "`+pw)},
		"token with a postcode":   {Form: append(field("user", "ada"), field("postcode_token", pw)...)},
		"cookie":                  {RawQuery: "user=ada", Header: field("Cookie", "password="+pw)},
		"header":                  {RawQuery: "user=ada", Header: field("X-Auth-Token", pw)},
		"authorization":           {RawQuery: "user=ada", Header: field("Authorization", "Bearer "+pw)},
		"pairs in JSON":           {Type: "application/json", Body: []byte(`[["user", "ada"], ["password", "` + pw + `"]]`)},
		"keys and values in JSON": {Type: "application/json", Body: []byte(`[{"who": "ada"}, {"Field": "password", "Values": ["` + pw + `"]}]`)},
		"XML in JSON":             {Type: "application/json", Body: []byte(`{"user": "ada", "xml": "<password>` + pw + `</password>"}`)},
		"text in JSON":            {Type: "application/json", Body: []byte(`{"user": "ada", "text": "Hello\nyour password: ` + pw + `"}`)},
		"settings in a form":      {Form: append(field("user", "ada"), field("text", "a = b\npassword = "+pw)...)},
		"XML as a form":           {Form: append(field("user", "ada"), field("<password>"+pw+"</password>", "")...)},
		"text as a form":          {Form: append(field("user", "ada"), field("password: "+pw, "")...)},
		"escaped name of a form":  {Form: append(field("user", "ada"), field("password="+pw, "")...)},
		"login in a URL":          {Form: append(field("user", "ada"), field("url", "https://ada:"+pw+"@example.com/")...)},
		"login in a header":       {RawQuery: "user=ada", Header: field("X-Forwarded-Access", "Bearer "+pw)},
		"referer":                 {Header: field("Referer", "https://example.com/login?user=ada&password="+pw+"&x=1")},
		"referer with a fragment": {Header: field("Referer", "https://example.com/?user=ada&x=1#access_token="+pw)},
	} {
		if got := shown(call); strings.Contains(got, pw) || !strings.Contains(got, "ada") {
			t.Errorf("%s is shown as %s", what, got)
		}
	}
}

// TestMessagesHaveNoSecrets: a script may quote what it got, and so do errors of the station.
func TestMessagesHaveNoSecrets(t *testing.T) {
	field := func(name, value string) []host.Field { return []host.Field{{Name: name, Value: value}} }
	for _, c := range []struct {
		call       host.Call
		said, want string
	}{
		{host.Call{Query: field("token", "sesame")}, "a.lua:7: sesame is not sesame", "a.lua:7: … is not …"},
		{host.Call{Form: append(field("pass", "open"), field("password", "open-sesame")...)}, "no open-sesame", "no …"},
		{host.Call{Form: field("password", `"open" sesame`)}, `state.set: value["\"open\" sesame"]`, `state.set: value["…"]`},
		{host.Call{Type: "application/json", Body: []byte(`{"in":[{"Password":["sesame"],"name":"ada"}]}`)}, "ada has sesame", "ada has …"},
		{host.Call{Type: "application/json", Body: []byte(`{"pin":471147}`)}, "471147 is no name", "… is no name"},
		{host.Call{Header: field("Authorization", "Bearer sesame-sesame")}, "Bearer of sesame-sesame", "Bearer of …"},
		{host.Call{Header: field("Cookie", "theme=dark; id=sesame-sesame")}, "no dark sesame-sesame", "no dark …"},
		{host.Call{Query: append(field("key", "theme"), field("api_key", "s3same")...)}, "no theme with s3same", "no theme with …"},
		{host.Call{Form: field("password", "open & <sesame>")}, "open+%26+%3Csesame%3E open%20%26%20%3Csesame%3E open &amp; &lt;sesame&gt;", "… … …"},
		{host.Call{Form: field("password", "open~sesame")}, "no password=open%7Esesame", "no password=…"},
		{host.Call{Form: field("password", strings.Repeat("sesame ", 20))}, "not " + host.Clip(strings.Repeat("sesame ", 20), 64), "not …"},
		{host.Call{Form: slices.Concat(slices.Repeat(field("pwd", "other"), 1000), field("password", "sesame"))}, "no sesame", "no …"},
		{host.Call{Form: field("password", "open my sesame")}, "no password=open my sesame", "no password=…"},
		{host.Call{Passwords: []string{"sesame"}}, "no sesame", "no …"},
		{host.Call{Wildcards: field("token", "sesame")}, "no sesame", "no …"},
		{host.Call{Job: &host.Job{}, Body: []byte(`{"password":"sesame"}`)}, "no sesame", "no …"},
		{host.Call{Query: field("key", "a"), Type: "application/json", Body: []byte(`{`)}, "a.lua:7: a is nil", "a.lua:7: a is nil"},
	} {
		if got := recent.HideIn(c.said, &c.call); got != c.want {
			t.Errorf("%s is shown as %s, want %s", c.said, got, c.want)
		}
	}
}

// TestPasswordTwiceInAQuery: the station takes a query with a stray %, so its password must be found, too.
func TestPasswordTwiceInAQuery(t *testing.T) {
	c := recent.New(recent.DefaultLimit)
	var l recent.List
	add(c, &l, 200, host.Call{RawQuery: "password=100%+sure&again=100%+sure"})
	if got, want := c.Of(&l, "")[0].Query, "password=…&again=…"; got != want {
		t.Errorf("the query is shown as %s, want %s", got, want)
	}
}

func TestNamesOfSecrets(t *testing.T) {
	for _, name := range []string{
		"Password", "passwort2", "user[new_pass]", "userpass", "mot_de_passe", "pw", "userPW", "PIN", "userPin", "pin_code", "api-key", "apikey", "APIKey",
		"PHPSESSID", "totp", "hmac", "cvv", "IBAN", "Kennwort", "contraseña", "пароль", "p%61ss", "X-Auth",
	} {
		if got := shown(host.Call{RawQuery: name + "=open-sesame"}); strings.Contains(got, "open-sesame") {
			t.Errorf("%s is shown as %s", name, got)
		}
	}
}

// BenchmarkShowHostile shows calls that visitors have sent to keep a processor busy.
func BenchmarkShowHostile(b *testing.B) {
	for name, part := range map[string]string{"braces": "{", "pairs": "a=%25&", "texts": `\",\"{`} {
		b.Run(name, func(b *testing.B) {
			body := `{"a":"` + strings.Repeat(part, 60_000/len(part)) + `"}`
			for b.Loop() {
				shown(host.Call{Type: "application/json", Body: []byte(body)})
			}
		})
	}
}

func TestWhatIsNoSecretIsShown(t *testing.T) {
	for _, name := range []string{
		"shipping", "author", "passenger", "keyword", "status", "company", "assignee", "spinning", "accent",
		"postcode", "PostCode", "zip_code", "shipping[postal-code]", "countryCode", "error_codes",
	} {
		if got := shown(host.Call{RawQuery: name + "=plain&x=100%"}); !strings.Contains(got, name+"=plain&x=100%") {
			t.Errorf("%s is shown as %s", name, got)
		}
	}
	json := `{"id":12345678901234567890,"list":["a=b",null,1.50]}`
	if got := shown(host.Call{Type: "application/json", Body: []byte(json)}); !strings.Contains(got, json) {
		t.Errorf("%s is shown as %s", json, got)
	}
	values := []host.Field{{Name: "id", Value: "7"}, {Name: "token", Value: "a b"}}
	call := host.EndedCall{Path: "/users/7/reset/a%20b", Sent: &host.Sent{Header: []host.Field{{Name: "Referer", Value: "http://example.com/users/7/reset/a%20b?x=1"}}}}
	recent.HidePath(&call, values)
	if call.Path != "/users/7/reset/…" || call.Sent.Header[0].Value != "http://example.com/users/7/reset/…?x=1" {
		t.Errorf("the path is shown as %s, and the header as %s", call.Path, call.Sent.Header[0].Value)
	}
}
