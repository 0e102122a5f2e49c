package stationlib

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha1" // some webhook signatures use SHA-1, and HMAC does not need collision resistance
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"hash"
	"math"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/google/uuid"
	lua "github.com/yuin/gopher-lua"
	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/bcrypt"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/commonpasswords"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/sdk/errs"
)

func cryptoFunctions() functions {
	return functions{
		"random_hex": random(hex.EncodeToString), "random_token": random(base64.RawURLEncoding.EncodeToString), "uuid": cryptoUUID,
		"hash_password": cryptoHashPassword, "verify_password": cryptoVerifyPassword,
		"encrypt": cryptoEncrypt, "decrypt": cryptoDecrypt, "totp": cryptoTOTP,
		"hmac": cryptoHMAC, "verify_ed25519": cryptoVerifyEd25519, "base64_decode": cryptoBase64Decode,
		"base64": func(L *lua.LState) int {
			if _, ok := luavalue.Secret(L.Get(1)); ok {
				L.RaiseError("crypto.base64 cannot encode a secret; for basic authentication, pass " +
					"basic_auth = { user = …, password = … } to http.fetch or http.send")
			}
			s := cryptoText(L, 1)
			engine.Reserve(L, base64.StdEncoding.EncodedLen(len(s)))
			return engine.Return(L, lua.LString(base64.StdEncoding.EncodeToString([]byte(s))))
		},
		"sha256": func(L *lua.LState) int {
			sum := sha256.Sum256([]byte(cryptoText(L, 1)))
			return engine.Return(L, lua.LString(hex.EncodeToString(sum[:])))
		},
		"hmac_sha256": func(L *lua.LState) int { // hmac_sha256(key, message)
			return engine.Return(L, lua.LString(hex.EncodeToString(authenticate(sha256.New, cryptoKey(L, 1), cryptoText(L, 2)))))
		},
		"constant_time_equal": func(L *lua.LState) int { // timing reveals only the lengths
			a, b := []byte(cryptoKey(L, 1)), []byte(cryptoKey(L, 2))
			return engine.Return(L, lua.LBool(subtle.ConstantTimeCompare(a, b) == 1))
		},
	}
}

// cryptoText returns argument n as a string and charges for processing it.
func cryptoText(L *lua.LState, n int) string {
	s := engine.String(L, n)
	engine.Charge(L, 16+len(s)/16)
	return s
}

// cryptoKey is like cryptoText, but also accepts a secret.
func cryptoKey(L *lua.LState, n int) string {
	t, ok := luavalue.Secret(L.Get(n))
	if !ok {
		return cryptoText(L, n)
	}
	engine.Charge(L, 16+t.Size()/16)
	return of(L).reveal(t)
}

func authenticate(h func() hash.Hash, key, message string) []byte {
	mac := hmac.New(h, []byte(key))
	mac.Write([]byte(message))
	return mac.Sum(nil)
}

var (
	hmacHashes = map[string]func() hash.Hash{"sha1": sha1.New, "sha256": sha256.New, "sha512": sha512.New}
	hmacForms  = map[string]func([]byte) string{
		"hex": hex.EncodeToString, "base64": base64.StdEncoding.EncodeToString, "bytes": func(b []byte) string { return string(b) },
	}
)

// cryptoHMAC implements crypto.hmac{hash, key, message, as}. The key and message options have no defaults, so that a script
// cannot accidentally sign with an unset secret.
func cryptoHMAC(L *lua.LState) int {
	options, given := L.CheckTable(1), map[string]string{"hash": "sha256", "as": "hex"}
	onlyOptions(L, "crypto.hmac", options, "hash", "key", "message", "as")
	options.ForEach(func(key, v lua.LValue) {
		if secret, ok := luavalue.Secret(v); ok && key == lua.LString("key") {
			given["key"] = of(L).reveal(secret)
			return
		}
		given[key.String()] = textOf(L, "crypto.hmac", key.String(), v)
	})
	key, hasKey := given["key"]
	message, hasMessage := given["message"]
	h, form := hmacHashes[given["hash"]], hmacForms[given["as"]]
	engine.Charge(L, 32+(len(key)+len(message))/16)
	switch {
	case !hasKey:
		L.RaiseError("crypto.hmac: key is missing")
	case !hasMessage:
		L.RaiseError("crypto.hmac: message is missing")
	case h == nil:
		L.RaiseError("crypto.hmac: hash must be 'sha1', 'sha256' or 'sha512', not '%s'", textutil.Clip(given["hash"], 64))
	case form == nil:
		L.RaiseError("crypto.hmac: the option 'as' must be 'hex', 'base64' or 'bytes', not '%s'", textutil.Clip(given["as"], 64))
	}
	return engine.Return(L, lua.LString(form(authenticate(h, key, message))))
}

