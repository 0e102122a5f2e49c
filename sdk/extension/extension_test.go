package extension_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/extension"
	"github.com/dbbasic/station/sdk/plugin"
)

func echo[T any]() extension.Function {
	return extension.Pure("f", func(_ context.Context, v T) (T, error) { return v, nil })
}

func returning[T any](v T, err error) extension.Function {
	return extension.Pure("f", func(context.Context, struct{}) (T, error) { return v, err })
}

func with(functions ...extension.Function) extension.Extension {
	return extension.New(plugin.Info{Name: "probe"}, nil, functions...)
}

func send(f extension.Function, input string) (status int, body string) {
	w := httptest.NewRecorder()
	with(f).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/f", strings.NewReader(input)))
	return w.Code, strings.TrimSuffix(w.Body.String(), "\n")
}

type Tagged struct {
	Tags []string `json:"tags"`
}

type record struct {
	Tagged
	ID     int64     `json:"id,omitzero"`
	Serial int64     `json:"serial,omitzero,string"`
	Parent *record   `json:"parent"`
	Logo   []byte    `json:"logo-png,omitzero"`
	At     time.Time `json:"at,omitzero"`
	Done   chan bool `json:"-"`
}

type wrapper struct {
	Tagged `json:"inner"`
	Items  []int
}

func TestValues(t *testing.T) {
	type document []byte
	count := func(_ context.Context, m map[string]*int) (int, error) { return len(m), nil }
	for _, c := range []struct {
		name   string
		f      extension.Function
		input  string
		status int
		want   string
	}{
		{"bytes", echo[[]byte](), "\x00\xff", 200, "\x00\xff"},
		{"named bytes", echo[document](), "\x00\xff", 200, "\x00\xff"},
		{"raw JSON", echo[json.RawMessage](), `[1]`, 200, `[1]`},
		{"no input", echo[record](), ``, 200, `{"tags":[]}`},
		{"empty table", echo[record](), `{"parent":{"tags":{}}}`, 200, `{"parent":{"tags":[]},"tags":[]}`},
		{"named embedding", echo[wrapper](), `{"inner":{"tags":{}},"Items":{}}`, 200, `{"Items":[],"inner":{"tags":[]}}`},
		{"large ID", echo[record](), `{"id":"9007199254740993"}`, 200, `{"id":9007199254740993,"tags":[]}`},
		{"string option", echo[record](), `{"serial":"9007199254740993"}`, 200, `{"serial":"9007199254740993","tags":[]}`},
		{"large float", echo[float64](), `1e20`, 200, `100000000000000000000.0`},
		{"pointer receiver", echo[big.Int](), `12`, 200, `12`},
		{"HTML", echo[string](), `"<b>"`, 200, `"<b>"`},
		{"untyped null", returning([]any{map[string]any{"a": nil}, nil}, nil), ``, 200, `[{},null]`},
		{"inside any", returning(map[string]any{"n": 1e17, "rows": []int(nil)}, nil), ``, 200, `{"n":100000000000000000.0,"rows":[]}`},
		{"null input", extension.Pure("f", count), `{"a":null}`, 200, `1`},
		{"integer keys", echo[map[int][]int](), `{"1":{}}`, 200, `{"1":[]}`},
		{"nil embedding", echo[struct{ *Tagged }](), `{"tags":{}}`, 200, `{"tags":[]}`},
		{"nil", returning[any](nil, nil), ``, 200, `null`},
		{"nil pointer", returning[*record](nil, nil), ``, 200, `null`},
		{"small number as a string", echo[record](), `{"id":"7"}`, 400, `bad input for f: id must be of type integer, not string`},
		{"fraction", echo[int](), `1.5`, 400, `bad input for f: the input is 1.5, which the Go type int cannot hold`},
		{"unknown field", echo[record](), `{"di":1}`, 400, `bad input for f: unknown field "di"`},
		{"nested bytes", echo[record](), `{"logo-png":"%"}`, 400,
			`bad input for f: bytes inside a table must be encoded with crypto.base64`},
		{"time", echo[*record](), `{"id":1,"at":7}`, 400, `bad input for f: at: Time.UnmarshalJSON: input is not a JSON string`},
		{"trailing text", echo[int](), `1,000`, 400, `bad input for f: the input is not JSON; pass it with the json option`},
		{"NaN", returning(math.NaN(), nil), ``, 400, `cannot encode the result: json: unsupported value: NaN`},
		{"error", returning(0, errors.New("not now")), ``, 500, `not now`},
		{"wrapped kind", returning(0, fmt.Errorf("row 3: %w", errs.New(errs.NotFound, "", "gone"))), ``, 404, `row 3: gone`},
	} {
		if status, got := send(c.f, c.input); status != c.status || got != c.want {
			t.Errorf("%s: got %d %s, want %d %s", c.name, status, got, c.status, c.want)
		}
	}
}

type payment struct {
	User     string `json:"user,omitzero"`
	Approved bool   `json:"approved,omitzero"`
}

