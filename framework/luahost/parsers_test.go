package luahost

import (
	"bytes"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// The tests in this file check one rule: a parser returns the right value or an error, never a plausible but wrong value.

// parserCase holds a parser's arguments as Lua source, and the expected result. The result is either JSON, or "error: " followed
// by part of the error message.
type parserCase struct{ args, want string }

func checkParser(t *testing.T, function string, cases []parserCase) {
	t.Helper()
	for _, c := range cases {
		call := function + "(" + c.args + ")"
		if message, fails := strings.CutPrefix(c.want, "error: "); fails {
			_ = wantError(t, newFake(), "local value, why = "+call+" if value == nil then error(why) end", errs.Script, message)
		} else {
			want(t, newFake(), "return (assert("+call+"))", c.want)
		}
	}
}

func TestCSVLineEndings(t *testing.T) {
	checkParser(t, "csv.parse", []parserCase{
		{`"name,price\rTea,2\rMilk,1\r"`, `[{"name":"Tea","price":"2"},{"name":"Milk","price":"1"}]`},
		{`"a\r\n1\r2\n3\r\r\n4"`, `[{"a":"1"},{"a":"2"},{"a":"3"},{"a":"4"}]`},
		{`'a;b\r"x\ry";"x\r\ny"\r'`, `[{"a":"x\ry","b":"x\r\ny"}]`},
		{`'a,b\r\n"x\ry",2\r3'`, "error: line 4 has 1"},
	})
}

func TestCSVColumns(t *testing.T) {
	checkParser(t, "csv.parse", []parserCase{
		{`"name,phone,phone\nAnn,111,\n"`, "error: duplicate column name 'phone'"},
		{`"a,a\n1,2", { header = false }`, `[["a","a"],["1","2"]]`},
		{`"a,,\n1,,"`, `[{"a":"1"}]`},
		{`"a,,\n1,2,3"`, "error: line 2: column 2 has a value but no name"},
		{`"a,b\n1,2,3"`, "error: line 2 has 3"},
		{`"a,b\n1"`, "error: line 2 has 1"},
	})
}

func TestCSVSeparator(t *testing.T) {
	const tea, ambiguous = `[{"name":"Tea","price":"2"}]`, "error: the separator is ambiguous"
	checkParser(t, "csv.parse", []parserCase{
		{`"sep=;\nname;price\nTea;2\n"`, tea},
		{`"\239\187\191SEP=|\r\nname|price\r\nTea|2"`, tea},
		{`'"sep=,"\rname,price\rTea,2', { separator = "," }`, tea},
		{`"sep=;\na;b", { separator = "," }`, "error: the file declares the separator ';'"},
		{`"sep=;;\na;b"`, "error: line 1: sep= must be followed by one character"},
		{`"sep=;\na;b\n1"`, "error: line 3 has 1"},
		{`"\nname;price\nTea;2\n"`, tea},
		{`"Tea;2,50\nMilk;1,20\nSalt;1\n", { header = false }`, `[["Tea","2,50"],["Milk","1,20"],["Salt","1"]]`},
		{`"a;b, c, d\n1;2"`, `[{"a":"1","b, c, d":"2"}]`},
		{`"a;b,c;d\n1;2,5;3,5"`, `[{"a":"1","b,c":"2,5","d":"3,5"}]`},
		{`'a,"b;c"\n1,"2;3"'`, `[{"a":"1","b;c":"2;3"}]`},
		{`'1/2";a,b\n3;4', { header = false }`, `[["1/2\"","a,b"],["3","4"]]`},
		{`"Tea;2,50\nMilk;1,20", { header = false }`, ambiguous},
		{`"Tea;2,50\nMilk;1,20;new", { header = false }`, ambiguous},
		{`"Prices\nTea;2,50", { header = false }`, ambiguous},
		{`"Prices\nTea;2"`, ambiguous},
		{`"1,5;2,5\n3,5;4,5;x", { header = false }`, ambiguous},
		{`"Tea;2,50", { header = false, separator = ";" }`, `[["Tea","2,50"]]`},
	})
}

func TestCSVEncoding(t *testing.T) {
	checkParser(t, "csv.parse", []parserCase{
		{`"\239\187\191name,city\nZoë,Köln\nBob,Gen\232ve\n"`, "error: line 3: the text is not valid UTF-8"},
		{`"\239\187\191city\nGen\232ve"`, "error: line 2: the text is not valid UTF-8"},
		{`"city\rGen\232ve\rKöln"`, "error: line 2: the text is not valid UTF-8"},
		{`"city\nK\148ln\nM\129nchen"`, "error: not valid UTF-8"}, // code page 850
		{`"city\nGen\232ve"`, `[{"city":"Genève"}]`},
		{`"\255\254a\0\t\0b\0\r\0\n\0\235\0\t\0\61\216\0\222"`, `[{"a":"ë","b":"😀"}]`},
		{`"\254\255\0a\0\n\0\235"`, `[{"a":"ë"}]`},
		{`"\255\254a\0\n\0b"`, "error: line 2: the text is not valid UTF-16"},
		{`"\255\254\61\216a\0"`, "error: line 1: the text is not valid UTF-16"},
		{`"a\0,\0b\0"`, "error: save the spreadsheet as CSV UTF-8"},           // UTF-16 without a byte order mark
		{`"\255\254\0\0a\0\0\0"`, "error: save the spreadsheet as CSV UTF-8"}, // UTF-32
	})
}

func TestCSVQuotes(t *testing.T) {
	checkParser(t, "csv.parse", []parserCase{
		{`'name,price\nPipe 1/2",2\nPipe 3/4",3'`, `[{"name":"Pipe 1/2\"","price":"2"},{"name":"Pipe 3/4\"","price":"3"}]`},
		{`'a,b\n"","x ""y"""'`, `[{"a":"","b":"x \"y\""}]`},
		{`'a,b\n1,"2\n3,4\n'`, "error: line 2: a quoted field has no closing quote"},
		{`'a,b\n1,"2""'`, "error: line 2: a quoted field has no closing quote"},
		{`'a,b\n1,"2\n3,"4"\n'`, "error: line 2: a quoted field has text after its closing quote"},
		{`'a, "b,c"', { header = false }`, "error: line 1: a quoted field has a space before its opening quote"},
	})
}

// callWithText calls the script's GET handler with request.text set to text, and returns the response body.
func callWithText(t *testing.T, vm *VM, text string) []byte {
	t.Helper()
	r := request("GET")
	r.Call.Query = []model.Field{{Name: "text", Value: base64.StdEncoding.EncodeToString([]byte(text))}}
	result, err := vm.Call(t.Context(), newFake(), r)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return result.Body
}

// FuzzCSVParse checks that parsed rows survive a round trip, and that the parser agrees with encoding/csv on standard CSV.
func FuzzCSVParse(f *testing.F) {
	for _, seed := range []string{"a,b\n1,\"2\"\"\"\n", "sep=;\ra;b", "a;b,c\n1;2", "\xff\xfea\x00", "\xe8,\"", "1/2\",\n\n,"} {
		f.Add(seed)
	}
	vm := load(f, `function GET(request)
		local text, comma = assert(crypto.base64_decode(request.text)), { header = false, separator = "," }
		csv.parse(text)
		local rows = csv.parse(text, comma)
		return { rows = rows, again = rows and assert(csv.parse(csv.format(rows), comma)) }
	end`)
	f.Fuzz(func(t *testing.T, text string) {
		if len(text) > 4096 {
			t.Skip("too long")
		}
		var got struct{ Rows, Again [][]string }
		if err := json.Unmarshal(callWithText(t, vm, text), &got); err != nil {
			t.Fatal(err)
		}
		startsWithBOM := len(got.Rows) > 0 && strings.HasPrefix(got.Rows[0][0], "\uFEFF")
		if !startsWithBOM && !cmp.Equal(got.Rows, got.Again) {
			t.Errorf("%q: rows %q came back as %q", text, got.Rows, got.Again)
		}
		reader := csv.NewReader(strings.NewReader(text))
		reader.FieldsPerRecord = -1
		rows, err := reader.ReadAll()
		standard := utf8.ValidString(text) && !strings.ContainsAny(text, "\r\x00\uFEFF=")
		if err == nil && standard && !cmp.Equal(got.Rows, rows, cmpopts.EquateEmpty()) {
			t.Errorf("%q: got %q, encoding/csv reads %q", text, got.Rows, rows)
		}
	})
}

func TestExplicitNilIsAnError(t *testing.T) {
	calls := []string{"time.iso(%s)", "time.parts(%s)", "time.parts(%s, 'UTC')", "time.format(%s, '%%F')", "schedule.at(%s, 'GET')"}
	for _, call := range calls {
		_ = wantError(t, newFake(), fmt.Sprintf(call, "time.parse('05.01.1990')"), errs.Script, "'05.01.1990' is not a valid time")
		_ = wantError(t, newFake(), fmt.Sprintf(call, "nil"), errs.Script, "expected, got nil")
	}
	_ = wantError(t, newFake(), "state.incr('total', tonumber('2,50'))", errs.Script, "number expected, got nil")
}

func TestTimeZoneAbbreviations(t *testing.T) {
	at := func(utc string) string {
		instant, err := time.Parse("2006-01-02 15:04", utc)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(instant.Unix())
	}
	const unused, ambiguous = "error: does not use at that time", "error: unknown or ambiguous zone abbreviation"
	checkParser(t, "time.parse", []parserCase{
		{`"2026-01-05 17:00:00 CST", "Asia/Shanghai"`, at("2026-01-05 09:00")},
		{`"Mon, 5 Jan 2026 17:00:00 CST", "Asia/Shanghai"`, at("2026-01-05 09:00")},
		{`"2026-01-05 10:00:00 CET", "Europe/Berlin"`, at("2026-01-05 09:00")},
		{`"2026-01-05 19:00 ChST", "Pacific/Guam"`, at("2026-01-05 09:00")},
		{`"2026-10-25 02:30 CEST", "Europe/Berlin"`, at("2026-10-25 00:30")},
		{`"2026-10-25 02:30 CET", "Europe/Berlin"`, at("2026-10-25 01:30")},
		{`"2026-07-05 10:00 GMT", "Europe/London"`, at("2026-07-05 10:00")},
		{`"2026-01-05 06:00:00 -0300 -03"`, at("2026-01-05 09:00")},
		{`"2026-01-05 14:45 +0545", "Europe/Berlin"`, at("2026-01-05 09:00")},
		{`"2026-01-05 04:00 EST"`, at("2026-01-05 09:00")},
		{`"Mon, 5 Jan 2026 03:00 CST"`, at("2026-01-05 09:00")},
		{`"Mon, 5 Jan 2026 03:00 CST", "Europe/Berlin"`, at("2026-01-05 09:00")},
		{`"2026-01-05 17:00 CST"`, ambiguous},
		{`"2026-01-05 17:00 CET"`, ambiguous},
		{`"2026-01-05 17:00 XYZ", "Europe/Berlin"`, unused},
		{`"2026-01-05 17:00 EST", "Australia/Sydney"`, unused},
		{`"2026-07-05 10:00 CET", "Europe/Berlin"`, unused},
		{`"Sun, 5 Jul 2026 10:00 CST", "America/Havana"`, unused},
		{`"2026-03-29 02:30 CET", "Europe/Berlin"`, unused}, // the clocks skip this time
		{`"2026-03-29 02:30 CEST", "Europe/Berlin"`, unused},
		{`"2014-10-26 01:30 MSK", "Europe/Moscow"`, "error: occurs twice in Europe/Moscow"},
	})
	_ = wantError(t, newFake(), "schedule.at('2030-01-05 17:00 CST', 'GET')", errs.Script, "ambiguous zone abbreviation CST")
}

func TestTimeImpossibleDates(t *testing.T) {
	checkParser(t, "time.parse", []parserCase{
		{`"2026-02-29"`, "error: is not a valid time"},
		{`"31 Apr 2026 10:00 GMT"`, "error: is not a valid time"},
		{`"Tue, 5 Jan 2026 10:00:00 GMT"`, "error: has the wrong weekday: 2026-01-05 is a Monday"},
		{`"Wednesday, 01-Jan-70 00:00:00 GMT"`, "error: has the wrong weekday"}, // 2070, not 1970
	})
}

// TestTimeRoundTrip checks that time.parse reads what time.format writes, especially around clock changes.
func TestTimeRoundTrip(t *testing.T) {
	zones := []string{
		"UTC", "Europe/Berlin", "Europe/Dublin", "Europe/London", "America/Chicago", "America/Havana", "America/Sao_Paulo",
		"America/St_Johns", "Asia/Shanghai", "Asia/Manila", "Asia/Kathmandu", "Australia/Lord_Howe", "Africa/Casablanca", "Pacific/Apia",
	}
	layouts := []string{"%F %T %Z", "%FT%T%:z", "%F %T %z %Z", "%a, %d %b %Y %T %Z", "%+"}
	rapid.Check(t, func(r *rapid.T) {
		zone, err := time.LoadLocation(rapid.SampledFrom(zones).Draw(r, "zone"))
		if err != nil {
			r.Fatal(err)
		}
		seconds := rapid.Int64Range(1e9, 2e9).Draw(r, "seconds")
		_, change := time.Unix(seconds, 0).In(zone).ZoneBounds()
		if !change.IsZero() && rapid.Bool().Draw(r, "near a clock change") {
			seconds = change.Unix() + 60*rapid.Int64Range(-90, 90).Draw(r, "minutes")
		}
		layout := rapid.SampledFrom(layouts).Draw(r, "layout")
		body := fmt.Sprintf("return (assert(time.parse(time.format(%d, %q, %q), %[3]q)))", seconds, layout, zone)
		want(t, newFake(), body, fmt.Sprint(seconds))
	})
}

// FuzzTimeParse checks that time.parse never raises an error, and that its results survive a round trip.
func FuzzTimeParse(f *testing.F) {
	for _, seed := range []string{"2026-10-25 02:30 CEST", "Mon Jan  5 10:00:00 -03 2026", "5 Jan 2026 10:00 EST (x)", "0000-01-01"} {
		f.Add(seed)
	}
	vm := load(f, `function GET(request)
		local t, why = time.parse(assert(crypto.base64_decode(request.text)), "Europe/Berlin")
		if not t then return #why > 0 end
		return math.abs(time.parse(time.iso(t)) - t) < 0.002
	end`)
	f.Fuzz(func(t *testing.T, text string) {
		if len(text) > 4096 {
			t.Skip("too long")
		}
		if got := callWithText(t, vm, text); !bytes.Equal(got, []byte("true")) {
			t.Errorf("%q: %s", text, got)
		}
	})
}

func TestJSONRepeatedKey(t *testing.T) {
	checkParser(t, "json.decode", []parserCase{
		{`'{"a":1,"a":2}'`, `error: ambiguous JSON at byte 8: the key "a" occurs twice`},
		{`'[{"b":{"a":null,"\\u0061":2}},1]'`, `error: the key "a" occurs twice`},
		{`'[{"a":{"a":1}},{"a":2}]'`, `[{"a":{"a":1}},{"a":2}]`},
	})
}

func TestBase64IsStrict(t *testing.T) {
	checkParser(t, "crypto.base64_decode", []parserCase{
		{`"Zm9vYm"`, "error: illegal base64 data"}, // truncated from Zm9vYmFy
		{`"Zh=="`, "error: illegal base64 data"},
		{`"+_8="`, "error: illegal base64 data"},
	})
}