// cipherArguments reads the arguments of crypto.encrypt and crypto.decrypt, and charges for either operation.
func cipherArguments(L *lua.LState) (gcm cipher.AEAD, text string, associated []byte) {
	secret, text := cryptoKey(L, 1), cryptoText(L, 2)
	if len(secret) < 32 {
		L.ArgError(1, "the key must be at least 32 bytes; generate one with `openssl rand -hex 32`")
	}
	if L.Get(3) != lua.LNil {
		associated = []byte(cryptoText(L, 3))
	}
	engine.Charge(L, 200)
	engine.Reserve(L, 2*len(text)+64)
	// These functions fail only for invalid key sizes.
	key, _ := hkdf.Key(sha256.New, []byte(secret), nil, "station crypto.encrypt", 32)
	block, _ := aes.NewCipher(key)
	gcm, _ = cipher.NewGCMWithRandomNonce(block)
	return gcm, text, associated
}

// cryptoEncrypt implements crypto.encrypt(key, s, context).
func cryptoEncrypt(L *lua.LState) int {
	gcm, text, associated := cipherArguments(L)
	return engine.Return(L, lua.LString(base64.RawURLEncoding.EncodeToString(gcm.Seal(nil, nil, []byte(text), associated))))
}

// cryptoDecrypt implements crypto.decrypt(key, encrypted, context).
func cryptoDecrypt(L *lua.LState) int {
	gcm, text, associated := cipherArguments(L)
	b, err := fromBase64(text)
	if err == nil {
		b, err = gcm.Open(nil, nil, b, associated)
	}
	if err != nil {
		return engine.Nothing(L, "crypto.decrypt", "the text was changed, or was encrypted with another key or context")
	}
	return engine.Return(L, lua.LString(b))
}

// random returns a Lua function that generates random bytes and encodes them with the text function. The Lua function takes
// the number of bytes as an optional argument.
func random(text func([]byte) string) lua.LGFunction {
	return func(L *lua.LState) int {
		n := engine.OptFloat(L, 1, 32)
		if !(n >= 1 && n <= 1024) || n != math.Trunc(n) {
			L.ArgError(1, "the number of bytes must be a whole number from 1 to 1024")
		}
		engine.Charge(L, 16+int(n))
		b := make([]byte, int(n))
		_, _ = rand.Read(b) // never fails
		return engine.Return(L, lua.LString(text(b)))
	}
}

// cryptoBase64Decode implements crypto.base64_decode(s). It accepts the standard and URL-safe alphabets, with or without padding.
// For invalid input, it returns nil and a message that includes the position of the error.
func cryptoBase64Decode(L *lua.LState) int {
	s := cryptoText(L, 1)
	engine.Reserve(L, len(s))
	b, err := fromBase64(s)
	if err != nil {
		return engine.Nothing(L, "crypto.base64_decode", err.Error())
	}
	return engine.Return(L, lua.LString(b))
}

// fromBase64 decodes standard or URL-safe base64, but not a mix of the two. It rejects nonzero padding bits, because they
// suggest that the input was truncated.
func fromBase64(s string) ([]byte, error) {
	encoding := base64.StdEncoding
	if strings.ContainsAny(s, "-_") {
		encoding = base64.URLEncoding
	}
	if !strings.Contains(s, "=") {
		encoding = encoding.WithPadding(base64.NoPadding)
	}
	return encoding.Strict().DecodeString(s)
}

// cryptoVerifyEd25519 implements crypto.verify_ed25519(key, message, signature). It raises an error for a malformed key, which
// indicates a bug in the script. It returns false for a malformed signature, because signatures are untrusted input.
func cryptoVerifyEd25519(L *lua.LState) int {
	key, ok := decodeFixed(cryptoText(L, 1), ed25519.PublicKeySize)
	if !ok {
		L.ArgError(1, "the public key must be 32 bytes, either raw or encoded as hex or base64")
	}
	message := []byte(cryptoText(L, 2))
	signature, ok := decodeFixed(cryptoText(L, 3), ed25519.SignatureSize)
	engine.Charge(L, 2000)
	return engine.Return(L, lua.LBool(ok && ed25519.Verify(key, message, signature)))
}

