package recent_test

import (
	"encoding/json"
	"testing"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/recent"
)

func TestPasswordsInTexts(t *testing.T) {
	for text, want := range map[string]string{
		"wrong password: ada":                          "wrong password: ada",
		"got name=ada&password=a*%7Eb&again=a*%7Eb":    "got name=ada&password=…&again=…",
		"GET https://a.example/?user[Pwd]=x failed":    "GET https://a.example/?user[Pwd]=… failed",
		`{"name": "ada", "password": "a\"\u00e9"}`:     `{"name": "ada", "password": "…"}`,
		`{"next":"/in?password=x","new_password":"y"}`: `{"next":"/in?password=…","new_password":"…"}`,
		`{"password":"","name":""} password=&name=`:    `{"password":"","name":""} password=&name=`,
	} {
		if got := recent.HidePasswords(text); got != want {
			t.Errorf("%s is logged as %s, want %s", text, got, want)
		}
	}
}

func TestPasswordsInFields(t *testing.T) {
	for fields, want := range map[string]string{
		`{"z":1,"code":"A17","token":"t"}`:                `{"z":1,"code":"A17","token":"t"}`,
		`{"again":"x","name":"ada","password":"x"}`:       `{"again":"…","name":"ada","password":"…"}`,
		`{"name":"ada","password":"name"}`:                `{"name":"ada","password":"…"}`,
		`{"in":[{"Passwort":4711}],"n":9007199254740993}`: `{"in":[{"Passwort":"…"}],"n":9007199254740993}`,
		`{"has_password":true,"name":"","password":""}`:   `{"has_password":true,"name":"","password":""}`,
		`{"ip":"10.0.0.1","request":{"pwd":"10.0.0.1"}}`:  `{"ip":"10.0.0.1","request":{"pwd":"…"}}`,
		`{"wrong_passwords":3}`:                           `{"wrong_passwords":3}`,
		`{"body":"name=ada&password=x"}`:                  `{"body":"name=ada&password=…"}`,
	} {
		if got := string(recent.HidePasswordFields([]byte(fields))); got != want {
			t.Errorf("%s is logged as %s, want %s", fields, got, want)
		}
	}
}

// FuzzLogEntries: whatever a visitor sends, storage takes the entry.
func FuzzLogEntries(f *testing.F) {
	f.Add(`a=ü&password=ü "password": "\"ü"`, "password")
	f.Fuzz(func(t *testing.T, text, name string) {
		if utf8.ValidString(text) && !utf8.ValidString(recent.HidePasswords(text)) {
			t.Errorf("%q is logged as %q", text, recent.HidePasswords(text))
		}
		fields, err := json.Marshal(map[string]string{name: text, "pwd": name})
		if err != nil {
			t.Fatal(err)
		}
		var logged map[string]string
		if err := json.Unmarshal(recent.HidePasswordFields(fields), &logged); err != nil || name != "" && name != "pwd" && logged["pwd"] != recent.Hidden {
			t.Errorf("%s is logged as %q, %v", fields, logged, err)
		}
	})
}
