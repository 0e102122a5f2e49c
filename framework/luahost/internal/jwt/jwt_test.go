package jwt

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"
	"time"

	gojwt "github.com/golang-jwt/jwt/v5"
)

// The test vectors of RFC 7515, appendixes A.1, A.2, A.3 and A.5.
const (
	rfcClaims  = "{\"iss\":\"joe\",\r\n \"exp\":1300819380,\r\n \"http://example.com/is_root\":true}"
	rfcPayload = "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ"

	rfcSecret = "AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow"
	rfcHS256  = "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9." + rfcPayload + ".dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"

	rfcRSAKey = `{"kty":"RSA","e":"AQAB","n":"ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1` +
		`Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7W` +
		`TBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4F` +
		`RWyuXpoQ"}`
	rfcRS256 = "eyJhbGciOiJSUzI1NiJ9." + rfcPayload + ".cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_" +
		"lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_e" +
		"SN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN" +
		"_IoypGlUPQGe77Rw"

	rfcECKey = `{"kty":"EC","crv":"P-256",` +
		`"x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU","y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}`
	rfcES256 = "eyJhbGciOiJFUzI1NiJ9." + rfcPayload +
		".DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q"

	rfcUnsigned = "eyJhbGciOiJub25lIn0." + rfcPayload + "."
)

var beforeRFCExpiry = Expect{Now: time.Unix(1300819379, 0)}

const secret = "0123456789abcdef0123456789abcdef"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, input string, err error, want string) {
	t.Helper()
	if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("%.200s: got the error %v, want %q", input, err, want)
	}
}

func rfcVectors() map[string]Keys {
	return map[string]Keys{
		rfcHS256: must(HS256.ParseKey(string(must(base64.RawURLEncoding.DecodeString(rfcSecret))))),
		rfcRS256: must(RS256.ParseKeySet([]byte(rfcRSAKey))),
		rfcES256: must(ES256.ParseKeySet([]byte(rfcECKey))),
	}
}

func TestRFC7515(t *testing.T) {
	vectors := rfcVectors()
	for token, keys := range vectors {
		claims, err := keys.Verify(token, beforeRFCExpiry)
		if err != nil || string(claims) != rfcClaims {
			t.Errorf("%s: got %q, %v", keys.algorithm, claims, err)
		}
		_, err = keys.Verify(token, Expect{Now: time.Unix(1300819380, 0)})
		wantError(t, token, err, "has expired")
		_, err = keys.Verify(rfcUnsigned, beforeRFCExpiry)
		wantError(t, rfcUnsigned, err, "is not signed with")
		for other := range vectors {
			if other != token {
				_, err = keys.Verify(other, beforeRFCExpiry)
				wantError(t, other, err, "is not signed with")
			}
		}
		for i := range token {
			for _, changed := range []string{token[:i] + string(token[i]^1) + token[i+1:], token[:i], token[:i] + "\n" + token[i:]} {
				if _, err := keys.Verify(changed, beforeRFCExpiry); err == nil {
					t.Errorf("the changed token %q was accepted", changed)
				}
			}
		}
	}
}

// signRaw returns an HS256 token with exactly the given header and claims.
func signRaw(header, claims string) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(header)) + "." + encode([]byte(claims))
	return text + "." + encode(must(gojwt.SigningMethodHS256.Sign(text, []byte(secret))))
}

