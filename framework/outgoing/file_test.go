package outgoing

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/outgoing/internal/sendtest"
	"github.com/dbbasic/station/sdk/storage"
)

// startClient returns a client that has a secret named KEY, and the URL of a server that the client is allowed to contact.
func startClient(t *testing.T, handler http.HandlerFunc) (*Client, string) {
	t.Helper()
	s := httptest.NewServer(handler)
	t.Cleanup(s.Close)
	c, err := New(Settings{Allow: []string{"127.0.0.0/8"}, Secrets: map[string]string{"KEY": "s3cret:&"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c, s.URL
}

// TestMultipart checks that a form arrives with its secrets and files filled in, even after a redirect.
func TestMultipart(t *testing.T) {
	c, url := startClient(t, func(w http.ResponseWriter, r *http.Request) {
		parts := sendtest.DescribeParts(t, textproto.MIMEHeader(r.Header), r.Body)
		if r.ContentLength < 0 {
			t.Error("the request has no Content-Length")
		}
		if r.URL.Path == "/old" {
			http.Redirect(w, r, "/new", http.StatusTemporaryRedirect)
			return
		}
		fmt.Fprint(w, strings.Join(parts, "\n"))
	})
	files := sendtest.Files{"big": sendtest.RandomBytes(2 << 20), "empty": ""}
	body, media, err := Multipart([]Field{{"key", Text{{Secret: "KEY"}}}, {"a\"\r\nb\\", Plain("1")}}, []Attachment{
		{Field: "photo", Filename: "Zoë.jpg", Type: "image/jpeg", Content: reference(files, "big")},
		{Field: "photo", Filename: "empty", Type: "a/b", Content: reference(files, "empty")},
		{Field: "note", Filename: "a.txt", Type: "text/plain", Content: Plain("\r\n--")},
	})
	if err != nil {
		t.Fatal(err)
	}
	r := sendtest.ThroughJSON(t, Request{
		Method: "POST", URL: Plain(url + "/old"), Header: []Field{{"Content-Type", Plain(media)}}, Body: body,
	})
	r.Open = files.Open
	response := c.Do(t.Context(), &r)
	want := "multipart/form-data\n  key|||s3cret:&\n  a%22%0D%0Ab%5C|||1\n" +
		"  photo|Zoë.jpg|image/jpeg|" + storage.Hash([]byte(files["big"])) + "\n  photo|empty|a/b|\n  note|a.txt|text/plain|\r\n--"
	if d := cmp.Diff(want, response.Body.String()); d != "" {
		t.Error(response.Error, d)
	}
}

// TestFileIsStreamed checks that the server receives the start of a file before the rest has been read, and that a storage failure aborts
// the request.
func TestFileIsStreamed(t *testing.T) {
	rest, storageSide := io.Pipe()
	c, url := startClient(t, func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.CopyN(io.Discard, r.Body, 1024)
		storageSide.CloseWithError(errors.Join(errors.New("storage is down"), err))
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			t.Error("a truncated body looks complete")
		}
	})
	r := Request{Method: "PUT", URL: Plain(url), Body: Text{{File: &File{Name: "a", Hash: "h", Size: maxUploaded}}}}
	r.Open = func(context.Context, string) (string, io.ReadCloser, error) {
		return "h", io.NopCloser(io.MultiReader(strings.NewReader(sendtest.RandomBytes(1<<20)), rest)), nil
	}
	response := c.Do(t.Context(), &r)
	if again, _ := response.Again(); !strings.Contains(response.Error, "storage is down") || !again {
		t.Errorf("got %+v, want a retryable error", response)
	}
	r.Body[0].File.Size++
	if err := r.Check(); err == nil || !strings.Contains(err.Error(), "exceeds the limit of 100 MiB") {
		t.Errorf("oversized file: got %v", err)
	}
}

func TestTextReader(t *testing.T) {
	files := sendtest.Files{"a": "file", "empty": ""}
	text := Join(Plain("<"), reference(files, "a"), reference(files, "empty"), reference(files, "a"), Plain(">"))
	if err := iotest.TestReader(&textReader{ctx: t.Context(), open: files.Open, rest: text}, []byte("<filefile>")); err != nil {
		t.Error(err)
	}
}

// TestBasicAuth checks that Base64-encoded credentials that contain a secret are redacted, just as the secret itself is.
func TestBasicAuth(t *testing.T) {
	c, url := startClient(t, func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "client" || password != "s3cret:&" {
			t.Errorf("got the credentials %q and %q", user, password)
		}
		http.Error(w, "refused "+r.Header.Get("Authorization"), http.StatusUnauthorized)
	})
	r := sendtest.ThroughJSON(t, Request{Method: "GET", URL: Plain(url), BasicAuth: Text{{Bytes: "client:"}, {Secret: "KEY"}}})
	response := c.Do(t.Context(), &r)
	if got := response.Failure(); !strings.HasSuffix(got, "refused Basic [secret KEY]") {
		t.Errorf("the failure is %q", got)
	}
	response.Seal()
	if response.Sealed == nil {
		t.Error("the response that echoes the credentials is not sealed")
	}
	if got := r.ShownHeader()[0].Value.String(); got != "Basic client:[secret KEY]" {
		t.Errorf("the header is shown as %q", got)
	}
}

func reference(f sendtest.Files, name string) Text {
	return Text{{File: &File{Name: name, Hash: storage.Hash([]byte(f[name])), Size: int64(len(f[name]))}}}
}

// TestUnreadableFile checks that nothing is sent if a file cannot be read and that only storage failures are retried.
func TestUnreadableFile(t *testing.T) {
	var requests atomic.Int32
	c, url := startClient(t, func(http.ResponseWriter, *http.Request) { requests.Add(1) })
	content := reference(sendtest.Files{"a.pdf": "one"}, "a.pdf")
	down := func(context.Context, string) (string, io.ReadCloser, error) {
		return "", nil, errors.New("storage is down")
	}
	for _, test := range []struct {
		open  FileSource
		want  string
		again bool
	}{
		{sendtest.Files{"a.pdf": "two"}.Open, `the file "a.pdf" was changed before it could be sent`, false},
		{sendtest.Files{}.Open, `the file "a.pdf" was deleted before it could be sent`, false},
		{down, `cannot read the file "a.pdf": storage is down`, true},
	} {
		response := c.Do(t.Context(), &Request{Method: "PUT", URL: Plain(url), Body: content, Open: test.open})
		if again, _ := response.Again(); !strings.Contains(response.Error, test.want) || again != test.again {
			t.Errorf("request: got %+v, want %q", response, test.want)
		}
	}
	if requests.Load() > 0 {
		t.Error("something was sent without its file")
	}
}
