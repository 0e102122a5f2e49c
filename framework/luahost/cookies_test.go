package luahost

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// getWithCookies sends a GET with the given Cookie header, and returns the response body and the Set-Cookie headers.
func getWithCookies(t *testing.T, vm *VM, secure bool, sent string) (body string, set []string, err *errs.Error) {
	t.Helper()
	r := request("GET")
	r.Call.Secure, r.Call.IP, r.Call.Header = secure, netip.MustParseAddr("192.0.2.1"), []model.Field{{Name: "Cookie", Value: sent}}
	res, failed := vm.Call(t.Context(), newFake(), r)
	for _, f := range res.Header {
		if f.Name == "Set-Cookie" {
			set = append(set, f.Value)
		}
	}
	return string(res.Body), set, errs.From(failed)
}

func TestSetCookies(t *testing.T) {
	for _, c := range []struct {
		body   string
		secure bool
		want   []string
	}{
		{"call.cookies.session = 'abc'", false, []string{"session=abc; Path=/; Max-Age=34560000; HttpOnly; SameSite=Lax"}},
		{"call.cookies.session = 'abc'", true, []string{"__Host-session=abc; Path=/; Max-Age=34560000; HttpOnly; Secure; SameSite=Lax"}},
		{"call.cookies.session = nil", true, []string{"__Host-session=; Path=/; Max-Age=0; HttpOnly; Secure; SameSite=Lax"}},
		{"call.cookies.a = { value = 5, max_age = 3600, http_only = false }", false, []string{"a=5; Path=/; Max-Age=3600; SameSite=Lax"}},
		{"call.cookies.a = { value = '', max_age = false }", false, []string{"a=; Path=/; HttpOnly; SameSite=Lax"}},
		{"call.cookies.a = { value = 'x', max_age = 1e300 }", false, []string{"a=x; Path=/; Max-Age=34560000; HttpOnly; SameSite=Lax"}},
		{"call.cookies.b = 1 call.cookies.a = 2 call.cookies.b = nil call.cookies.b = 3", false,
			[]string{"a=2; Path=/; Max-Age=34560000; HttpOnly; SameSite=Lax", "b=3; Path=/; Max-Age=34560000; HttpOnly; SameSite=Lax"}},
		{"local x = call.cookies.session", false, nil},
	} {
		_, set, err := getWithCookies(t, load(t, "function GET(_, call) "+c.body+" end"), c.secure, "")
		if d := cmp.Diff(c.want, set); err != nil || d != "" {
			t.Errorf("%s: %v\n%s", c.body, err, d)
		}
	}
}

func TestCookiesAreNeverCached(t *testing.T) {
	const public = `["Cache-Control"] = "public, max-age=60", ["CDN-Cache-Control"] = "max-age=60", ["Surrogate-Control"] = "max-age=60"`
	for body, want := range map[string]string{
		`return nil, 204, {` + public + `}`:                                                  "public, max-age=60; max-age=60; max-age=60",
		`call.cookies.a = 1 return nil, 204, {` + public + `}`:                               "no-store",
		`return nil, 204, { ["set-cookie"] = "a=1",` + public + `}`:                          "no-store",
		`call.cookies.a = 1`:                                                                 "no-store",
		`call.cookies.a = 1 return nil, 204, { ["Cache-Control"] = "public, no-transform" }`: "no-store, no-transform",
	} {
		res, err := load(t, "function GET(_, call) "+body+" end").Call(t.Context(), newFake(), request("GET"))
		var got []string
		for _, f := range res.Header {
			if f.Name != "Set-Cookie" {
				got = append(got, f.Value)
			}
		}
		if err != nil || strings.Join(got, "; ") != want {
			t.Errorf("%s: got %q, %v, want %q", body, got, err, want)
		}
	}
}

