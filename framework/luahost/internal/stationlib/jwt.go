package stationlib

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/jwt"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// Step costs of the public-key algorithms. Each is roughly the number of VM instructions that could run in the time of one RSA operation.
const (
	jwtSignSteps   = 100_000
	jwtVerifySteps = 5000 // per key
)

const (
	maxJWTKeySet  = 256 << 10 // bytes of JSON
	maxJWTSeconds = 100 * 366 * 24 * 60 * 60
)

// jwtSign implements jwt.sign(claims, options).
func jwtSign(L *lua.LState) int {
	const function = "jwt.sign"
	claims, options := jwtObject(L, "claims", L.CheckTable(1)), L.CheckTable(2)
	onlyOptions(L, function, options, "algorithm", "key", "ttl", "header")
	algorithm := jwtAlgorithm(L, function, options)
	var header jwt.Object
	if v := options.RawGetString("header"); v != lua.LNil {
		header = jwtObject(L, "header", v)
	}
	if v := options.RawGetString("ttl"); v != lua.LNil {
		if _, ok := claims["exp"]; ok {
			L.RaiseError("jwt.sign: use either the ttl option or the exp claim, not both")
		}
		now := of(L).now().Unix()
		claims["exp"] = json.Number(strconv.FormatInt(now+jwtSeconds(L, function, "ttl", v, 1), 10))
		if _, ok := claims["iat"]; !ok {
			claims["iat"] = now
		}
	}
	if algorithm != jwt.HS256 {
		engine.Charge(L, jwtSignSteps)
	}
	token, err := algorithm.Sign(header, claims, jwtKeyText(L, function, options.RawGetString("key")))
	if err != nil {
		L.RaiseError("jwt.sign: %s", err)
	}
	engine.Reserve(L, len(token))
	return engine.Return(L, lua.LString(token))
}

// jwtVerify implements jwt.verify(token, options). Invalid options raise an error, because they indicate a bug in the script. An invalid
// or missing token returns nil and a message, because tokens are untrusted input.
func jwtVerify(L *lua.LState) int {
	const function = "jwt.verify"
	options := L.CheckTable(2)
	onlyOptions(L, function, options, "algorithm", "key", "issuer", "audience", "leeway")
	keys := jwtKeys(L, jwtAlgorithm(L, function, options), options.RawGetString("key"))
	expect := jwt.Expect{
		Now:      of(L).now(),
		Issuer:   jwtExpected(L, options, "issuer"),
		Audience: jwtExpected(L, options, "audience"),
	}
	if v := options.RawGetString("leeway"); v != lua.LNil {
		expect.Leeway = time.Duration(jwtSeconds(L, function, "leeway", v, 0)) * time.Second
	}
	token, ok := L.Get(1).(lua.LString)
	if !ok {
		return engine.Nothing(L, function, "the token is missing or is not a string")
	}
	engine.Charge(L, min(len(token), jwt.MaxToken))
	payload, err := keys.Verify(string(token), expect)
	if err != nil {
		return engine.Nothing(L, function, err.Error())
	}
	claims, err := luavalue.DecodeUnique(L, payload, func(n int) { engine.ReserveMemory(L, n) })
	if err != nil {
		return engine.Nothing(L, function, "the token's claims are invalid: "+err.Error())
	}
	return engine.Return(L, claims)
}

// jwtExpected returns the issuer or audience option, or "" if it is omitted. An empty or null value raises an error. Such a value is likely
// to come from missing configuration, which must not silently disable the check.
func jwtExpected(L *lua.LState, options *lua.LTable, name string) string {
	v := options.RawGetString(name)
	text := textOption(L, "jwt.verify", name, v)
	if text == "" && v != lua.LNil {
		L.RaiseError("jwt.verify: %s is empty; set it to the value that tokens must have", name)
	}
	return text
}

func jwtAlgorithm(L *lua.LState, function string, options *lua.LTable) jwt.Algorithm {
	name := textOption(L, function, "algorithm", options.RawGetString("algorithm"))
	if name == "" {
		L.RaiseError("%s: algorithm is missing; use 'HS256', 'RS256' or 'ES256'", function)
	}
	algorithm, err := jwt.ParseAlgorithm(name)
	if err != nil {
		L.RaiseError("%s: %s", function, err)
	}
	return algorithm
}

// jwtKeyText returns the key option, which is a string or a secret.
func jwtKeyText(L *lua.LState, function string, v lua.LValue) string {
	if v == lua.LNil {
		L.RaiseError("%s: key is missing; if it comes from env.secret, check that the secret is set", function)
	}
	key := of(L).reveal(sentText(L, function, "key", v))
	engine.Charge(L, 64+len(key)/16)
	return key
}

// jwtKeys parses the key option of jwt.verify, which may also be a JSON Web Key or a key set.
func jwtKeys(L *lua.LState, algorithm jwt.Algorithm, v lua.LValue) jwt.Keys {
	var keys jwt.Keys
	var err error
	if _, isTable := v.(*lua.LTable); isTable {
		data := of(L).encode(L, v, maxJWTKeySet, luavalue.ForOthers, "jwt.verify", "key")
		if data == nil {
			L.RaiseError("jwt.verify: key exceeds the limit of %s", textutil.Size(maxJWTKeySet))
		}
		engine.Charge(L, len(data))
		keys, err = algorithm.ParseKeySet(data)
	} else {
		keys, err = algorithm.ParseKey(jwtKeyText(L, "jwt.verify", v))
	}
	if algorithm != jwt.HS256 {
		engine.Charge(L, jwtVerifySteps*max(keys.Len(), 1))
	}
	if err != nil {
		L.RaiseError("jwt.verify: %s", err)
	}
	return keys
}

// jwtObject converts the claims or the header of jwt.sign to a JSON object.
func jwtObject(L *lua.LState, name string, v lua.LValue) jwt.Object {
	data := of(L).encode(L, v, jwt.MaxToken, luavalue.ForOthers, "jwt.sign", name)
	if data == nil {
		L.RaiseError("jwt.sign: the token would exceed the limit of %s; use fewer or shorter claims", textutil.Size(jwt.MaxToken))
	}
	engine.Charge(L, len(data))
	var object jwt.Object
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(&object); err != nil || object == nil {
		L.RaiseError("jwt.sign: %s must be a table with named fields", name)
	}
	return object
}

func jwtSeconds(L *lua.LState, function, name string, v lua.LValue, least float64) int64 {
	n, ok := engine.Number(L, v)
	if !ok || n != math.Trunc(n) || n < least || n > maxJWTSeconds {
		L.RaiseError("%s: %s must be a whole number of seconds from %v to 100 years, not %s", function, name, least, luavalue.Shown(v))
	}
	return int64(n)
}
