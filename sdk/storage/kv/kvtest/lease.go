package kvtest

import (
	"context"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// checkFrozenWriter checks that an open write transaction does not block a renewal or a takeover, and that it cannot commit after the
// takeover. The previous holder can still call Peek.
func checkFrozenWriter(s *subject) {
	active, ok := s.DB.(kv.SharedDB)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var next kv.DB
	err := active.Update(func(w kv.Writer) error {
		if err := w.Put([]byte("late"), []byte("1")); err != nil {
			return err
		}
		// A database that buffers writes might not start the transaction until the first read.
		if err := w.Range([]byte("a"), []byte("z"), false, func(_, _ []byte) bool { return true }); err != nil {
			return err
		}
		if err := active.Renew(ctx); err != nil {
			s.Errorf("Renew during an Update: %v", err)
		}
		next = s.openActive(ctx)
		return nil
	})
	if next == nil {
		s.Fatalf("Update: %v", err)
	}
	if err == nil {
		s.Errorf("an Update that began before a takeover succeeded after it")
	}
	err = s.try(rows{"late": "2"}, nil, func(kv.Writer) error { return nil })
	if !errs.Is(err, errs.Fenced) {
		s.Errorf("Update after a takeover: got %v, want errs.Fenced", err)
	}
	if err := next.Update(func(w kv.Writer) error { return w.Put([]byte("next"), []byte("3")) }); err != nil {
		s.Errorf("Update by the new holder: %v", err)
	}
	for key, want := range map[string]string{"next": "3", "missing": ""} {
		if got, err := active.Peek(ctx, []byte(key)); err != nil || string(got) != want {
			s.Errorf("Peek(%q) without the lease: got %q, %v; want %q", key, got, err, want)
		}
	}
	s.close()
	s.DB = next
	err = s.View(func(r kv.Reader) error {
		value, err := r.Get([]byte("late"))
		if value != nil {
			s.Errorf("the previous holder stored %q after a takeover", value)
		}
		return err
	})
	if err != nil {
		s.Errorf("View: %v", err)
	}
}

// openActive opens the database and, if the database is shared, acquires its lease.
func (s *subject) openActive(ctx context.Context) kv.DB {
	s.Helper()
	db, err := s.open(s.dir)
	if err != nil {
		s.Fatalf("Open: %v", err)
	}
	if shared, ok := db.(kv.SharedDB); ok {
		if err := storagetest.TakeLease(ctx, shared); err != nil {
			s.Fatalf("acquiring the lease: %v", err)
		}
	}
	return db
}
