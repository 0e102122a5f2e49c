package stationlib

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
	"golang.org/x/net/http/httpguts"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
)

const (
	cookieAge  = int(400 * 24 * time.Hour / time.Second) // the longest lifetime that browsers accept
	cookieSize = 4096                                    // name plus value; browsers drop larger cookies
)

// ownPrefix is prepended to cookie names over HTTPS, and hidden from scripts. Browsers accept a prefixed cookie only from
// the host itself, so a sibling host such as other.example.com cannot plant a cookie for shop.example.com.
const ownPrefix = "__Host-"

// cookie is a cookie that the script has set.
type cookie struct {
	value lua.LValue // nil if the cookie is deleted
	line  string     // value of the Set-Cookie header
}

// cookies returns `call.cookies`. The table stays empty so that every assignment triggers __newindex.
func cookies(_ *Runtime, L *lua.LState) lua.LValue {
	t := L.CreateTable(0, 0)
	t.Metatable = cookieMeta
	return t
}

var cookieMeta = luavalue.Protected(map[string]lua.LGFunction{"__index": readCookie, "__newindex": setCookie})

func readCookie(L *lua.LState) int {
	s := of(L)
	name, ok := L.Get(2).(lua.LString)
	if !ok || s.parts["cookies"] != L.Get(1) { // the table may belong to an earlier call
		return 0
	}
	if c, set := s.newCookies[string(name)]; set {
		return engine.Return(L, c.value)
	}
	sent := s.cookieName(string(name))
	for _, f := range s.Request.Call.Header {
		if f.Name != "Cookie" {
			continue
		}
		engine.Charge(L, len(f.Value)/16)
		for part := range strings.SplitSeq(f.Value, ";") {
			// Trim only spaces and tabs. A sibling host can set a cookie named "\u2000__Host-x", and trimming Unicode spaces would turn
			// that name into the trusted "__Host-x".
			if key, value, _ := strings.Cut(strings.Trim(part, " \t"), "="); key == sent {
				s.cookieRead = true
				return engine.Return(L, lua.LString(unescapeCookie(value)))
			}
		}
	}
	return 0
}

// CookieRead reports whether the script read a cookie that the client sent with this call.
func (s *Runtime) CookieRead() bool { return s.cookieRead }

// cookieName returns the name under which the browser stores a cookie.
func (s *Runtime) cookieName(name string) string {
	if s.Request.Call.Secure {
		return ownPrefix + name
	}
	return name
}

// unescapeCookie reverses url.PathEscape and JavaScript's encodeURIComponent. A value with invalid escapes is returned unchanged.
func unescapeCookie(value string) string {
	if text, err := url.PathUnescape(value); err == nil && utf8.ValidString(text) {
		return text
	}
	return value
}

func setCookie(L *lua.LState) int {
	s, name, value := of(L), nameArg(L, 2, "call.cookies", "the name"), L.Get(3)
	wrong := func(format string, args ...any) {
		L.RaiseError("call.cookies: the cookie '%s' %s", textutil.Clip(name, 64), fmt.Sprintf(format, args...))
	}
	lower := strings.ToLower(name)
	switch {
	case s.parts["cookies"] != L.Get(1):
		wrong("cannot be set after its call has ended")
	case !httpguts.ValidHeaderFieldName(name):
		wrong("has an invalid name: use letters, digits, '-' and '_'")
	case strings.HasPrefix(lower, "__host-"), strings.HasPrefix(lower, "__secure-"):
		wrong("must not have a prefix: the station adds one automatically on HTTPS")
	}
	c := http.Cookie{
		Name:     s.cookieName(name),
		Path:     "/",
		HttpOnly: true,
		Secure:   s.Request.Call.Secure,
		SameSite: http.SameSiteLaxMode,
		MaxAge:   -1,
	}
	if value != lua.LNil {
		c.MaxAge = cookieAge
		if options, ok := value.(*lua.LTable); ok {
			value = options.RawGetString("value")
			cookieOptions(L, &c, options, wrong)
		}
		if value == lua.LNil {
			wrong("needs a value, as in { value = \"dark\", max_age = 3600 }")
		}
		if !lua.LVCanConvToString(value) {
			wrong("must be a string, not a %s", luavalue.TypeName(value))
		}
		text := luavalue.Text(value)
		if !utf8.ValidString(text) {
			wrong("is not valid UTF-8; encode binary data with crypto.base64")
		}
		value, c.Value = lua.LString(text), url.PathEscape(text)
	}
	if n := len(c.Name) + len(c.Value); n > cookieSize {
		wrong("is %d bytes long, including its name and escapes; browsers accept at most %d", n, cookieSize)
	}
	line := c.String()
	total := len(line)
	for other, c := range s.newCookies {
		if other != name {
			total += len(c.line)
		}
	}
	engine.Charge(L, len(s.newCookies))
	if total > s.Limits.Header {
		wrong("does not fit: the cookies in one response are limited to %s in total", textutil.Size(int64(s.Limits.Header)))
	}
	if s.newCookies == nil {
		s.newCookies = map[string]cookie{}
	}
	s.newCookies[name] = cookie{value, line}
	return 0
}

// cookieOptions applies the max_age and http_only options to c.
func cookieOptions(L *lua.LState, c *http.Cookie, options *lua.LTable, wrong func(format string, args ...any)) {
	onlyOptions(L, "call.cookies", options, "value", "max_age", "http_only")
	switch age := options.RawGetString("max_age").(type) {
	case *lua.LNilType:
	case lua.LNumber:
		if !(age >= 1) {
			wrong("has a max_age below 1 second; assign nil to delete the cookie, or use false to keep it until the browser closes")
		}
		c.MaxAge = int(min(age, lua.LNumber(cookieAge)))
	default:
		if age != lua.LFalse {
			wrong("has max_age set to %s; use seconds, or false to keep the cookie until the browser closes", luavalue.Shown(age))
		}
		c.MaxAge = 0
	}
	switch v := options.RawGetString("http_only"); v {
	case lua.LNil, lua.LTrue:
	case lua.LFalse:
		c.HttpOnly = false
	default:
		wrong("has http_only set to %s; use true or false", luavalue.Shown(v))
	}
}

// SetCookies returns the Set-Cookie headers for the cookies that the script set, sorted by cookie name.
func (s *Runtime) SetCookies() (fields []model.Field) {
	if len(s.newCookies) == 0 {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.newCookies)) {
		fields = append(fields, model.Field{Name: "Set-Cookie", Value: s.newCookies[name].line})
	}
	return fields
}
