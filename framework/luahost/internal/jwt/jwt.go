// Package jwt signs and verifies JSON Web Tokens (RFC 7519), following the practices of RFC 8725: the caller names the algorithm and
// supplies the keys, and nothing in a token can change either.
//
// Error messages never contain key material.
package jwt

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	gojwt "github.com/golang-jwt/jwt/v5"

	"github.com/dbbasic/station/framework/internal/textutil"
)

// MaxToken is the maximum length of a token in bytes.
const MaxToken = 16 << 10

// Algorithm is the name of a signature algorithm.
type Algorithm string

// The supported algorithms, as RFC 7518 defines them.
const (
	HS256 Algorithm = "HS256"
	RS256 Algorithm = "RS256"
	ES256 Algorithm = "ES256"
)

// ParseAlgorithm returns the algorithm with the given name.
func ParseAlgorithm(name string) (Algorithm, error) {
	if a := Algorithm(name); a == HS256 || a == RS256 || a == ES256 {
		return a, nil
	}
	return "", fmt.Errorf("algorithm must be 'HS256', 'RS256' or 'ES256', not '%s'", textutil.Clip(name, 64))
}

// Object is a JSON object: the header or the claims of a token.
type Object = map[string]any

// Sign returns a signed token. The header may be nil, and must not contain "alg". For HS256, the key is the shared secret. For the other
// algorithms, it is a private key in PEM format.
func (a Algorithm) Sign(header, claims Object, key string) (string, error) {
	if _, ok := header["alg"]; ok {
		return "", errors.New("header must not contain alg; use the algorithm option")
	}
	if _, _, err := validity(claims); err != nil {
		return "", err
	}
	parsed, err := a.signingKey(key)
	if err != nil {
		return "", err
	}
	token := gojwt.NewWithClaims(gojwt.GetSigningMethod(string(a)), gojwt.MapClaims(claims))
	maps.Copy(token.Header, header)
	signed, err := token.SignedString(parsed)
	if len(signed) > MaxToken {
		return "", fmt.Errorf("the token would exceed the limit of %s; use fewer or shorter claims", textutil.Size(MaxToken))
	}
	return signed, err
}

// Expect lists the requirements for a token's claims.
type Expect struct {
	Now      time.Time
	Leeway   time.Duration // allowed clock skew for "exp" and "nbf"
	Issuer   string        // empty accepts any issuer
	Audience string        // empty accepts only tokens without an audience, as RFC 7519, section 4.1.3, requires
}

// Verify checks a token's signature and claims, and returns the claims as a JSON object. An error explains why the token is invalid.
func (k Keys) Verify(token string, expect Expect) ([]byte, error) {
	if len(token) > MaxToken {
		return nil, fmt.Errorf("the token exceeds the limit of %s", textutil.Size(MaxToken))
	}
	// Base64 decoders skip line breaks. Rejecting line breaks and nonzero padding bits ensures that each signature has only one valid
	// encoding.
	parser := gojwt.NewParser(gojwt.WithStrictDecoding(), gojwt.WithJSONNumber())
	claims := gojwt.MapClaims{}
	parsed, parts, err := parser.ParseUnverified(token, claims)
	if errors.Is(err, gojwt.ErrTokenMalformed) || strings.ContainsAny(token, "\r\n") {
		return nil, errMalformed
	}
	if err != nil || parsed.Method.Alg() != string(k.algorithm) {
		return nil, fmt.Errorf("the token is not signed with %s", k.algorithm)
	}
	if _, ok := parsed.Header["crit"]; ok {
		return nil, errors.New("the token requires header extensions (crit), which are not supported")
	}
	id, _ := parsed.Header["kid"].(string)
	candidates := k.matching(id)
	if len(candidates) == 0 {
		return nil, errors.New("no key matches the token's key ID (kid)")
	}
	verifies := func(key any) bool { return parsed.Method.Verify(parts[0]+"."+parts[1], parsed.Signature, key) == nil }
	if !slices.ContainsFunc(candidates, verifies) {
		return nil, errors.New("the token's signature is invalid")
	}
	payload, err := parser.DecodeSegment(parts[1])
	if err != nil || !json.Valid(payload) || strings.TrimSpace(string(payload)) == "null" {
		return nil, errMalformed
	}
	if err := expect.check(claims); err != nil {
		return nil, err
	}
	return payload, nil
}

var errMalformed = errors.New("the token is malformed")

// check validates the registered claims of RFC 7519, section 4.1.
func (e Expect) check(claims gojwt.MapClaims) error {
	notBefore, expires, err := validity(claims)
	if err != nil {
		return err
	}
	now := float64(e.Now.UnixMicro()) / 1e6
	if expires != nil && now >= *expires+e.Leeway.Seconds() {
		return errors.New("the token has expired")
	}
	if notBefore != nil && now < *notBefore-e.Leeway.Seconds() {
		return errors.New("the token is not valid yet")
	}
	if e.Issuer != "" && claims["iss"] != e.Issuer {
		return errors.New("the token has a different issuer")
	}
	if _, restricted := claims["aud"]; e.Audience == "" && restricted {
		return errors.New("the token has an audience (aud), so the audience option is required")
	}
	if audiences, err := claims.GetAudience(); e.Audience != "" && (err != nil || !slices.Contains(audiences, e.Audience)) {
		return errors.New("the token is for a different audience")
	}
	return nil
}

// validity returns the "nbf" and "exp" claims in Unix seconds, or nil for a claim that is absent. The values are kept as floating-point
// numbers because converting a huge value to a time.Time would overflow.
func validity(claims Object) (notBefore, expires *float64, err error) {
	seconds := func(name string) *float64 {
		v, present := claims[name]
		if !present {
			return nil
		}
		number, _ := v.(json.Number)
		n, parseErr := number.Float64()
		if parseErr != nil {
			err = fmt.Errorf("the claim %s must be a number of seconds since 1970", name)
		}
		return &n
	}
	notBefore, expires = seconds("nbf"), seconds("exp")
	return notBefore, expires, err
}