// TestReadCookies checks that a call sees its own cookie changes, and that HTTPS calls ignore cookies that a sibling host could plant.
func TestReadCookies(t *testing.T) {
	sent := `other=1; session=planted; __Host-session=own; __Host-session=second;empty=; json={"a":"b=c"}; plus=a+b; odd=100%; ` +
		`latin=%FF; e=%C3%A9`
	vm := load(t, `function GET(_, call)
		local c, all = call.cookies, {}
		for _, name in ipairs{ "session", "empty", "json", "plus", "odd", "latin", "e", "Session", "none" } do
			all[#all + 1] = tostring(c[name])
		end
		c.session, c.other, c.n = "new", nil, 7
		return { all, c.session, tostring(c.other), c.n, next(c) == nil, tostring(c[1]) }
	end`)
	for secure, want := range map[bool]string{
		false: `[["planted","","{\"a\":\"b=c\"}","a+b","100%","%FF","é","nil","nil"],"new","nil","7",true,"nil"]`,
		true:  `[["own","nil","nil","nil","nil","nil","nil","nil","nil"],"new","nil","7",true,"nil"]`,
	} {
		if got, set, err := getWithCookies(t, vm, secure, sent); err != nil || got != want || len(set) != 3 {
			t.Errorf("secure %v: got %s, %v, %v\nwant %s", secure, got, set, err, want)
		}
	}
}

// TestCookieRoundTrip checks that any string that a script stores in a cookie comes back unchanged in the browser's next request.
func TestCookieRoundTrip(t *testing.T) {
	set := load(t, "function GET(_, call) call.cookies.x = call.headers.text end")
	read := load(t, "function GET(_, call) return call.cookies.x end")
	for _, text := range []string{
		"", "a b", ` "quoted" `, `{"cart":[1,2],"name":"Zoë; Söhne, \\ 100%"}`, "%41", "a=b&c+d/e==", "\x00\n\t\u2028", "%FF", "日本",
	} {
		r := request("GET")
		r.Call.Header = []model.Field{{Name: "Text", Value: text}}
		res, err := set.Call(t.Context(), newFake(), r)
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		c, err := http.ParseSetCookie(res.Header[1].Value)
		if err != nil {
			t.Errorf("%q is set as %s: %v", text, res.Header[1].Value, err)
			continue
		}
		if got, _, failed := getWithCookies(t, read, false, c.Name+"="+c.Value); failed != nil || got != text {
			t.Errorf("got %q, %v, want %q", got, failed, text)
		}
	}
}

func TestInvalidCookies(t *testing.T) {
	for body, want := range map[string]string{
		"call.cookies = { a = 'x' }":                    "call.cookies: assign each cookie by name, as in call.cookies.theme = \"dark\"",
		"call.cookies['a b'] = 'x'":                     "call.cookies: the cookie 'a b' has an invalid name",
		"call.cookies[''] = 'x'":                        "call.cookies: the cookie '' has an invalid name",
		"call.cookies['%s;'] = 'x'":                     "call.cookies: the cookie '%s;' has an invalid name",
		"call.cookies[1] = 'x'":                         "call.cookies: the name must be a string, not a number",
		"call.cookies['__host-a'] = 'x'":                "call.cookies: the cookie '__host-a' must not have a prefix",
		"call.cookies.a = true":                         "call.cookies: the cookie 'a' must be a string, not a boolean",
		"call.cookies.a = { max_age = 5 }":              "call.cookies: the cookie 'a' needs a value, as in { value = ",
		"call.cookies.a = { value = 'x', path = '/x' }": "call.cookies: there is no option 'path': use value, max_age or http_only",
		"call.cookies.a = { value = 'x', max_age = 0 }": "call.cookies: the cookie 'a' has a max_age below 1 second; " +
			"assign nil to delete the cookie",
		"call.cookies.a = { value = 'x', max_age = 0/0 }": "call.cookies: the cookie 'a' has a max_age below 1 second",
		"call.cookies.a = { value = 'x', max_age = '1h' }": `call.cookies: the cookie 'a' has max_age set to the string "1h"; ` +
			`use seconds`,
		"call.cookies.a = { value = 'x', http_only = 0 }": "call.cookies: the cookie 'a' has http_only set to 0; use true or false",
		"call.cookies.a = '\\255'":                        "call.cookies: the cookie 'a' is not valid UTF-8",
		"call.cookies.a = ('x'):rep(4096)": "call.cookies: the cookie 'a' is 4097 bytes long, including its name and escapes; " +
			"browsers accept at most 4096",

		"for i = 1, 9 do call.cookies['a' .. i] = ('x'):rep(4000) end": "call.cookies: the cookie 'a9' does not fit: " +
			"the cookies in one response are limited to 32 KiB in total",
	} {
		_ = wantError(t, newFake(), body, errs.Script, want)
	}
}

