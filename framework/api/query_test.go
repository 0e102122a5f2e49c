package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/framework/services/dataedit"
	"github.com/dbbasic/station/sdk/errs"
)

const stateOfA = "/api/objects/a/state"

// withRows returns a station whose object "a" contains the given rows, which are passed as alternating keys and values.
func withRows(t *testing.T, rows ...string) *station {
	s := open(t, "a.lua", echo)
	s.Handler = s.at(Serving{MaxBody: 2 << 20}).Handler
	for i := 0; i < len(rows); i += 2 {
		if got := s.do("PUT", stateOfA+"?key="+rows[i], rows[i+1]); got.StatusCode != 200 {
			t.Fatal(got.body)
		}
	}
	return s
}

func (s *station) rowPage(t *testing.T, params string) (page apitypes.RowPage, keys string) {
	t.Helper()
	got := s.do("GET", stateOfA+"/rows?"+params, "")
	if got.StatusCode != 200 {
		t.Fatalf("%s: %s", params, got.body)
	}
	must(t, json.Unmarshal([]byte(got.body), &page))
	return page, strings.Join(convertAll(page.Rows, func(r *apitypes.Row) string { return r.Key }), " ")
}

func where(condition string) string { return "where=" + url.QueryEscape(condition) }

var invoices = []string{
	"i:1", `{"name":"José","status":"open","total":120}`,
	"i:2", `{"name":"Ada","note":"for jose","status":"paid","total":80}`,
	"i:3", `{"a.b":1,"name":"Grace","status":"open","total":45.5}`,
	"next", "4",
}

func TestQueryRows(t *testing.T) {
	s := withRows(t, invoices...)
	for _, c := range []struct {
		params, keys string
		total        int
		fields       string
	}{
		{"", "i:1 i:2 i:3 next", 4, `a\.b name note status total .`},
		{"prefix=i:&sort=name&order=desc", "i:1 i:3 i:2", 3, `a\.b name note status total`},
		{"prefix=i:&sort=total&offset=1&limit=1", "i:2", 3, `a\.b name note status total`},
		{where(`[["status","=","open"],["total",">",100]]`), "i:1", 1, "name status total"},
		{"search=JOSE", "i:1 i:2", 2, "name note status total"},
		{"search=jose&within=status,name", "i:1", 1, "name status total"},
		{"prefix=none", "", 0, ""},
	} {
		page, keys := s.rowPage(t, c.params+"&fields=true")
		if fields := strings.Join(page.Fields, " "); keys != c.keys || page.Total != c.total || fields != c.fields {
			t.Errorf("%s: got %q of %d with fields %q, want %q of %d with %q",
				c.params, keys, page.Total, fields, c.keys, c.total, c.fields)
		}
	}
	first, _ := s.rowPage(t, "prefix=i:&sort=total&limit=2")
	if last, keys := s.rowPage(t, "prefix=i:&sort=total&cursor="+first.NextCursor); keys != "i:1" || last.NextCursor != "" {
		t.Errorf("the last page has %q and the cursor %q", keys, last.NextCursor)
	}
	s.do("GET", stateOfA+"/rows?sort=name&cursor="+first.NextCursor, "").wantError(t, 400, "bad_cursor")
	for _, target := range []string{
		"rows?where=status", "rows?" + where(`["a","==",1]`), "rows?where=[]&where=[]", "rows?sort=a..b", "rows?within=", "rows?offset=-1",
		"rows?limit=1001", "rows?order=up", "rows?fields=1", "count?by=..", "count?sum=..", "csv?sort=..", "csv?limit=0",
	} {
		s.do("GET", stateOfA+"/"+target, "").wantError(t, 400, "bad_parameter")
	}
	s.wantCalls("a", 0)
}

func TestQueryResponseIsBounded(t *testing.T) {
	s := withRows(t)
	for i := range 18 {
		s.do("PUT", stateOfA+"?key="+itoa(10+i), `"`+strings.Repeat("x", 250_000)+`"`)
	}
	first, keys := s.rowPage(t, "")
	if _, rest := s.rowPage(t, "cursor="+first.NextCursor); len(first.Rows) != 16 || rest != "26 27" {
		t.Errorf("got the pages %q and %q", keys, rest)
	}
	wide := map[string]int{}
	for i := range query.MaxMembers + 1 {
		wide[fmt.Sprintf("f%03d", i)] = i
	}
	value, err := json.Marshal(wide)
	must(t, err)
	s.do("PUT", stateOfA+"?key=wide", string(value))
	if page, _ := s.rowPage(t, "prefix=wide&fields=true"); len(page.Fields) != query.MaxMembers+1 || page.Fields[query.MaxMembers] != "." {
		t.Errorf("got the fields %q", page.Fields)
	}
	if got := s.do("GET", stateOfA+"/csv?prefix=wide", ""); !strings.Contains(got.body, `""f100"":100}"`) {
		t.Errorf("the CSV file lacks the last field: %s", got.body)
	}
}

