package luahost

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/argon2"
	"pgregory.net/rapid"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestCryptoDigests uses the test vectors from FIPS 180-2, RFC 2202, RFC 4231 and RFC 4648.
func TestCryptoDigests(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`return crypto.sha256("abc")`, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"},
		{`return crypto.hmac_sha256("Jefe", "what do ya want for nothing?")`,
			"5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"},
		{`return crypto.hmac{ key = "Jefe", message = "what do ya want for nothing?" }`,
			"5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"},
		{`return crypto.hmac{ key = "It's a Secret to Everybody", message = "Hello, World!" }`,
			"757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"}, // from GitHub's documentation
		{`return crypto.hmac{ hash = "sha1", key = ("\11"):rep(20), message = "Hi There" }`, "b617318655057264e28bc0b6fb378c8ef146be00"},
		{`return crypto.hmac{ hash = "sha512", key = ("\170"):rep(131), ` +
			`message = "Test Using Larger Than Block-Size Key - Hash Key First", as = "hex" }`,
			"80b24263c7c1a3ebb71493c1dd7be8b49b46d1f41b4aeec1121b013783f8f352" +
				"6b56d037e05f2598bd0fd2215d6a1e5295e64f73f63f0aec8b915a985d786598"},
		{`return crypto.hmac{ key = "Jefe", message = "what do ya want for nothing?", as = "base64" }`,
			"W9zBRr9gdU5qBCQmCJV1x1oAPwidJzmDnexYuWTsOEM="},
		{`local code = crypto.hmac{ key = "\0\255", message = "\0\255", as = "bytes" } ` +
			`return #code == 32 and crypto.base64(code) == crypto.hmac{ key = "\0\255", message = "\0\255", as = "base64" }`, "true"},
		{`return { crypto.base64(""), crypto.base64("f"), crypto.base64("fooba"), crypto.base64("\251\255") }`,
			`["","Zg==","Zm9vYmE=","+/8="]`},
		{`return { crypto.base64_decode("Zg=="), crypto.base64_decode("Zg"), crypto.base64_decode("Zm9v\nYmE=") }`, `["f","f","fooba"]`},
		{`return crypto.base64_decode("-_8") == "\251\255" and crypto.base64_decode("+/8=") == "\251\255"`, "true"},
		{`local s, e = crypto.base64_decode("Z!") return { tostring(s), e }`, `["nil","illegal base64 data at input byte 1"]`},
		{`return crypto.base64_decode("Zg=") == nil`, "true"},
		{`return { crypto.constant_time_equal("a", "a"), crypto.constant_time_equal("a", "b"), crypto.constant_time_equal("a", "ab") }`,
			"[true,false,false]"},
	} {
		want(t, newFake(), c.body, c.want)
	}
}

func TestEncrypt(t *testing.T) {
	const prefix = `local key = ("k"):rep(32) local sealed = crypto.encrypt(key, "a\0b", "acme") `
	for _, c := range []struct{ body, want string }{
		{`return crypto.decrypt(key, sealed, "acme") == "a\0b"`, "true"},
		{`return crypto.decrypt(key, crypto.encrypt(key, "")) == ""`, "true"},
		{`return (crypto.decrypt(key, "bm5ubm5ubm5ubm5uHV9nk9fk93pAef7Okdg1w0WBM5ym", "acme"))`, "hello"}, // stored data must stay readable
		{`return sealed ~= crypto.encrypt(key, "a\0b", "acme") and not sealed:find("[^%w_-]")`, "true"},
		{`return crypto.decrypt(key, sealed, "other") or crypto.decrypt(key, sealed) or 0`, "0"},
		{`return crypto.decrypt(key .. "x", sealed, "acme") or 0`, "0"},
		{`return crypto.decrypt(key, sealed:sub(5), "acme") or crypto.decrypt(key, "") or crypto.decrypt(key, "?") or 0`, "0"},
		{`return select(2, pcall(crypto.encrypt, "short", "")):match("at least 32 bytes")`, "at least 32 bytes"},
	} {
		want(t, newFake(), prefix+c.body, c.want)
	}
}

