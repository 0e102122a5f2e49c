package apitypes

// TokenRequest is the body of POST /api/tokens.
type TokenRequest struct {
	Name             string   `json:"name"`
	Can              []string `json:"can"`                         // call, read, write, deploy or admin
	Only             string   `json:"only,omitzero"`               // comma-separated object ID patterns, such as "shop*"
	ExpiresInSeconds int64    `json:"expires_in_seconds,omitzero"` // if absent, the token never expires
}

// Token describes a token, without its secret.
type Token struct {
	Name      string   `json:"name"`
	Can       []string `json:"can"` // as granted, without the rights that these include
	Only      string   `json:"only,omitzero"`
	CreatedAt Time     `json:"created_at"`
	ExpiresAt Time     `json:"expires_at,omitzero"`
	Expired   bool     `json:"expired,omitzero"`
}

// NewToken is the response to POST /api/tokens.
type NewToken struct {
	OK
	Token
	Secret string `json:"secret"` // for the Authorization header; cannot be retrieved later
}

// TokenList is the response to GET /api/tokens.
type TokenList struct {
	OK
	Tokens []Token `json:"tokens"` // sorted by name
	Count  int     `json:"count"`
}

// LoginLink is the response to POST /api/tokens/{token}/link.
type LoginLink struct {
	OK
	URL       string `json:"url"` // the fragment is the code for POST /api/login
	ExpiresAt Time   `json:"expires_at"`
}

// LoginRequest is the body of POST /api/login. Exactly one field must be set.
type LoginRequest struct {
	Code  string `json:"code,omitzero"`  // from a login link
	Token string `json:"token,omitzero"` // a token's secret
}

// Identity is the response to GET /api/me and POST /api/login.
type Identity struct {
	OK
	Name      string   `json:"name"`                // the token's name, or "operator" for a local operator
	Via       string   `json:"via"`                 // "token", "session" (the console's cookie) or "local"
	Rights    []string `json:"rights"`              // every right that the caller has, including implied ones
	Only      string   `json:"only,omitzero"`       // the rights apply only to the objects that match these patterns
	ExpiresAt Time     `json:"expires_at,omitzero"` // when the token expires
	Domain    string   `json:"domain,omitzero"`     // the station's own host name, if it has one
}