// TestRunningQuery checks that a query occupies a slot without blocking the object, and that it stops when its context is done.
func TestRunningQuery(t *testing.T) {
	s := withRows(t, invoices...)
	x := bound[stateHandler](s.Handler.(*frontend), httptest.NewRequest("GET", "/", nil))
	for i := range maxQueries - 1 {
		x.queries.Acquire(t.Context(), queryShares(fmt.Sprint(i))...)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := x.runQuery(ctx, "a", args{}, func(q stateQuery) error {
		s.do("DELETE", stateOfA+"?key=next", "")
		if total, err := q.rows.Count(q.filter, "", q.budget); total.Count != 4 || err != nil {
			t.Errorf("the snapshot has %d rows, %v", total.Count, err)
		}
		soon, cancelSoon := context.WithTimeout(ctx, 20*time.Millisecond)
		defer cancelSoon()
		if err := x.runQuery(soon, "a", args{}, func(stateQuery) error { return nil }); !errs.Is(err, errs.Timeout) {
			t.Errorf("a query without a slot returned %v", err)
		}
		cancel()
		_, err := q.rows.Count(q.filter, "", q.budget)
		return err
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want a canceled query", err)
	}
	must(t, x.runQuery(t.Context(), "a", args{}, func(stateQuery) error { return nil })) // the slot is free again
}

// TestQueriesPerToken checks that many slow queries from one token do not delay other callers.
func TestQueriesPerToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := withRows(t, invoices...)
		greedy, other := bearer(s.newToken("greedy", "read", "")), bearer(s.newToken("other", "read", ""))
		slots, finish := s.Handler.(*frontend).queries, make(chan struct{})
		for range 2 * maxQueries {
			go func() {
				release, _ := slots.Acquire(t.Context(), queryShares("greedy")...)
				<-finish
				release()
			}()
		}
		synctest.Wait()
		s.do("GET", stateOfA+"/count", "", other).wantStatus(t, 200)
		s.do("GET", stateOfA+"/count", "", greedy).wantError(t, 504, "timeout")
		close(finish)
		s.do("GET", stateOfA+"/count", "", greedy).wantStatus(t, 200)
	})
}

func TestQueryCount(t *testing.T) {
	s := withRows(t, invoices...)
	for params, want := range map[string]string{
		"":                       `"count":4`,
		"search=jose&sum=total":  `"count":2,"sum":200`,
		"prefix=none&by=a&sum=b": `"count":0,"sum":0,"groups":[]`,
		"by=status&sum=total": `"count":4,"sum":245.5,"groups":[{"value":null,"count":1,"sum":0},` +
			`{"value":"open","count":2,"sum":165.5},{"value":"paid","count":1,"sum":80}]`,
	} {
		s.do("GET", stateOfA+"/count?"+params, "").want(t, 200, `{"status":"ok","object_id":"a",`+want+`}`)
	}
	for _, sum := range []float64{math.Inf(1), math.NaN()} {
		if got := toTotal(query.Total{Sum: sum}, true); string(got.Sum) != "null" {
			t.Errorf("the sum %v is encoded as %s", sum, got.Sum)
		}
	}
}