// TestEd25519 checks signatures in the encodings that webhook senders use. The key and the first two signatures come
// from RFC 8032, section 7.1.
func TestEd25519(t *testing.T) {
	private := ed25519.NewKeyFromSeed(bytesOf(t, "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60"))
	public := private.Public().(ed25519.PublicKey)
	const message = `1613502398{"type":1}`
	signature := ed25519.Sign(private, []byte(message))
	other := ed25519.Sign(ed25519.NewKeyFromSeed(make([]byte, 32)), []byte(message))
	set := fmt.Sprintf("local key, message, signature = '%x', [[%s]], '%x' ", public, message, signature)
	for _, c := range []struct{ call, want string }{
		{"'d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a', '', " +
			"'e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e06522490155" +
			"5fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b'", "true"},
		{"'3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c', 'r', " +
			"'92a009a9f0d4cab8720e820b5f642540a2b27b5416503f8fb3762223ebdb69da" +
			"085ac1e43e15996e458f3613d0f11d8c387b2eaeb4302aeeb00d291612bb0c00'", "true"},
		{"key, message, signature", "true"}, // Discord
		{"key:upper(), message, signature", "true"},
		{"'" + base64.StdEncoding.EncodeToString(public) + "', message, '" + base64.RawURLEncoding.EncodeToString(signature) + "'", "true"},
		{"crypto.base64_decode('" + base64.StdEncoding.EncodeToString(public) + "'), message, " +
			"crypto.base64_decode('" + base64.StdEncoding.EncodeToString(signature) + "')", "true"},
		{"key, message .. ' ', signature", "false"},
		{fmt.Sprintf("key, message, '%x'", other), "false"},
		{"('0'):rep(64), message, signature", "false"},
		{"key, message, ''", "false"},
		{"key, message, signature:sub(2)", "false"},
		{"key, message, signature .. '00'", "false"},
		{"key, message, ('x'):rep(128)", "false"},
		{"key, message, ('!'):rep(88)", "false"},
	} {
		want(t, newFake(), set+"return crypto.verify_ed25519("+c.call+")", c.want)
	}
	for _, call := range []string{"'', '', ''", "('x'):rep(64), '', ''", "('0'):rep(62), '', ''", "nil, '', ''"} {
		_ = wantError(t, newFake(), "crypto.verify_ed25519("+call+")", errs.Script, "bad argument #1 to crypto.verify_ed25519")
	}
	_ = wantError(t, newFake(), set+"crypto.verify_ed25519(key, message, nil)", errs.Script, "bad argument #3")
	_ = wantError(t, newFake(), set+"while true do crypto.verify_ed25519(key, message, signature) end", errs.Limit, "step_limit")
}