func TestClaims(t *testing.T) {
	keys := must(HS256.ParseKey(secret))
	for _, c := range []struct {
		claims string
		expect Expect
		want   string
	}{
		{`{}`, Expect{}, ""},
		{`{"exp":1000.5,"nbf":1000,"iat":2000,"sub":7}`, Expect{}, ""},
		{`{"exp":0}`, Expect{}, "has expired"},
		{`{"exp":991,"nbf":1010}`, Expect{Leeway: 10 * time.Second}, ""},
		{`{"exp":990}`, Expect{Leeway: 10 * time.Second}, "has expired"},
		{`{"nbf":1001}`, Expect{}, "not valid yet"},
		{`{"nbf":1e300}`, Expect{}, "not valid yet"},
		{`{"exp":"2000"}`, Expect{}, "exp must be a number"},
		{`{"exp":null}`, Expect{}, "exp must be a number"},
		{`{"iss":"a"}`, Expect{Issuer: "a"}, ""},
		{`{"iss":"ab"}`, Expect{Issuer: "a"}, "different issuer"},
		{`{"iss":["a"]}`, Expect{Issuer: "a"}, "different issuer"},
		{`{}`, Expect{Issuer: "a"}, "different issuer"},
		{`{"aud":["b","a"]}`, Expect{Audience: "a"}, ""},
		{`{"aud":"a"}`, Expect{Audience: "a"}, ""},
		{`{"aud":"ab"}`, Expect{Audience: "a"}, "different audience"},
		{`{"aud":[]}`, Expect{Audience: "a"}, "different audience"},
		{`{}`, Expect{Audience: "a"}, "different audience"},
		{`{"aud":"a"}`, Expect{}, "the audience option is required"},
		{`null`, Expect{}, "malformed"},
		{`[]`, Expect{}, "malformed"},
		{`{} {}`, Expect{}, "malformed"},
		{`{"a":"` + strings.Repeat("a", MaxToken) + `"}`, Expect{}, "exceeds the limit of 16 KiB"},
	} {
		c.expect.Now = time.Unix(1000, 0)
		_, err := keys.Verify(signRaw(`{"alg":"HS256"}`, c.claims), c.expect)
		wantError(t, c.claims, err, c.want)
	}
	for header, want := range map[string]string{
		`{"alg":"HS256","kid":"any"}`:    "",
		`{"alg":"HS256","crit":["b64"]}`: "crit",
		`{"alg":"hs256"}`:                "not signed with HS256",
		`{"alg":["HS256"]}`:              "not signed with HS256",
		`null`:                           "not signed with HS256",
	} {
		_, err := keys.Verify(signRaw(header, `{}`), Expect{})
		wantError(t, header, err, want)
	}
}

func toPEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func TestPEM(t *testing.T) {
	rsaKey, ecKey := must(rsa.GenerateKey(rand.Reader, 2048)), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	private := func(key any) string { return toPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))) }
	public := func(key any) string { return toPEM("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(key))) }
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate := toPEM("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, template, template, &rsaKey.PublicKey, rsaKey)))
	for _, c := range []struct {
		algorithm    Algorithm
		sign, verify string
	}{
		{HS256, secret, secret},
		{RS256, private(rsaKey), public(&rsaKey.PublicKey)},
		{RS256, certificate + private(rsaKey), certificate + public(&ecKey.PublicKey)},
		{RS256, strings.ReplaceAll(private(rsaKey), "\n", `\n`), certificate},
		{RS256, toPEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey)),
			toPEM("RSA PUBLIC KEY", x509.MarshalPKCS1PublicKey(&rsaKey.PublicKey))},
		{ES256, strings.ReplaceAll(private(ecKey), "\n", "\r\n"), public(&ecKey.PublicKey)},
		{ES256, toPEM("EC PARAMETERS", []byte{0}) + toPEM("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(ecKey))), private(ecKey)},
	} {
		token := must(c.algorithm.Sign(Object{"kid": "1"}, Object{"sub": "ada"}, c.sign))
		claims, err := must(c.algorithm.ParseKey(c.verify)).Verify(token, Expect{})
		if err != nil || string(claims) != `{"sub":"ada"}` {
			t.Errorf("%.30s: got %s, %v", c.sign, claims, err)
		}
	}

	for _, c := range []struct {
		algorithm Algorithm
		key, want string
	}{
		{HS256, "", "at least 32 bytes"},
		{HS256, secret[1:], "at least 32 bytes"},
		{HS256, public(&rsaKey.PublicKey), "requires a shared secret"},
		{RS256, secret, "must be in PEM format"},
		{RS256, private(ecKey), "must be an RSA key"},
		{RS256, certificate, "signing requires the private key"},
		{RS256, private(must(rsa.GenerateKey(rand.Reader, 1024))), "key has 1024 bits"},
		{RS256, toPEM("ENCRYPTED PRIVATE KEY", []byte{0}), "passphrase"},
		{RS256, toPEM("OPENSSH PRIVATE KEY", []byte{0}), "unsupported kind"},
		{RS256, toPEM("PRIVATE KEY", []byte{0}), "not a valid PRIVATE KEY"},
		{RS256, toPEM("PRIVATE KEY", make([]byte, maxDER+1)), "too large"},
		{ES256, private(rsaKey), "on P-256"},
		{ES256, private(must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader))), "on P-256"},
	} {
		_, err := c.algorithm.Sign(nil, Object{}, c.key)
		wantError(t, c.key, err, c.want)
	}
}

