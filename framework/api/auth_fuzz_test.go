package api

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"

	"github.com/dbbasic/station/framework/api/apitypes"
)

// The fuzzer cannot guess a secret, so the inputs in this file use placeholders such as $TOKEN to stand for valid secrets.

// FuzzCredentials checks that each kind of secret is accepted only where it is meant to be used, and that a script never receives its
// caller's token.
func FuzzCredentials(f *testing.F) {
	for _, authorization := range []string{
		"", "Bearer $TOKEN", "bEARER \t $TOKEN ", "Bearer $TOKEN x", "Basic $TOKEN", "Bearer $SESSION", "Bearer station_$LINK",
		"Bearer station_", "Bearer own\nBearer $TOKEN\nBearer $TOKEN",
	} {
		f.Add(authorization, "", "")
	}
	for _, cookie := range []string{
		"__Host-station=$SESSION", "a=1; __Host-station=\"$SESSION\"", "\u2000__Host-station=$SESSION", "__host-station=$SESSION",
		"=__Host-station=$SESSION", "a=1, __Host-station=$SESSION", "__Host-station=$TOKEN", "__Host-station=$LINK",
	} {
		f.Add("", cookie, "same-origin")
		f.Add("", cookie, "same-site")
	}
	s := open(f, "a.lua", "object.access = 'public' function GET(_, call) return { call.user or '', call.headers.authorization } end")
	secret := s.newToken("t", "admin", "")
	_, session, _ := strings.Cut(s.logIn("t"), "=")
	secrets := strings.NewReplacer("$TOKEN", secret, "$SESSION", session, "$LINK", s.newLink("t"))
	public := s.at(Serving{ObjectsOnly: true})
	isBearer := regexp.MustCompile(`(?im)^[\s\v\x{85}\pZ]*bearer[\s\v\x{85}\pZ]+\$TOKEN[\s\v\x{85}\pZ]*$`).MatchString
	isCookie := regexp.MustCompile(`(^|;)\s*__Host-station\s*="?\$SESSION"?\s*(;|$)`).MatchString

	f.Fuzz(func(t *testing.T, authorization, cookie, site string) {
		public.t = t
		send := func(address string) response {
			r := httptest.NewRequest(http.MethodGet, address, nil)
			r.Header["Authorization"] = strings.Split(secrets.Replace(authorization), "\n")
			r.Header.Set("Cookie", secrets.Replace(cookie))
			r.Header.Set("Sec-Fetch-Site", site)
			return public.send(r)
		}
		got := send("https://" + TestDomain + "/api/me")
		var me apitypes.Identity
		must(t, json.Unmarshal([]byte(got.body), &me))
		switch {
		case got.StatusCode == http.StatusUnauthorized:
		case me.Via == "token" && isBearer(authorization):
		case me.Via == "session" && isCookie(cookie) && site == "same-origin":
		default:
			t.Errorf("got %d %s", got.StatusCode, got.body)
		}
		got = send("https://127.0.0.1/objects/a")
		if strings.HasPrefix(got.body, `["t"`) != (me.Via == "token") {
			t.Errorf("the API identified the caller via %q, but the script returned %s", me.Via, got.body)
		}
		if me.Via == "token" && strings.Count(got.body, secret) >= strings.Count(authorization, "$TOKEN") {
			t.Errorf("the script received the token: %s", got.body)
		}
	})
}