func bytesOf(t *testing.T, digits string) []byte {
	t.Helper()
	b, err := hex.DecodeString(digits)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestHMACErrors checks that an unset secret or a misspelled option raises an error instead of producing a wrong HMAC.
func TestHMACErrors(t *testing.T) {
	for options, want := range map[string]string{
		`{ key = env.get("NOT_SET"), message = "m" }`: "crypto.hmac: key is missing",
		`{ key = "k" }`:                                    "crypto.hmac: message is missing",
		`{ key = "k", message = {} }`:                      "crypto.hmac: message must be a string, not a table",
		`{ key = "k", message = "m", hash = "md5" }`:       "crypto.hmac: hash must be 'sha1', 'sha256' or 'sha512', not 'md5'",
		`{ key = "k", message = "m", as = "raw" }`:         "crypto.hmac: the option 'as' must be 'hex', 'base64' or 'bytes', not 'raw'",
		`{ key = "k", message = "m", algorithm = "sha1" }`: "crypto.hmac: there is no option 'algorithm': use hash, key, message or as",
		`{ "k", "m" }`:                                     "crypto.hmac: there is no option '1': use hash, key, message or as",
	} {
		_ = wantError(t, newFake(), "crypto.hmac"+options, errs.Script, want)
	}
}

func TestCryptoBase64RoundTrip(t *testing.T) {
	vm := load(t, `function PUT(_, call) return crypto.base64_decode(crypto.base64(call.body)) == call.body end`)
	rapid.Check(t, func(t *rapid.T) {
		r := request("PUT")
		r.Call.Body = rapid.SliceOf(rapid.Byte()).Draw(t, "body")
		if got, err := vm.Call(context.Background(), newFake(), r); err != nil || string(got.Body) != "true" {
			t.Fatalf("got %s, %v", got.Body, err)
		}
	})
}

func TestCryptoRandom(t *testing.T) {
	want(t, newFake(), `local seen = {}
		for i = 1, 200 do
			for _, s in ipairs{ crypto.random_hex(), crypto.random_hex(8), crypto.random_token(), crypto.random_token(9), crypto.uuid() } do
				assert(not seen[s], s)
				seen[s] = true
			end
		end
		assert(crypto.random_hex(3):match("^%x%x%x%x%x%x$") and #crypto.random_hex() == 64 and #crypto.random_hex(1024) == 2048)
		assert(crypto.random_token():match("^[%w_-]+$") and #crypto.random_token() == 43 and #crypto.random_token(9) == 12)
		local a, b = crypto.uuid(), crypto.uuid()
		assert(a:match("^%x+-%x+-7%x%x%x%-[89ab]%x%x%x%-%x+$") and #a == 36 and a < b)
		return 1`, "1")
}

func TestCryptoErrors(t *testing.T) {
	for _, body := range []string{
		"crypto.sha256()", "crypto.sha256({})", "crypto.hmac_sha256('k')", "crypto.base64(nil)", "crypto.base64_decode(true)",
		"crypto.constant_time_equal('a')", "crypto.random_hex(0)", "crypto.random_hex(1025)", "crypto.random_token(1.5)",
		"crypto.random_token(0/0)", "crypto.random_hex('x')", "crypto.hash_password()", "crypto.verify_password('x')",
		"crypto.hash_password({})",
	} {
		_ = wantError(t, newFake(), body, errs.Script, "script.lua:1:")
	}
}

// TestCryptoIsCharged checks that each function's work counts toward the step and memory limits.
func TestCryptoIsCharged(t *testing.T) {
	testenv.SkipIfRace(t)
	limits := testLimits()
	limits.Time = time.Minute // a busy machine may exceed the default time limit
	ends := func(source, code string) {
		t.Helper()
		if _, err := loadWith(t, source, limits).Call(t.Context(), newFake(), request("GET")); errs.From(err).CodeOf() != code {
			t.Errorf("%s\n got %v, want %s", source, err, code)
		}
	}
	for _, body := range []string{
		"crypto.sha256(s)", "crypto.hmac_sha256('k', s)", "crypto.hmac{ hash = 'sha512', key = 'k', message = s }",
		"crypto.hmac_sha256(s, '')", "crypto.base64(s)", "crypto.base64_decode(s)", "crypto.constant_time_equal(s, s)",
		"html.escape(s)", "html.url(s)", "html.url{ s = s }",
	} {
		ends(`function GET() local s = ("x"):rep(2^20) for i = 1, 100 do pcall(function() `+body+` end) end end`, "step_limit")
	}
	limits.Memory = 1 << 20
	for _, body := range []string{
		"crypto.base64(s)", "html.escape(s)", "html.url(s)", "html.url{ [s] = 1 }", "html.render('{{s}}', { s = s })", "html.json(s)",
		"html.markdown(s:sub(1, 8000))",
	} {
		ends("function GET() local s = ('<'):rep(900 * 1024) "+body+" end", "memory_limit")
	}
}

// runHashing runs a GET handler with the given body, under limits that allow password hashing, and returns the response body.
func runHashing(t *testing.T, body string) string {
	t.Helper()
	l := DefaultLimits()
	l.Time = time.Minute // a busy machine may exceed the default time limit
	r, err := loadWith(t, "function GET() "+body+" end", l).Call(t.Context(), newFake(), request("GET"))
	if err != nil {
		t.Errorf("%s: %v", body, err)
	}
	return string(r.Body)
}

func TestPasswords(t *testing.T) {
	got := runHashing(t, `local h = crypto.hash_password("correct horse")
		assert(h:match("^%$argon2id%$v=19%$m=19456,t=2,p=1%$[%w+/]+%$[%w+/]+$") and #h == 97, h)
		assert(h ~= crypto.hash_password("correct horse"))
		return { crypto.verify_password("correct horse", h), crypto.verify_password("correct Horse", h), crypto.verify_password("", h) }`)
	if got != "[true,false,false]" {
		t.Error(got)
	}
}

// phc returns a PHC hash of "secret" with the given parameters.
func phc(m, p, passes, salt, sum int) string {
	s := make([]byte, salt)
	return fmt.Sprintf("$argon2id$v=19$m=%d,t=%d,p=%d$%s$%s", m, passes, p, base64.RawStdEncoding.EncodeToString(s),
		base64.RawStdEncoding.EncodeToString(argon2.IDKey([]byte("secret"), s, uint32(passes), uint32(m), uint8(p), uint32(sum))))
}

// TestExternalPasswordHashes checks that hashes created by other programs can be verified, even if they use different parameters.
func TestExternalPasswordHashes(t *testing.T) {
	for _, hash := range []string{
		phc(64, 1, 1, 16, 32), phc(128, 4, 3, 8, 16), phc(1024, 2, 1, 64, 64),
		// From the reference implementation: echo -n password | argon2 somesalt -id -t 2 -m 16 -p 1
		"$argon2id$v=19$m=65536,t=2,p=1$c29tZXNhbHQ$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc",
	} {
		password := "secret"
		if strings.Contains(hash, "c29tZXNhbHQ") {
			password = "password"
		}
		const body = "return { crypto.verify_password('%s', '%s'), crypto.verify_password('%sx', '%s') }"
		got := runHashing(t, fmt.Sprintf(body, password, hash, password, hash))
		if got != "[true,false]" {
			t.Errorf("%s: got %s, want [true,false]", hash, got)
		}
	}
}

// TestPasswordsOutOfBounds checks that malformed and overly expensive hashes are rejected without being computed.
func TestPasswordsOutOfBounds(t *testing.T) {
	good := phc(64, 1, 1, 16, 32)
	for hash, text := range map[string]string{
		"":                                       "not of the form",
		"x":                                      "not of the form",
		strings.Repeat("$", 5):                   "not of the form",
		strings.Replace(good, "2id", "2i", 1):    "not of the form",
		strings.Replace(good, "v=19", "v=16", 1): "not of the form",
		strings.Replace(good, "m=64,", "", 1):    "not of the form",
		strings.Replace(good, "m=64", "m=064", 1):               "not of the form",
		strings.Replace(good, "m=64", "m=+64", 1):               "not of the form",
		strings.Replace(good, "m=64", "m=4194304", 1):           "out of bounds",
		strings.Replace(good, "m=64", "m=65537", 1):             "out of bounds",
		strings.Replace(good, "m=64", "m=4294967295", 1):        "out of bounds",
		strings.Replace(good, "m=64", "m=4294967296", 1):        "not of the form",
		strings.Replace(good, "t=1", "t=4097", 1):               "out of bounds",
		strings.Replace(good, "t=1", "t=0", 1):                  "out of bounds",
		strings.Replace(good, "p=1", "p=0", 1):                  "out of bounds",
		strings.Replace(good, "p=1", "p=17", 1):                 "out of bounds",
		strings.Replace(good, "m=64,t=1,p=1", "m=7,t=1,p=1", 1): "out of bounds",
		good[:strings.LastIndex(good, "$")+1]:                   "not of the form", // the digest is missing
		good[:strings.LastIndex(good, "$")+1] + "AAAA":          "not of the form", // the digest is too short
		good + "=":                      "not of the form",
		good + strings.Repeat("A", 400): "not of the form",
	} {
		r, err := get(t, newFake(), "local ok, why = crypto.verify_password('secret', '"+hash+"') return { tostring(ok), why }")
		if err != nil || !strings.HasPrefix(string(r.Body), `["nil","the hash`) || !strings.Contains(string(r.Body), text) {
			t.Errorf("%s: got %s, %v", textutil.Clip(hash, 80), r.Body, err)
		}
	}
}

// TestPasswordsAreCharged checks that password hashing counts toward the step limit.
func TestPasswordsAreCharged(t *testing.T) {
	limits := testLimits()
	limits.Time = time.Minute
	vm := loadWith(t, "function GET() for i = 1, 4 do pcall(crypto.hash_password, 'x') end end", limits)
	if _, err := vm.Call(t.Context(), newFake(), request("GET")); errs.From(err).CodeOf() != "step_limit" {
		t.Errorf("got %v, want step_limit", err)
	}
}

// TestPasswordQueueTime checks that waiting for a password hash does not use up the call's time limit.
func TestPasswordQueueTime(t *testing.T) {
	vm := loadWith(t, fmt.Sprintf("function GET() return crypto.verify_password('p', %q) end",
		"$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA"), DefaultLimits())
	// The hashing slots belong to the process. Wait for a free one in real time, because fake time would run out at once.
	if _, err := vm.Call(t.Context(), newFake(), request("GET")); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		r := model.Request{Call: model.Call{Method: "GET"}, Wait: func(work func()) error {
			time.Sleep(2 * DefaultLimits().Time)
			work()
			return nil
		}}
		if _, err := vm.Call(t.Context(), newFake(), r); err != nil {
			t.Error(err)
		}
	})
}

// BenchmarkPasswords measures hashing a password and verifying the most expensive hash allowed.
func BenchmarkPasswords(b *testing.B) {
	costly := strings.Replace(phc(64, 1, 1, 16, 32), "m=64,t=1", "m=65536,t=4", 1)
	for name, body := range map[string]string{
		"hash":      "crypto.hash_password('secret')",
		"costliest": "crypto.verify_password('secret', '" + costly + "')",
	} {
		b.Run(name, func(b *testing.B) {
			vm := loadWith(b, "function GET() "+body+" end", DefaultLimits())
			for b.Loop() {
				if _, err := vm.Call(b.Context(), newFake(), request("GET")); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