func TestKeySet(t *testing.T) {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	point := must(key.PublicKey.Bytes())
	ours := func(members string) string {
		encode := base64.RawURLEncoding.EncodeToString
		return `{"kty":"EC","crv":"P-256","x":"` + encode(point[1:33]) + `","y":"` + encode(point[33:]) + `",` + members + `}`
	}
	other := `{"kid":"old",` + rfcECKey[1:]
	for _, c := range []struct{ set, id, want string }{
		{other + "," + ours(`"kid":"new"`), "new", ""},
		{other + "," + ours(`"kid":"new"`), "", ""},
		{other + "," + ours(`"kid":"old"`), "old", ""},
		{other + "," + ours(`"kid":"new"`), "old", "signature is invalid"},
		{other + "," + ours(`"kid":"new"`), "newer", "no key matches"},
		{other + "," + ours(`"kid":"new","use":"enc"`), "new", "no key matches"},
		{other + "," + ours(`"kid":"new","alg":"ECDH-ES"`), "new", "no key matches"},
		{`7,{"kty":"OKP"},` + rfcRSAKey + "," + ours(`"use":"sig","alg":"ES256"`), "any", ""},
	} {
		header := Object{}
		if c.id != "" {
			header["kid"] = c.id
		}
		token := must(ES256.Sign(header, Object{}, toPEM("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(key)))))
		_, err := must(ES256.ParseKeySet([]byte(`{"keys":[`+c.set+`]}`))).Verify(token, Expect{})
		wantError(t, c.set, err, c.want)
	}
	for _, set := range []string{`{}`, `{"keys":[]}`, `[]`, rfcRSAKey, strings.Replace(rfcECKey, "f83O", "f84O", 1)} {
		_, err := ES256.ParseKeySet([]byte(set))
		wantError(t, set, err, "with a signing key for ES256")
	}
}

// FuzzVerify checks that no input causes a panic and that the RFC's keys verify only the claims that were signed with them.
func FuzzVerify(f *testing.F) {
	vectors := rfcVectors()
	for token := range vectors {
		f.Add(token, rfcRSAKey)
	}
	f.Add(rfcUnsigned, `{"keys":[`+rfcECKey+`]}`)
	f.Add("..", toPEM("PUBLIC KEY", []byte{0x30, 0}))
	f.Fuzz(func(t *testing.T, token, key string) {
		for _, keys := range vectors {
			if claims, err := keys.Verify(token, beforeRFCExpiry); err == nil && string(claims) != rfcClaims {
				t.Errorf("accepted the claims %q", claims)
			}
			if parsed, err := keys.algorithm.ParseKeySet([]byte(key)); err == nil {
				_, _ = parsed.Verify(token, beforeRFCExpiry)
			}
			_, _ = keys.algorithm.Sign(nil, Object{"exp": json.Number("1")}, key)
		}
	})
}