// labeled chooses its own JSON only as a result.
type labeled payment

func (l labeled) MarshalText() ([]byte, error) { return []byte(l.User), nil }

// defaulted decodes itself, as types with default values do.
type defaulted struct {
	payment
	Limit int
}

func (d *defaulted) UnmarshalJSON(text []byte) error {
	type plain defaulted
	d.Limit = 10
	return json.Unmarshal(text, (*plain)(d))
}

// TestNamesMatchExactly checks that a visitor cannot override a field that a script has checked by adding another spelling.
func TestNamesMatchExactly(t *testing.T) {
	type buyer struct {
		ID      int            `json:"buyer"`
		Payment map[string]any `json:"payment"` // hidden by that of order
	}
	type seller struct {
		ID int `json:"seller"`
	}
	type order struct {
		buyer
		seller
		Payment payment `json:"payment"`
	}
	type twins struct {
		Lower []int `json:"a"`
		Upper int64 `json:"A"`
	}
	for _, c := range []struct {
		name        string
		f           extension.Function
		input, want string
	}{
		{"exact", echo[payment](), `{"user":"eve"}`, `{"user":"eve"}`},
		{"capital", echo[payment](), `{"Approved":true}`, `unknown field "Approved"; did you mean "approved"?`},
		{"long s", echo[payment](), `{"user":"eve","u\u017fer":"ada"}`, `unknown field "uſer"; did you mean "user"?`},
		{"untagged", echo[wrapper](), `{"items":[1]}`, `unknown field "items"; did you mean "Items"?`},
		{"nested", echo[map[string][]*[1]payment](), `{"a":[[{"User":"ada"}]]}`, `unknown field "User"; did you mean "user"?`},
		{"embedded", echo[struct{ *Tagged }](), `{"Tags":[]}`, `unknown field "Tags"; did you mean "tags"?`},
		{"same Go name", echo[order](), `{"Seller":1}`, `unknown field "Seller"; did you mean "seller"?`},
		{"same JSON name", echo[order](), `{"payment":{"User":"ada"}}`, `unknown field "User"; did you mean "user"?`},
		{"exact embedded", echo[order](), `{"buyer":1,"seller":2}`, `{"buyer":1,"payment":{},"seller":2}`},
		{"two spellings", echo[twins](), `{"a":{},"A":"9007199254740993"}`, `{"A":9007199254740993,"a":[]}`},
		{"marshaler", echo[labeled](), `{"User":"ada"}`, `unknown field "User"; did you mean "user"?`},
		{"unmarshaler", echo[defaulted](), `{"User":"ada"}`, `unknown field "User"; did you mean "user"?`},
		{"unmarshaler's own name", echo[defaulted](), `{"limit":1}`, `{"Limit":1}`},
		{"string keys", echo[map[string]int](), `{"a":1,"A":2}`, `{"A":2,"a":1}`},
		{"integer keys", echo[map[int]int](), `{"0":1,"-10":2}`, `{"-10":2,"0":1}`},
		{"leading zero", echo[map[int]int](), `{"01":1}`, `the key "01" must be an integer without leading zeros or a plus sign`},
		{"duplicate", echo[[]order](), `[{"payment":{"User":"ada"},"payment":{}}]`, `[{"buyer":0,"payment":{},"seller":0}]`},
	} {
		_, got := send(c.f, c.input)
		if strings.TrimPrefix(got, "bad input for f: ") != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestTypes(t *testing.T) {
	for want, f := range map[string]extension.Function{
		`{ tags: string[], id?: integer, serial?: string, parent?: table, ["logo-png"]?: string, at?: string }`: echo[record](),
		`{ inner: { tags: string[] }, Items: integer[] }`:                                                       echo[wrapper](),
		`table<string, any[]>`: echo[map[string][]any](),
	} {
		if got := with(f).Info().Functions[0].In; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestMistakesPanic(t *testing.T) {
	for want, mistake := range map[string]func(){
		"no functions":     func() { with() },
		"two functions":    func() { with(echo[int](), echo[string]()) },
		"snake_case":       func() { extension.Pure[int, int]("toPDF", nil) },
		"cannot represent": func() { echo[[]func()]() },
		"no exported":      func() { echo[struct{ _ int }]() },
		"use []byte":       func() { returning(new(bytes.Buffer), nil) },
	} {
		t.Run(want, func(t *testing.T) {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got the panic %q", got)
				}
			}()
			mistake()
		})
	}
}

// FuzzInput checks that a function accepts its own result, and returns it unchanged.
func FuzzInput(f *testing.F) {
	f.Add(`{"parent":{"tags":{},"id":"9007199254740993"},"logo-png":"AA==","at":"2027-01-02T03:04:05Z","serial":"1"}`)
	f.Fuzz(func(t *testing.T, input string) {
		status, first := send(echo[record](), input)
		if status == http.StatusBadRequest {
			return
		}
		if status, second := send(echo[record](), first); status != http.StatusOK || second != first {
			t.Errorf("%s became %d %s", first, status, second)
		}
	})
}
