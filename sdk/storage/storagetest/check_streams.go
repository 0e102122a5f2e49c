package storagetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"strings"
	"testing/iotest"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// noUpload checks that a commit is rejected with the code no_upload.
func (s *subject) noUpload(what string, c storage.Commit) {
	s.Helper()
	err := s.commit(c)[0]
	if !errs.Is(err, invalid) || errs.From(err).CodeOf() != "no_upload" {
		s.Errorf("%s: got %v, want errs.Invalid with the code no_upload", what, err)
	}
}

// checkUploads checks that an upload can be used only once, only for the object that owns it, and only until the upload is
// dropped or the store is closed.
func checkUploads(s *subject) {
	first := s.upload("one")
	s.must(s.make("a", 1, withFiles(s.put("f", first))), s.make("b", 1))
	u := s.upload("two")
	altered := func(f func(*storage.FileChange)) storage.Commit {
		c := s.put("f", u)
		f(&c)
		return s.make("a", 2, withFiles(c))
	}
	s.noUpload("commit of an unknown upload", altered(func(c *storage.FileChange) { c.Upload = "999999-7" }))
	s.noUpload("commit with a path as the upload ID", altered(func(c *storage.FileChange) { c.Upload = "../f" }))
	s.noUpload("commit with an empty upload ID", altered(func(c *storage.FileChange) { c.Upload = "" }))
	s.noUpload("commit of an upload that was already used", s.make("a", 2, withFiles(s.put("g", first))))
	s.noUpload("commit with the wrong hash", altered(func(c *storage.FileChange) { c.Hash = first.Hash }))
	s.noUpload("commit with the wrong size", altered(func(c *storage.FileChange) { c.Size++ }))
	s.noUpload("commit that uses an upload twice", s.make("a", 2, withFiles(s.put("f", u), s.put("g", u))))
	s.noUpload("commit of another object's upload", s.make("b", 2, withFiles(s.put("f", u))))
	// None of these commits consumed the upload. An out-of-sequence commit must not consume it either.
	s.rejected("sequence 3 after 1", s.make("a", 3, withFiles(s.put("f", u))), outOfSequence)
	s.drop("b", u.ID)
	s.must(s.make("a", 2, withFiles(s.put("f", u))))
	for _, upload := range []string{u.ID, "77-77", "", "../x"} {
		s.drop("a", upload)
	}
	dropped, left := s.upload("three"), s.upload("four")
	s.drop("a", dropped.ID)
	s.noUpload("commit of a dropped upload", s.make("a", 3, withFiles(s.put("f", dropped))))
	s.uploadNotFound("another object's upload", "b", left.ID)
	for _, upload := range []string{u.ID, dropped.ID, "", "none", "../a", "9-9"} {
		s.uploadNotFound("a used, dropped or unknown upload", "a", upload)
	}
	s.verifyDurable()
	s.noUpload("commit of an upload from before reopening", s.make("a", 3, withFiles(s.put("f", left))))
	s.uploadNotFound("an upload from before reopening", "a", left.ID)
	_, err := s.WriteFile(s.ctx, "../a", strings.NewReader(""))
	s.kind("WriteFile with a path as the object ID", err, invalid)
}

func (s *subject) drop(object id.Object, upload string) {
	s.Helper()
	if err := s.DropUpload(s.ctx, object, upload); err != nil {
		s.Errorf("DropUpload %q: %v", upload, err)
	}
}

func (s *subject) uploadNotFound(what string, object id.Object, upload string) {
	s.Helper()
	_, _, err := s.ReadUpload(s.ctx, object, upload)
	s.kind("ReadUpload of "+what, err, notFound)
}