// FuzzConsoleLogin checks that a session starts only for a token or an unused login link, each sent in the correct field. Any other input
// is a client error.
func FuzzConsoleLogin(f *testing.F) {
	for _, body := range []string{
		`{"token": "$TOKEN"}`, `{"code": "$TOKEN"}`, `{"token": "$LINK"}`, `{"token": "$SESSION"}`, `{"code": "$SESSION"}`,
		`{"code": "$USED"}`, `{"code": ""}`, `{"code": null, "token": []}`, `{"token": "x", "TOKEN": "$TOKEN"}`, `token=$TOKEN`,
	} {
		f.Add(body)
	}
	s := open(f)
	secret, used := s.newToken("t", "read", ""), s.newLink("t")
	session := s.do("POST", "/api/login", `{"code": "`+used+`"}`, atDomain, fromConsole).Cookies()[0].Value
	s.newToken("other", "read", "")
	secrets := strings.NewReplacer("$TOKEN", secret, "$SESSION", session, "$USED", used, "$LINK", s.newLink("other"))

	f.Fuzz(func(t *testing.T, body string) {
		s.t = t
		got := s.do("POST", "/api/login", secrets.Replace(body), atDomain, fromConsole)
		refused := got.StatusCode/100 == 4 && len(got.Cookies()) == 0
		var sent apitypes.LoginRequest
		valid := json.Unmarshal(trimBOM([]byte(body)), &sent) == nil && (sent.Token == "$TOKEN" || sent.Code == "$LINK")
		if !refused && (got.StatusCode != http.StatusOK || !valid) {
			t.Errorf("got %d %v %s", got.StatusCode, got.Cookies(), got.body)
		}
	})
}

// FuzzOperatorHost checks that a request gets operator rights only if it is same-origin and uses a host name for which browsers send Fetch
// Metadata. See https://www.w3.org/TR/secure-contexts/#is-origin-trustworthy.
func FuzzOperatorHost(f *testing.F) {
	for _, host := range []string{"localhost:1", "127.0.0.2", "[::1]", "[::ffff:7f00:1]", "A.localhost", "0.0.0.0", TestDomain} {
		f.Add(host, "")
		f.Add(host, "http://"+host)
		f.Add(host, "http://"+host+".evil.example")
	}
	s := open(f, "a.lua", "function GET() return 'private' end")
	f.Fuzz(func(t *testing.T, host, origin string) {
		if !httpguts.ValidHostHeader(host) { // the transport rejects it
			return
		}
		s.t = t
		r := httptest.NewRequest(http.MethodGet, "/objects/a", nil)
		if strings.Contains(strings.ToLower(host), localSuffix) {
			r = httptest.NewRequest(http.MethodGet, "/", nil)
		}
		r.Host = host
		r.Header.Set("Origin", origin)
		if s.send(r).StatusCode != http.StatusOK {
			return
		}
		name := strings.ToLower((&url.URL{Host: host}).Hostname())
		address, _ := netip.ParseAddr(name)
		if name != "localhost" && name != "a.localhost" && address != netip.IPv6Loopback() && (!address.Is4() || !address.IsLoopback()) {
			t.Errorf("the host %q has operator rights", host)
		}
		if from, err := url.Parse(origin); origin != "" && (err != nil || !strings.EqualFold(from.Host, host)) {
			t.Errorf("the origin %q has operator rights at %q", origin, host)
		}
	})
}

// FuzzLastEventID checks that a Last-Event-ID value either resumes the change feed or is rejected, and that the value is never echoed in
// the stream.
func FuzzLastEventID(f *testing.F) {
	for _, cursor := range []string{
		"$START.0.0", "$START.18446744073709551615.-1", "$START.1.9223372036854775807", "x\rdata: 1.0.0.1", "here.+1.0.0", "...",
	} {
		f.Add(cursor)
	}
	s := open(f, "a.lua", logScript)
	valid := regexp.MustCompile(`^(here\.\d+)\.\d+\.\d+$`)
	f.Fuzz(func(t *testing.T, cursor string) {
		firstID := func(headers ...string) (id, body string) {
			stream := s.follow(t, "/api/changes", headers...)
			if stream.header.Get("Content-Type") != "text/event-stream" {
				stream.lines.Scan()
				return "", stream.lines.Text()
			}
			got, _ := stream.next()
			return got.id, got.data
		}
		current, _ := firstID()
		id, body := firstID("Last-Event-Id: " + strings.ReplaceAll(cursor, "$START", valid.FindStringSubmatch(current)[1]))
		if !json.Valid([]byte(body)) || !valid.MatchString(id) && !strings.Contains(body, `"code":"bad_cursor"`) {
			t.Errorf("got the event ID %q and %s", id, body)
		}
	})
}

