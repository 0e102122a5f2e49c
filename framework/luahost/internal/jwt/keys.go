package jwt

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
)

// Limits on keys. The minimums are those of RFC 7518, sections 3.2 and 3.3. The maximums bound the CPU time of one operation.
const (
	minSecret  = 32 // bytes
	minRSABits = 2048
	maxRSABits = 4096
	maxDER     = 4 << 10 // bytes in a PEM block, after decoding
	maxKeys    = 100     // in a key set
)

// Keys holds the keys that can be used to verify a token. All of the keys are for the same algorithm.
type Keys struct {
	algorithm Algorithm
	keys      []namedKey
}

type namedKey struct {
	id  string // "kid"; may be empty
	key any
}

// Len returns the number of keys.
func (k Keys) Len() int { return len(k.keys) }

// matching returns the keys to try for a token with the given key ID. If either the token or a key has no ID, the two are considered a
// match.
func (k Keys) matching(id string) (keys []any) {
	for _, named := range k.keys {
		if id == "" || named.id == "" || named.id == id {
			keys = append(keys, named.key)
		}
	}
	return keys
}

// ParseKey parses a verification key. For HS256, the text is the shared secret. For the other algorithms, it is a public key, a
// certificate or a private key in PEM format.
func (a Algorithm) ParseKey(text string) (Keys, error) {
	key, err := a.parse(text)
	if err != nil {
		return Keys{}, err
	}
	return Keys{algorithm: a, keys: []namedKey{{key: publicPart(key)}}}, nil
}

func (a Algorithm) signingKey(text string) (any, error) {
	key, err := a.parse(text)
	switch key.(type) {
	case *rsa.PublicKey, *ecdsa.PublicKey:
		return nil, errors.New("key is a public key or a certificate; signing requires the private key")
	}
	return key, err
}

// parse returns a secret as a []byte, or a public or private key that suits the algorithm.
func (a Algorithm) parse(text string) (any, error) {
	if a == HS256 {
		if strings.Contains(text, "-----BEGIN ") { // anyone who knows a public key could forge tokens
			return nil, errors.New("key is in PEM format, but HS256 requires a shared secret; use RS256 or ES256")
		}
		if len(text) < minSecret {
			return nil, fmt.Errorf("key must be at least %d bytes for HS256; generate a key with `openssl rand -hex 32`", minSecret)
		}
		return []byte(text), nil
	}
	key, err := parsePEM(text)
	if err == nil {
		err = a.checkPublic(publicPart(key))
	}
	if err != nil {
		return nil, err
	}
	return key, nil
}

// parsePEM returns the first private key in text or, if there is none, the key in the first block. OpenSSL can write curve parameters or
// certificates before a private key. Line breaks may be written as \n, as they are in JSON files and in many environment variables.
func parsePEM(text string) (key any, err error) {
	block, rest := pem.Decode([]byte(strings.ReplaceAll(strings.TrimSpace(text), `\n`, "\n")))
	if block == nil {
		return nil, errors.New("key must be in PEM format, including its line breaks and the -----BEGIN and -----END lines; " +
			"in a shell or a systemd environment file, put it in single quotes")
	}
	for next := block; next != nil; next, rest = pem.Decode(rest) {
		if strings.HasSuffix(next.Type, "PRIVATE KEY") {
			block = next
			break
		}
	}
	if block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "" {
		return nil, errors.New("key is protected by a passphrase; remove the passphrase with `openssl pkey`")
	}
	if len(block.Bytes) > maxDER {
		return nil, fmt.Errorf("key is too large; RSA keys can have at most %d bits", maxRSABits)
	}
	switch block.Type {
	case "PRIVATE KEY":
		key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(block.Bytes)
	case "PUBLIC KEY":
		key, err = x509.ParsePKIXPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		key, err = x509.ParsePKCS1PublicKey(block.Bytes)
	case "CERTIFICATE":
		var certificate *x509.Certificate
		if certificate, err = x509.ParseCertificate(block.Bytes); err == nil {
			key = certificate.PublicKey
		}
	default:
		return nil, errors.New("key is an unsupported kind of PEM block; use a PRIVATE KEY, PUBLIC KEY or CERTIFICATE")
	}
	if err != nil { // the parser's message could quote part of the key
		return nil, fmt.Errorf("key is not a valid %s, or is neither an RSA key nor a P-256 key", block.Type)
	}
	return key, nil
}