// checkOpenReaders checks that an open reader returns all its data even if the source is changed or removed, and that
// readers closed early leak nothing.
func checkOpenReaders(s *subject) {
	old, dropped := strings.Repeat("old", 1<<20), strings.Repeat("dropped", 1<<18)
	s.must(s.make("a", 1, withFiles(s.put("f", s.upload(old)), s.put("g", s.upload(old)))))
	used, other := s.upload(old), s.upload(dropped)
	_, f, err1 := s.ReadFile(s.ctx, "a", "f", 0)
	_, g, err2 := s.ReadFile(s.ctx, "a", "g", 0)
	_, u, err3 := s.ReadUpload(s.ctx, "a", used.ID)
	_, d, err4 := s.ReadUpload(s.ctx, "a", other.ID)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		s.Fatalf("opening the readers: %v", err)
	}
	readers := map[string]io.ReadCloser{"a replaced file": f, "a deleted file": g, "a used upload": u, "a dropped upload": d}
	head := make([]byte, 3)
	for what, r := range readers {
		if _, err := io.ReadFull(r, head); err != nil {
			s.Fatalf("reading %s: %v", what, err)
		}
	}
	s.must(s.make("a", 2, withFiles(s.put("f", used), s.remove("g"))))
	s.drop("a", other.ID)
	s.must(s.make("a", 3, withFiles(s.put("f", s.upload("new")))))
	for what, r := range readers {
		want := old
		if r == d {
			want = dropped
		}
		if s.read(what, r, nil) != want[3:] {
			s.Errorf("the reader for %s did not return the content as it was when the reader was opened", what)
		}
	}

	before := runtime.NumGoroutine()
	s.must(s.make("a", 4, withFiles(s.put("f", s.upload(old)))))
	for range 200 {
		_, r, err := s.ReadFile(s.ctx, "a", "f", 0)
		if err == nil {
			_, err = io.ReadFull(r, head)
		}
		if err == nil {
			err = r.Close()
		}
		if err != nil {
			s.Fatalf("closing a reader early: %v", err)
		}
	}
	for deadline := time.Now().Add(s.timeout); runtime.NumGoroutine() > before+50; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			s.Fatalf("closed readers leaked goroutines: %d are running, up from %d", runtime.NumGoroutine(), before)
		}
	}
	s.verifyDurable()
}

// failing returns a reader that yields n bytes and then err.
func failing(n int, err error) io.Reader {
	return io.MultiReader(bytes.NewReader(make([]byte, n)), iotest.ErrReader(err))
}

// readerFunc adapts a function to io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// checkReaderError checks that the store returns a reader's error unchanged and keeps no partial data.
func checkReaderError(s *subject) {
	slow := errs.New(errs.BodyTimeout, "slow", "The upload was too slow.")
	for _, size := range []int{0, 10, 3 << 20} {
		_, err := s.WriteFile(s.ctx, "a", failing(size, slow))
		if !errs.Is(err, errs.BodyTimeout) || errs.From(err).CodeOf() != "slow" {
			s.Errorf("WriteFile returned %v, want the reader's error unchanged", err)
		}
		if _, err = s.WriteFile(s.ctx, "a", failing(size, io.ErrUnexpectedEOF)); !errors.Is(err, io.ErrUnexpectedEOF) {
			s.Errorf("WriteFile from a reader truncated after %d bytes: got %v, want io.ErrUnexpectedEOF", size, err)
		}
	}
	ctx, cancel := context.WithCancel(s.ctx)
	cancel()
	if _, err := s.WriteFile(ctx, "a", strings.NewReader("x")); err == nil {
		s.Errorf("WriteFile succeeded with a canceled context")
	}
}