// decodeFixed decodes an n-byte value from s, which may be raw bytes, hex or base64. The length of s determines the encoding.
func decodeFixed(s string, n int) (b []byte, ok bool) {
	switch len(s) {
	case n:
		b = []byte(s)
	case hex.EncodedLen(n):
		b, _ = hex.DecodeString(s) // invalid input yields a short result
	case base64.StdEncoding.EncodedLen(n), base64.RawStdEncoding.EncodedLen(n):
		b, _ = fromBase64(s)
	}
	return b, len(b) == n
}

// cryptoUUID implements crypto.uuid(), which returns a version 7 UUID.
func cryptoUUID(L *lua.LState) int {
	engine.Charge(L, 16)
	return engine.Return(L, lua.LString(uuid.Must(uuid.NewV7()).String())) // generating random bytes never fails
}

// argon is an Argon2id (version 19) password hash and its parameters.
type argon struct {
	memory  uint32 // KiB
	passes  uint32 // passes over the memory
	threads uint8
	salt    []byte
	sum     []byte
}

// Limits for verify_password, which reads the parameters from the hash being verified.
const (
	maxArgonMemory  = 64 << 10  // KiB
	maxArgonWork    = 256 << 10 // KiB times passes
	maxArgonThreads = 16
	maxArgonBytes   = 64 // applies separately to the salt and the digest
	maxBcryptCost   = 14 // the base 2 logarithm of the number of rounds
)

// MaxHashes is the maximum number of password hash computations that can be queued. It is lower than the kernel's per-object
// call queue limit, so that new calls are not rejected in favor of calls that will time out.
const MaxHashes = 200

// hashing limits the number of concurrent password hash computations in the process, and thus their memory usage.
var hashing = fairqueue.New(max(1, min(4, runtime.GOMAXPROCS(0)/2)), MaxHashes)

// Step costs: roughly the number of VM instructions that take the same time.
const (
	argonSteps  = 20   // per KiB and pass
	bcryptSteps = 1500 // per round
)

// cryptoHashPassword implements crypto.hash_password(password), which returns a PHC string. The parameters are OWASP's
// recommended minimum.
func cryptoHashPassword(L *lua.LState) int {
	password := engine.String(L, 1)
	a := memoize(L, hashMemoKey("hash_password", password), func() argon {
		a := argon{memory: 19 << 10, passes: 2, threads: 1, salt: make([]byte, 16), sum: make([]byte, 32)}
		_, _ = rand.Read(a.salt) // never fails
		a.sum = a.compute(L, password)
		return a
	})
	return engine.Return(L, lua.LString(a.String()))
}

// cryptoVerifyPassword implements crypto.verify_password(password, hash), which reports whether the password matches.
// It returns nil and a message if the hash is malformed or exceeds the limits.
func cryptoVerifyPassword(L *lua.LState) int {
	password, text := engine.String(L, 1), engine.String(L, 2)
	engine.Charge(L, 16)
	verify, why := parseHash(text)
	if why != "" {
		return engine.Nothing(L, "crypto.verify_password", why)
	}
	return engine.Return(L, lua.LBool(memoize(L, hashMemoKey(text, password), func() bool { return verify(L, password) })))
}

// hashProblem implements hash_problem(hash), which only bundled modules receive. It returns the reason why verify_password would refuse the
// hash, or nil.
func hashProblem(L *lua.LState) int {
	engine.Charge(L, 200)
	if _, why := parseHash(engine.String(L, 1)); why != "" {
		return engine.Return(L, lua.LString(why))
	}
	return engine.Return(L, lua.LNil)
}

// isCommonPassword implements is_common_password(password), which only bundled modules receive.
func isCommonPassword(L *lua.LState) int {
	password := engine.String(L, 1)
	engine.Charge(L, 100+len(password)/16)
	isCommon, err := commonpasswords.Contains(password)
	engine.Check(L, err)
	return engine.Return(L, lua.LBool(isCommon))
}

// bcryptHash excludes the variant 2x, which marks the hashes of a faulty implementation.
var bcryptHash = regexp.MustCompile(`^\$2[aby]\$\d\d\$[./A-Za-z0-9]{53}$`)

