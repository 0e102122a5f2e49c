package outgoing

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Sealed holds the encrypted headers and body of a response that echoes a secret.
//
// A job stores its response until the script's function has run. The function must receive the response unchanged, but the job
// record must not show the secret in the data folder, in exports or in the list of calls. Replacing the secret with its name
// would not be reversible, because a response can echo it in many encodings. The key is derived from the secrets themselves.
type Sealed struct {
	Secrets []string `json:"secrets"` // the names of the secrets that the key is derived from
	Data    []byte   `json:"data"`
}

// Seal prepares r for storage: if the headers or the body echo one of the request's secrets, Seal moves both into r.Sealed.
func (r *Response) Seal() {
	if !r.echoesSecret() {
		return
	}
	plain, err := json.Marshal(Response{Header: r.Header, Body: r.Body})
	if err != nil {
		panic(err) // strings always encode
	}
	names := slices.Sorted(maps.Keys(r.secrets.values))
	r.Sealed = &Sealed{
		Secrets: names,
		Data:    newCipher(names, r.secrets.values).Seal(nil, nil, plain, nil),
	}
	r.Header, r.Body = nil, nil
}

// Unseal reverses Seal, given the station's secrets by name. If a secret has changed since sealing, Unseal sets r.BodyError.
func (r *Response) Unseal(values map[string]string) {
	sealed := r.Sealed
	if sealed == nil {
		return
	}
	r.Sealed = nil
	plain, err := newCipher(sealed.Secrets, values).Open(nil, nil, sealed.Data, nil)
	var content Response
	if err != nil || json.Unmarshal(plain, &content) != nil {
		r.BodyError = "the stored response cannot be decrypted, because a secret has changed: " + strings.Join(sealed.Secrets, ", ")
		return
	}
	r.Header, r.Body = content.Header, content.Body
}

func (r *Response) echoesSecret() bool {
	if r.secrets == nil || len(r.secrets.used) == 0 {
		return false
	}
	decoded, _ := r.Text() // empty for a binary body
	parts := slices.AppendSeq([]string{r.Body.String(), decoded}, maps.Values(r.Header))
	return slices.ContainsFunc(parts, r.secrets.occurIn)
}

func newCipher(names []string, values map[string]string) cipher.AEAD {
	key := sha256.New()
	for _, name := range names {
		fmt.Fprintf(key, "%q=%q\n", name, values[name])
	}
	block, err := aes.NewCipher(key.Sum(nil))
	if err != nil {
		panic(err) // the key size is valid
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // the block cipher is AES
	}
	return aead
}