// publicPart returns the public half of a private key. It returns any other key unchanged.
func publicPart(key any) any {
	switch private := key.(type) {
	case *rsa.PrivateKey:
		return &private.PublicKey
	case *ecdsa.PrivateKey:
		return &private.PublicKey
	}
	return key
}

// checkPublic returns an error unless the public key is suitable for algorithm a, which is RS256 or ES256.
func (a Algorithm) checkPublic(key any) error {
	if a == ES256 {
		if public, ok := key.(*ecdsa.PublicKey); !ok || public.Curve != elliptic.P256() {
			return errors.New("key must be an elliptic-curve key on P-256 (prime256v1) for ES256")
		}
		return nil
	}
	public, ok := key.(*rsa.PublicKey)
	if !ok {
		return errors.New("key must be an RSA key for RS256")
	}
	if bits := public.N.BitLen(); bits < minRSABits || bits > maxRSABits {
		return fmt.Errorf("key has %d bits, but RS256 requires %d to %d", bits, minRSABits, maxRSABits)
	}
	return nil
}

// webKey holds the public members of a JSON Web Key (RFC 7517, and RFC 7518, section 6).
type webKey struct {
	ID        string    `json:"kid"`
	Type      string    `json:"kty"`
	Use       string    `json:"use"`
	Algorithm Algorithm `json:"alg"`
	N         string    `json:"n"`
	E         string    `json:"e"`
	Curve     string    `json:"crv"`
	X         string    `json:"x"`
	Y         string    `json:"y"`
}

// ParseKeySet parses a JSON Web Key Set or a single JSON Web Key. As recommended in RFC 7517, section 5, it ignores keys that are invalid
// or intended for another purpose. It returns an error if no usable key remains.
func (a Algorithm) ParseKeySet(data []byte) (Keys, error) {
	if a == HS256 {
		return Keys{}, errors.New("key must be a string or a secret for HS256")
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(data, &set); err != nil || set.Keys == nil {
		set.Keys = []json.RawMessage{data}
	}
	if len(set.Keys) > maxKeys {
		return Keys{}, fmt.Errorf("the key set contains %d keys, but the limit is %d", len(set.Keys), maxKeys)
	}
	usable := Keys{algorithm: a}
	for _, raw := range set.Keys {
		var w webKey
		if json.Unmarshal(raw, &w) != nil || w.Use != "" && w.Use != "sig" || w.Algorithm != "" && w.Algorithm != a {
			continue
		}
		if key, err := w.public(); err == nil && a.checkPublic(key) == nil {
			usable.keys = append(usable.keys, namedKey{id: w.ID, key: key})
		}
	}
	if usable.Len() == 0 {
		return Keys{}, fmt.Errorf("key must be a JSON Web Key, or a set such as { keys = { … } }, with a signing key for %s", a)
	}
	return usable, nil
}

// public returns the key as an *rsa.PublicKey or an *ecdsa.PublicKey.
func (w webKey) public() (any, error) {
	var failed error
	decode := func(text string) []byte {
		b, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(text, "=")) // some providers add padding
		failed = errors.Join(failed, err)
		return b
	}
	n, e := new(big.Int).SetBytes(decode(w.N)), new(big.Int).SetBytes(decode(w.E))
	point := slices.Concat([]byte{4}, decode(w.X), decode(w.Y)) // 4 marks an uncompressed point (SEC 1, section 2.3.3)
	switch {
	case failed != nil:
		return nil, failed
	case w.Type == "RSA" && e.BitLen() < 32:
		return &rsa.PublicKey{N: n, E: int(e.Int64())}, nil
	case w.Type == "EC" && w.Curve == "P-256":
		return ecdsa.ParseUncompressedPublicKey(elliptic.P256(), point)
	}
	return nil, errors.ErrUnsupported
}
