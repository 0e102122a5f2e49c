package logship

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRepositoryNames(t *testing.T) {
	for repository, want := range map[string]string{
		"s3:s3.example.com/bucket":          "https://s3.example.com bucket ",
		"s3://s3.example.com/bucket/":       "https://s3.example.com bucket ",
		"s3:http://host:9000/bucket/a//b/":  "http://host:9000 bucket a/b/",
		"s3:example.com/bucket//a":          "https://example.com bucket /a/",
		"s3:https://example.com/bucket/a b": "https://example.com bucket a b/",
	} {
		b := NewBucket(repository)
		client, err := b.client()
		must(t, err)
		if got := fmt.Sprintf("%s %s %s", client.EndpointURL(), b.name, b.root); got != want {
			t.Errorf("%s: got %q, want %q", repository, got, want)
		}
	}
}

// plant adds pieces whose time is their number, in microseconds.
func (s *fakeS3) plant(stream string, from, to int) {
	for n := from; n < to; n++ {
		s.objects[logFolder+piece{stream, n, time.UnixMicro(int64(n)), ""}.String()] = []byte{0}
	}
}

func TestFollow(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		pieces string // the backup needs 1 and 2
		until  int64
		want   string
	}{
		{"0-10 1-11 2-12 3-13", 0, "3 pieces"},
		{"1-11 2-12 3-20 4-30", 15, "3 pieces"},
		{"1-11 2-12 3-12.partial", 0, "2 pieces"},
		{"1-11 2-12 3-13.claim 3-14.claim 4-15", 0, "4 pieces"},
		{"1-11 2-12 3-13 5-15", 13, "3 pieces"},
		{"1-11 2-12 3-13 5-15", 0, "piece 4 of the log S is missing, intact until 13"},
		{"1-11 2-12 3-12.partial 5-15", 0, "piece 4 of the log S is missing, intact until 12"},
		{"1-11 2-12 3-13 3-14", 0, "piece 3 of the log S was written by two stations, intact until 12"},
		{"1-11", 0, "piece 2 of the log S is missing, intact until 0"},
		{"2-12", 0, "piece 1 of the log S is missing, intact until 0"},
		{"1-11.partial 2-11.partial 4-14", 0, "piece 3 of the log S is missing, intact until 0"},
	} {
		s3 := newS3(t)
		for name := range strings.FieldsSeq(c.pieces) {
			s3.objects[logFolder+"S/000000000"+name] = []byte{0}
		}
		until := latest
		if c.until > 0 {
			until = time.UnixMicro(c.until)
		}
		var got string
		l, err := s3.Follow(t.Context(), Span{Stream: "S", First: 1, Last: 2}, until)
		if damage, ok := errors.AsType[*DamageError](err); ok {
			got = fmt.Sprintf("%s, intact until %d", damage, max(0, damage.Intact.UnixMicro()))
		} else {
			must(t, err)
			got = fmt.Sprint(l.Len(), " pieces")
		}
		if got != c.want {
			t.Errorf("%s until %d: got %q, want %q", c.pieces, c.until, got, c.want)
		}
	}
}

func TestLongStreams(t *testing.T) {
	t.Parallel()
	for _, length := range []int{1, pageSize, pageSize + 1, 7*pageSize + 500} {
		s3 := newS3(t)
		s3.plant("S", 5, 5+length)
		e, err := s3.extent(t.Context(), "S")
		if err != nil || e.First != 5 || e.Next != 5+length || s3.requests > 15 {
			t.Errorf("%d pieces: got %+v, %v after %d requests", length, e, err, s3.requests)
		}
		l, err := s3.Follow(t.Context(), Span{Stream: "S", First: 5, Last: 5}, latest)
		must(t, err)
		if l.Len() != length {
			t.Errorf("followed %d pieces of %d", l.Len(), length)
		}
	}
}

func TestTrim(t *testing.T) {
	t.Parallel()
	s3 := newS3(t)
	s3.plant("current", 0, 1600)
	s3.plant("expired", 0, 10)
	s3.plant("starting", 1500, 1700)
	s3.objects["snapshots/1"], s3.objects[logFolder+"notes.txt"] = []byte{0}, []byte{0}
	must(t, s3.Trim(t.Context(), []Span{{Stream: "current", First: 1550}, {Stream: "current", First: 1500}, {}}, time.UnixMicro(1550)))
	streams, err := s3.Streams(t.Context())
	if err != nil || len(streams) != 2 || streams["current"].First != 1500 || len(s3.objects) != 100+200+2 {
		t.Errorf("got %v, %v and %d objects", streams, err, len(s3.objects))
	}
}
