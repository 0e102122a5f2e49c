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
	cookieAge  = int(400 * 24 * time.Hour / time.Second) // the maximum that browsers accept
	cookieSize = 4096                                    // name and value; browsers drop longer ones
)

// ownPrefix is prepended to cookie names over HTTPS, and hidden from scripts. Browsers accept such a cookie only from
// the host itself, so a sibling such as other.example.com cannot plant one for shop.example.com.
const ownPrefix = "__Host-"

// cookie is a cookie that the script has set.
type cookie struct {
	value lua.LValue // nil if it is deleted
	line  string     // value of the Set-Cookie header
}

// cookies returns `call.cookies`. The table stays empty so that every assignment triggers __newindex.
func cookies(_ *Session, L *lua.LState) lua.LValue {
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
	if c, set := s.baked[string(name)]; set {
		return engine.Return(L, c.value)
	}
	sent := s.cookieName(string(name))
	for _, f := range s.Request.Call.Header {
		if f.Name != "Cookie" {
			continue
		}
		engine.Charge(L, len(f.Value)/16)
		for part := range strings.SplitSeq(f.Value, ";") {
			if key, value, _ := strings.Cut(strings.TrimSpace(part), "="); key == sent {
				s.cookieRead = true
				return engine.Return(L, lua.LString(unescapeCookie(value)))
			}
		}
	}
	return 0
}

// CookieRead reports whether the script read a cookie that the client sent with this call.
func (s *Session) CookieRead() bool { return s.cookieRead }

// cookieName returns the name under which the browser stores a cookie.
func (s *Session) cookieName(name string) string {
	if s.Request.Call.Secure {
		return ownPrefix + name
	}
	return name
}

// unescapeCookie reverses url.PathEscape and JavaScript's encodeURIComponent. It returns other values unchanged.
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
		wrong("comes too late: its call is over")
	case !httpguts.ValidHeaderFieldName(name):
		wrong("has no possible name: use letters, digits, '-' and '_'")
	case strings.HasPrefix(lower, "__host-"), strings.HasPrefix(lower, "__secure-"):
		wrong("needs no prefix: the station adds it over HTTPS")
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
			wrong("is not UTF-8; crypto.base64 makes text of bytes")
		}
		value, c.Value = lua.LString(text), url.PathEscape(text)
	}
	if n := len(c.Name) + len(c.Value); n > cookieSize {
		wrong("has %d bytes with its name and escapes; browsers keep %d", n, cookieSize)
	}
	line := c.String()
	total := len(line)
	for other, c := range s.baked {
		if other != name {
			total += len(c.line)
		}
	}
	if engine.Charge(L, len(s.baked)); total > s.Limits.Header {
		wrong("is too much: those of one answer have at most %d bytes", s.Limits.Header)
	}
	if s.baked == nil {
		s.baked = map[string]cookie{}
	}
	s.baked[name] = cookie{value, line}
	return 0
}

// cookieOptions applies the max_age and http_only options to c.
func cookieOptions(L *lua.LState, c *http.Cookie, options *lua.LTable, wrong func(format string, args ...any)) {
	onlyOptions(L, "call.cookies", options, "value", "max_age", "http_only")
	switch age := options.RawGetString("max_age").(type) {
	case *lua.LNilType:
	case lua.LNumber:
		if !(age >= 1) {
			wrong("has a max_age below 1 s; assign nil to delete it, or use false to keep it until the browser closes")
		}
		c.MaxAge = int(min(age, lua.LNumber(cookieAge)))
	default:
		if age != lua.LFalse {
			wrong("has a max_age that is %s; use seconds, or false to keep it until the browser closes", luavalue.Shown(age))
		}
		c.MaxAge = 0
	}
	switch v := options.RawGetString("http_only"); v {
	case lua.LNil, lua.LTrue:
	case lua.LFalse:
		c.HttpOnly = false
	default:
		wrong("has an http_only that is %s; use true or false", luavalue.Shown(v))
	}
}

// SetCookies returns the Set-Cookie headers for the cookies that the script set, sorted by cookie name.
func (s *Session) SetCookies() (fields []model.Field) {
	if len(s.baked) == 0 {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.baked)) {
		fields = append(fields, model.Field{Name: "Set-Cookie", Value: s.baked[name].line})
	}
	return fields
}