func TestExportCSV(t *testing.T) {
	s := withRows(t,
		"-k", `{"=name":" =1+1","key":-5,"text":"a \"b\", ü\rc"}`,
		"b", `{"key":[1,{}],"text":null}`,
		"c", `"@x"`,
		"d", `{}`,
	)
	got := s.do("GET", stateOfA+"/csv", "")
	want := "\ufeff_key,'=name,key,text,value\r\n" +
		"'-k,' =1+1,-5,\"a \"\"b\"\", ü\rc\",\r\n" +
		"b,,\"[1,{}]\",,\r\n" +
		"c,,,,'@x\r\n" +
		"d,,,,{}\r\n"
	if got.body != want || got.Header.Get("Content-Length") != itoa(len(want)) {
		t.Errorf("got %q with the length %s, want %q", got.body, got.Header.Get("Content-Length"), want)
	}
	long := strings.Repeat("x", streamChunkSize)
	s = withRows(t, "a", `"`+long+`"`, "b&ttl=3600", "1")
	page, _ := s.rowPage(t, "prefix=b")
	want = "\ufeffkey,value,expires_at\r\na," + long + ",\r\nb,1," + page.Rows[0].ExpiresAt.String() + "\r\n"
	if got := s.do("GET", stateOfA+"/csv", ""); got.body != want {
		t.Errorf("got %q", strings.ReplaceAll(got.body, long, "…"))
	}
}

func TestCSVExportsAreLimited(t *testing.T) {
	s := withRows(t, invoices...)
	must(t, s.Handler.(*frontend).operators.acquire(share{}, exportSlots, maxExports, 0))
	s.do("GET", stateOfA+"/csv", "").wantError(t, 429, "busy")
}

func TestSetField(t *testing.T) {
	s := withRows(t, "n", "1")
	const byHand = `{"id":9007199254740993,"list":[],"map":{},"s":"x","10":1,"9":2}` // no script would store this text
	editor := dataedit.Editor{Kernel: s.parts.Kernel}
	must(t, editor.SetState(t.Context(), model.StateChange{Object: "a", Key: "k", Value: []byte(byHand)}))
	const key = stateOfA + "?key=k"
	old := s.do("GET", key, "").Header.Get("ETag")
	s.do("PUT", key+"&field=s", `null`, "If-Match: "+old)
	s.do("PUT", key+"&field=map.z", `"<"`)
	tag := s.do("PUT", key+"&field=map.a%5C.b", ` [ ] `).Header.Get("ETag")
	s.do("PUT", key+"&field=s", "1", "If-Match: "+old).wantError(t, 412, "precondition_failed")
	for _, params := range []string{"k&field=", "k&field=a..b", "k&field=list.a", "k&field=none.a", "n&field=a"} {
		s.do("PUT", stateOfA+"?key="+params, "1").wantError(t, 400, "bad_parameter")
	}
	s.do("PUT", stateOfA+"?key=none&field=a", "1").wantError(t, 404, "no_such_key")
	got := s.do("GET", key, "")
	got.want(t, 200,
		`{"status":"ok","object_id":"a","state":{"k":{"id":9007199254740993,"list":[],"map":{"a.b":[],"z":"<"},"s":null,"10":1,"9":2}}}`)
	if got.Header.Get("ETag") != tag {
		t.Errorf("the ETag is %s and then %s", tag, got.Header.Get("ETag"))
	}
	large := `"` + strings.Repeat("x", 200_000) + `"`
	s.do("PUT", key+"&field=a", large).want(t, 200, `{"status":"ok","message":"Set the key","object_id":"a","key":"k"}`)
	s.do("PUT", key+"&field=b", large).wantError(t, 413, "value_limit")
}

func TestSetTTL(t *testing.T) {
	before := time.Now().Truncate(time.Second)
	s := withRows(t, "k&ttl=3600", "{}")
	expires := func() time.Time {
		page, _ := s.rowPage(t, "")
		return time.Time(page.Rows[0].ExpiresAt)
	}
	at := expires()
	if set := at.Add(-time.Hour); set.Before(before) || set.After(time.Now()) {
		t.Errorf("the key expires at %v", at)
	}
	s.do("PUT", stateOfA+"?key=k", `{"a":1}`)
	s.do("PUT", stateOfA+"?key=k&field=a", "2")
	s.do("GET", stateOfA, "").want(t, 200,
		`{"status":"ok","object_id":"a","state":{"k":{"a":2}},"expires_at":{"k":"`+apitypes.Time(at).String()+`"}}`)
	for _, ttl := range []string{"", "0", "-1", "NaN", "1e10", "1h"} {
		s.do("PUT", stateOfA+"?key=k&ttl="+ttl, "1").wantError(t, 400, "bad_parameter")
	}
	s.do("PUT", stateOfA+"?ttl=1&key="+strings.Repeat("k", 512), "1").wantError(t, 413, "key_limit")
	s.do("PUT", stateOfA+"?key=k&ttl=never", "1")
	if at := expires(); !at.IsZero() {
		t.Errorf("the permanent key expires at %v", at)
	}
}
