package luahost

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestJWT checks the Lua functions. Package jwt tests the algorithms, key formats and claims.
func TestJWT(t *testing.T) {
	const setup = `local key = ("k"):rep(32)
		local function with(options) options.algorithm, options.key = "HS256", key return options end
		local function part(token, n) return crypto.base64_decode(token:match(("[^.]*%."):rep(n - 1) .. "([^.]*)")) end `
	for _, c := range []struct{ body, want string }{
		{`return part(jwt.sign({}, with{ header = { kid = "a", typ = "at+jwt" } }), 1)`, `{"alg":"HS256","kid":"a","typ":"at+jwt"}`},
		{`return part(jwt.sign({ exp = 4102444800, roles = { "a" } }, with{}), 2)`, `{"exp":4102444800,"roles":["a"]}`},
		{`local c = jwt.verify(jwt.sign({}, with{ ttl = 600 }), with{}) return { c.exp - c.iat, c.iat % 1 }`, `[600,0]`},
		{`return jwt.verify(jwt.sign({ iat = 5 }, with{ ttl = 600 }), with{}).iat`, `5`},
		{`return jwt.verify(jwt.sign({ iss = "a", aud = { "b" } }, with{}), with{ issuer = "a", audience = "b" }).iss`, `a`},
		{`return select(2, jwt.verify(jwt.sign({ iss = "a" }, with{}), with{ issuer = "b" }))`, `the token has a different issuer`},
		{`return select(2, jwt.verify(jwt.sign({ exp = time.now() - 1 }, with{}), with{}))`, `the token has expired`},
		{`return jwt.verify(jwt.sign({ exp = time.now() - 1 }, with{}), with{ leeway = 3600 }) ~= nil`, `true`},
		{`return select(2, jwt.verify({}, with{}))`, `the token is missing or is not a string`},
		// The script pads a short key with zero bytes, which does not change the HMAC, so the signature must match that of the unpadded
		// key.
		{`local text, signature = jwt.sign({}, { algorithm = "HS256", key = "short" .. ("\0"):rep(32) }):match("(.*)%.(.*)")
			return crypto.base64_decode(signature) == crypto.hmac{ key = "short", message = text, as = "bytes" }`, `true`},
		// RFC 7515, appendix A.3.
		{`return jwt.verify("eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290" ..
			"Ijp0cnVlfQ.DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q", {
				algorithm = "ES256", leeway = 3e9, key = { keys = { { kty = "EC", crv = "P-256",
					x = "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU", y = "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0" } } },
			}).iss`, `joe`},
	} {
		want(t, newFake(), setup+c.body, c.want)
	}
	for body, message := range map[string]string{
		`jwt.verify("", { key = key })`:                         "jwt.verify: algorithm is missing",
		`jwt.verify("", { algorithm = "none", key = key })`:     "algorithm must be 'HS256', 'RS256' or 'ES256', not 'none'",
		`jwt.verify(nil, { algorithm = "HS256" })`:              "jwt.verify: key is missing",
		`jwt.verify("", { algorithm = "HS256", key = {} })`:     "key must be a string or a secret for HS256",
		`jwt.verify("", with{ leeway = -1 })`:                   "leeway must be a whole number of seconds from 0",
		`jwt.verify("", with{ issuer = "" })`:                   "jwt.verify: issuer is empty",
		`jwt.verify("", with{ audience = json.null })`:          "jwt.verify: audience is empty",
		`jwt.verify("", with{ aud = "a" })`:                     "no option 'aud'",
		`jwt.sign({ 1, 2 }, with{})`:                            "claims must be a table with named fields",
		`jwt.sign({ exp = "1h" }, with{})`:                      "the claim exp must be a number",
		`jwt.sign({ exp = 1 }, with{ ttl = 1 })`:                "either the ttl option or the exp claim",
		`jwt.sign({}, with{ ttl = 0 / 0 })`:                     "ttl must be a whole number of seconds from 1",
		`jwt.sign({}, with{ header = { alg = "none" } })`:       "header must not contain alg",
		`jwt.sign({ text = ("a"):rep(13000) }, with{})`:         "the token would exceed the limit of 16 KiB",
		`jwt.sign({}, with{ header = { a = ("a"):rep(1e5) } })`: "the token would exceed the limit of 16 KiB",
	} {
		_ = wantError(t, newFake(), setup+body, errs.Script, message)
	}
}

func TestJWTWithSecret(t *testing.T) {
	vm := loadSecrets(t, `function GET()
		local padding = ("-"):rep(32)
		local token = jwt.sign({ sub = "ada" }, { algorithm = "HS256", key = env.secret("KEY") .. padding })
		return jwt.verify(token, { algorithm = "HS256", key = "s3cret" .. padding })
	end`)
	if got := callJSON(t, vm, newFake(), request("GET")); got != `{"sub":"ada"}` {
		t.Errorf("got %q", got)
	}
}