// checkImport checks that a failed import leaves nothing behind and can be retried immediately.
func checkImport(s *subject) {
	s.must(s.make("a", 1, withVersion(1, "return 1"), withFiles(s.put("f", s.upload("some bytes\x00\xff")), s.remove("g"))),
		s.make("a", 2, withState(s.unset("gone"))))
	archive := s.export("a")
	try := func(what string, r io.Reader, want ...errs.Kind) {
		s.Helper()
		_, err := s.Import(s.ctx, "b", r)
		if !errs.Is(err, want[0]) && !errs.Is(err, want[len(want)-1]) {
			s.Errorf("Import %s: got %v, want an error of kind %v", what, err, want)
		}
	}
	for n := 0; n < len(archive)-1024; n += len(archive) / 9 {
		try("of a truncated archive", strings.NewReader(archive[:n]), invalid, errs.Corrupt)
	}
	for at := 600; at < len(archive)-1024; at += 331 {
		if bad := []byte(archive); bad[at] != 0 { // skip padding
			bad[at] ^= 4
			try("with a flipped bit", bytes.NewReader(bad), invalid, errs.Corrupt)
		}
	}
	for _, what := range []string{"return 1", "some bytes", "entry 2"} {
		try("with the modified text "+what, strings.NewReader(strings.Replace(archive, what, strings.ToUpper(what), 1)), errs.Corrupt)
	}
	try("with trailing data", strings.NewReader(archive+"more"), errs.Corrupt)
	tooLarge := iotest.ErrReader(errs.New(errs.TooLarge, "", "too much"))
	try("from a reader that fails at the end of the archive", io.MultiReader(strings.NewReader(archive), tooLarge), errs.TooLarge)
	half := archive[:len(archive)/2]
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	ends := readerFunc(func([]byte) (int, error) {
		cancel()
		return 0, ctx.Err()
	})
	if _, err := s.Import(ctx, "b", io.MultiReader(strings.NewReader(half), ends)); err == nil {
		s.Errorf("Import succeeded although it was canceled halfway")
	}
	s.verify("after failed imports")
	try("from a reader that fails halfway", io.MultiReader(strings.NewReader(half), tooLarge), errs.TooLarge)
	s.imported("b", archive, model{"b": s.model["a"]})
	try("over an existing object", strings.NewReader(archive), errs.Conflict)
	_, err := s.Import(s.ctx, "not an id", strings.NewReader(archive))
	s.kind("Import with an invalid object ID", err, invalid)
	if r, err := s.Export(s.ctx, "a"); err != nil || r.Close() != nil {
		s.Errorf("closing an export without reading it: %v", err)
	}
	s.reopen()
	s.must(s.make("b", 3))
	s.equal("files of an imported object", s.whole("b", 9).Files, s.whole("a", 9).Files)
}

// checkImportOverDeleted checks that an import can replace only a deleted object, and that the import restores none of that
// object's data.
func checkImportOverDeleted(s *subject) {
	s.must(s.make("a", 1, withVersion(1, "return 1"), withFiles(s.put("f", s.upload("a")))),
		s.make("a", 2, withVersion(4, "return 4"), withState(s.unset("gone"))))
	whole := s.export("a")
	after := func(a archive.After) string {
		var b strings.Builder
		if err := archive.WriteAfter(&b, a); err != nil {
			s.Fatalf("WriteAfter: %v", err)
		}
		return b.String() + whole
	}
	conflicts := func(what string, a archive.After) {
		s.Helper()
		_, err := s.Import(s.ctx, "b", strings.NewReader(after(a)))
		s.kind("Import "+what, err, errs.Conflict)
	}
	s.must(s.make("b", 1, withVersion(1, "return 'b'")), s.make("b", 2, withVersion(2, "return 'c'")))
	conflicts("over an existing object", archive.After{Incarnation: 3, Sequence: 2, Head: 2})
	s.must(s.make("b", 3, withIncarnation(2), withState(), withEntries(), withDue(soon)))
	conflicts("that reuses the deleted object's incarnation", archive.After{Incarnation: 2, Sequence: 3, Head: 2})
	conflicts("that reuses the deleted object's sequence number", archive.After{Incarnation: 3, Sequence: 2, Head: 2})
	_, err := s.Import(s.ctx, "b", strings.NewReader(whole))
	s.kind("Import over a deleted object without after.tsv", err, errs.Conflict)
	s.verify("after rejected imports")

	last := archive.After{Incarnation: 3, Sequence: 3, Head: 2, Position: 7}
	i, err := s.Import(s.ctx, "b", strings.NewReader(after(last)))
	if err != nil {
		s.Fatalf("Import over a deleted object: %v", err)
	}
	want := s.whole("a", 100)
	want.Object.Object, want.Incarnation, want.Sequence, want.Position, want.Head, want.Due = "b", 3, 4, 7, 6, storage.Held
	want.Versions[0].Number, want.Versions[1].Number = 6, 3
	for _, when := range []string{"before reopening", "after reopening"} {
		got := s.whole("b", 100)
		want.Boot, want.Entries, got.Entries = got.Boot, 0, 0
		s.equal("imported object "+when, got, want)
		s.equal("result of Import", i, got.ObjectInfo)
		s.reopen()
	}
	s.verifyHeld("b", s.make("b", 5, withIncarnation(3), withPosition(8), withVersion(7, "return 7"), withDue(soon)))
	delete(s.model, "b") // the model does not support imports
}