// parseHash returns a function that verifies passwords against a bcrypt or Argon2id hash. It returns an error message if the hash is
// malformed or exceeds the limits.
func parseHash(text string) (verify func(L *lua.LState, password string) bool, why string) {
	if !bcryptHash.MatchString(text) {
		a, why := parseArgon(text)
		return func(L *lua.LState, password string) bool {
			return subtle.ConstantTimeCompare(a.compute(L, password), a.sum) == 1
		}, why
	}
	cost, err := bcrypt.Cost([]byte(text))
	if err != nil || cost > maxBcryptCost {
		return nil, fmt.Sprintf("the bcrypt hash's cost %s is out of bounds: it must be %d to %d", text[4:6], bcrypt.MinCost, maxBcryptCost)
	}
	return func(L *lua.LState, password string) bool {
		return slowHash(L, len(password)/16+bcryptSteps<<cost, func() bool {
			return bcrypt.CompareHashAndPassword([]byte(text), []byte(password)) == nil // the hash is valid, so an error is a mismatch
		})
	}, ""
}

// hashMemoKey returns the key under which a password hash is memoized. The key does not contain the password.
func hashMemoKey(what, password string) string {
	return string(authenticate(sha256.New, what, password))
}

// compute returns a password hash with the same length as a.sum.
func (a argon) compute(L *lua.LState, password string) []byte {
	return slowHash(L, len(password)/16+argonSteps*int(a.memory)*int(a.passes), func() []byte {
		return argon2.IDKey([]byte(password), a.salt, a.passes, a.memory, a.threads, uint32(len(a.sum))) // at most maxArgonBytes
	})
}

// slowHash runs a password hash, which counts toward the call's step limit, but not toward its time limit. If the call ends during hashing,
// the hashing slot stays occupied until hashing finishes, and the result is discarded.
func slowHash[T any](L *lua.LState, steps int, compute func() T) (result T) {
	engine.Charge(L, steps)
	err := of(L).admit(L, func(ctx context.Context, caller fairqueue.Caller) error {
		if hashing.Acquire(ctx, caller) != nil {
			return hashingBusy()
		}
		// Hash right away: returning to the script first would leave the slot unused while the call waits for the CPU.
		done := make(chan T, 1)
		go func() {
			computed := compute()
			// Release first, so that a call that has returned holds no slot.
			hashing.Release()
			done <- computed
		}()
		select {
		case result = <-done:
			return nil
		case <-ctx.Done():
			return hashingBusy()
		}
	})
	engine.Check(L, err)
	return result
}

func hashingBusy() error {
	return &errs.Error{
		Kind:       errs.Busy,
		RetryAfter: time.Second,
		Message:    "Too many passwords are being checked at the moment. Please try again later.",
	}
}

func (a argon) parameters() string {
	return fmt.Sprintf("m=%d,t=%d,p=%d", a.memory, a.passes, a.threads)
}

// String returns the hash as a PHC string.
func (a argon) String() string {
	text := base64.RawStdEncoding.EncodeToString
	return fmt.Sprintf("$argon2id$v=%d$%s$%s$%s", argon2.Version, a.parameters(), text(a.salt), text(a.sum))
}

// sortedParameters matches the end of Argon2 parameters that a library has written in alphabetical order.
var sortedParameters = regexp.MustCompile(`(,p=\d+)(,t=\d+)`)

// parseArgon parses a PHC string. It returns an error message if the string is malformed or its parameters exceed the limits.
func parseArgon(s string) (a argon, why string) {
	s = sortedParameters.ReplaceAllString(textutil.Clip(s, 1024), "$2$1")
	if part := strings.Split(s, "$"); len(s) <= 512 && len(part) == 6 { // parse errors fail the round-trip check below
		_, _ = fmt.Sscanf(part[3], "m=%d,t=%d,p=%d", &a.memory, &a.passes, &a.threads)
		a.salt, _ = base64.RawStdEncoding.DecodeString(part[4])
		a.sum, _ = base64.RawStdEncoding.DecodeString(part[5])
	}
	if a.String() != s || len(a.salt) < 8 || len(a.sum) < 16 || max(len(a.salt), len(a.sum)) > maxArgonBytes {
		return a, "the hash is not of the form $argon2id$v=19$m=…,t=…,p=…$salt$hash, nor a bcrypt hash such as $2b$10$…"
	}
	threads := uint32(a.threads)
	if a.passes < 1 || threads < 1 || threads > maxArgonThreads || a.memory < 8*threads || a.memory > maxArgonMemory ||
		uint64(a.memory)*uint64(a.passes) > maxArgonWork {
		return a, fmt.Sprintf("the hash's parameters %s are out of bounds: "+
			"the limits are m=%d, m*t=%d and p=%d, and m must be at least 8*p",
			a.parameters(), maxArgonMemory, maxArgonWork, maxArgonThreads)
	}
	return a, ""
}