// FuzzEventData checks that a visitor's text arrives as the data of exactly one event and cannot inject fields or events into a stream.
func FuzzEventData(f *testing.F) {
	for _, text := range []string{"", "a\n\ndata: 1", "a\revent: start\r\nid: 1", "\u2028\x00\ufeff", `"}`} {
		f.Add(text)
	}
	s := open(f, "a.lua", `function GET(r) return events.subscribe("t", { [r.text] = r.text }) end
		function POST(r) events.publish("t", { [r.text] = r.text }) events.publish("t", "last") end`)
	f.Fuzz(func(t *testing.T, text string) {
		if !utf8.ValidString(text) || len(text) > 1000 {
			return
		}
		s.t = t
		target := "/objects/a?text=" + url.QueryEscape(text)
		stream := s.follow(t, target)
		s.do("POST", target, "").want(t, 204, "")
		for _, name := range []string{"start", ""} {
			got, _ := stream.next()
			var data map[string]string
			err := json.Unmarshal([]byte(got.data), &data)
			// Browsers also treat a carriage return as a line ending.
			if err != nil || data[text] != text || got.name != name || got.id != "" || strings.Contains(got.data, "\r") {
				t.Fatalf("got the event %+v, %v", got, err)
			}
		}
		stream.want(event{data: `"last"`})
	})
}

// FuzzLoginModule checks the parsers in the bundled login module. A password link must work for any user name, but not if its secret is
// changed. A forged cookie must never log a user in, and a login must never redirect to another site.
func FuzzLoginModule(f *testing.F) {
	f.Add("ada", "x ada", "/page?a=1")
	f.Add("..", "$SECRET", "//evil.example")
	f.Add("a/b\\c~2F%2F?#", "$SECRET x ada", "/\\evil.example")
	f.Add(" Zoë ", " ", "/\t/evil.example")
	f.Add("accounts", "\x00 \x00", "https://evil.example")
	scripts := []string{"club.lua", `local login = require "station.login"
		object.access, login.address = "public", "http://club.localhost"
		route("POST /invite", function(r, call)
			if not login.add(r.name) then return nil, 422 end
			login.enter(call, r.name, "password") -- lets this browser log in without the slow hash
			return (login.link(call, r.name))
		end)
		route("POST /remove", function(r) login.remove(r.name) end)
		function GET(_, call) return login.user(call) and "member" or "visitor" end`}
	public := open(f, scripts...).at(Serving{ObjectsOnly: true})
	const site = "Host: club.localhost"

	f.Fuzz(func(t *testing.T, name, forged, back string) {
		if len(name)+len(forged)+len(back) > 1000 {
			return
		}
		public.t = t
		form := url.Values{"name": {name}, "password": {"password"}, "back": {back}}.Encode()
		invited := public.do("POST", "/invite", form, site)
		if invited.StatusCode == http.StatusUnprocessableEntity {
			return
		}
		defer public.do("POST", "/remove", form, site)
		link, ok := strings.CutPrefix(invited.body, "http://club.localhost")
		if !ok {
			t.Fatalf("got %d %s", invited.StatusCode, invited.body)
		}
		public.do("GET", link, "", site).wantStatus(t, 200)
		last := strings.LastIndexByte(link, '/') + 1
		if got := public.do("GET", link[:last]+url.PathEscape(forged), "", site); got.StatusCode == 200 || got.StatusCode >= 500 {
			t.Errorf("a forged link got %d %s", got.StatusCode, got.body)
		}
		forged = strings.ReplaceAll(forged, "$SECRET", link[last:])
		for _, cookie := range []string{forged, forged + " " + name} {
			public.do("GET", "/", "", site, "Cookie: login="+url.PathEscape(cookie)).want(t, 200, "visitor")
		}

		got := public.do("POST", "/login", form, site, "Cookie: login="+invited.Cookies()[0].Value)
		asParsed := strings.NewReplacer("\\", "/", "\t", "", "\r", "", "\n", "").Replace(got.Header.Get("Location")) // by a browser
		if got.StatusCode != http.StatusSeeOther || !strings.HasPrefix(asParsed, "/") || strings.HasPrefix(asParsed, "//") {
			t.Errorf("got %d with the location %q", got.StatusCode, got.Header.Get("Location"))
		}
	})
}