// TestCookiesEndWithTheCall checks that a failed call sets no cookies, and that a later call cannot use an old cookie table.
func TestCookiesEndWithTheCall(t *testing.T) {
	vm := load(t, `local kept
		function GET(_, call)
			if kept then return { tostring(kept.a), pcall(function() kept.a = 1 end) } end
			kept = call.cookies kept.a = "x"
		end`)
	if _, set, err := getWithCookies(t, vm, false, ""); err != nil || len(set) != 1 {
		t.Errorf("first call: got %v, %v, want one cookie", set, err)
	}
	got, set, err := getWithCookies(t, vm, false, "a=1")
	if err != nil || len(set) != 0 || !strings.HasPrefix(got, `["nil",false,`) || !strings.Contains(got, "its call has ended") {
		t.Errorf("second call: got %s, %v, %v", got, set, err)
	}
	vm = load(t, "function GET(_, call) call.cookies.a = 'x' fail(403, 'no', 'No.') end")
	if _, set, err := getWithCookies(t, vm, false, ""); err == nil || len(set) != 0 {
		t.Errorf("failed call: got %v, %v, want an error and no cookies", set, err)
	}
}

// TestClient checks call.ip, call.host and call.secure, which are nil if the caller is another object.
func TestClient(t *testing.T) {
	vm := load(t,
		"function GET(_, call) call.cookies.a = call.cookies.a "+
			"return { tostring(call.ip), tostring(call.host), tostring(call.secure) } end")
	ip := netip.MustParseAddr("192.0.2.1")
	for want, c := range map[string]model.Call{
		`["192.0.2.1","shop.example.com","true"]`: {Method: "GET", IP: ip, Host: "shop.example.com", Secure: true},
		`["192.0.2.1","","false"]`:                {Method: "GET", IP: ip},
		`["nil","nil","nil"]`:                     {Method: "GET"},
	} {
		if res, err := vm.Call(t.Context(), newFake(), model.Request{Call: c}); err != nil || string(res.Body) != want {
			t.Errorf("got %s, %v, want %s", res.Body, err, want)
		}
	}
}

// FuzzCookieName checks that a sibling host cannot plant a cookie that a script mistakes for its own. Browsers let such a host set any
// cookie whose name does not start with "__Host-", and they trim only spaces and tabs from the name.
func FuzzCookieName(f *testing.F) {
	for _, name := range []string{"x", "\u2000__Host-x", "\u00a0__Host-x", "\u0085__Host-x", "%5F_Host-x", "a,__Host-x", `"__Host-x"`} {
		f.Add(name, "a=1, __Host-x=planted")
	}
	vm := load(f, "function GET(_, call) return call.cookies.x end")
	f.Fuzz(func(t *testing.T, name, value string) {
		if strings.Contains(name+value, ";") || strings.HasPrefix(strings.TrimLeft(name, " \t"), "__Host-") {
			return
		}
		if got, _, err := getWithCookies(t, vm, true, name+"="+value+"; __Host-x=own"); err != nil || got != "own" {
			t.Errorf("got %q, %v", got, err)
		}
	})
}
