package luahost

import (
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// staging is an Object that counts what a call writes, as a station does.
type staging struct {
	*fake
	bytes int
}

func (s *staging) charge(n int) error {
	if s.bytes += n; s.bytes > 8<<20 {
		return errs.New(errs.Limit, "staged_limit", "The call would write more than %d bytes.", 8<<20)
	}
	return nil
}

func (s *staging) Set(key string, value []byte) error {
	old, had := s.Get(key)
	n := len(value) - len(old)
	if !had {
		n += len(key) + 64
	}
	if err := s.charge(n); err != nil {
		return err
	}
	return s.fake.Set(key, value)
}

func (s *staging) Log(level storage.Level, message string, fields []byte) error {
	if err := s.charge(len(message) + len(fields) + 64); err != nil {
		return err
	}
	return s.fake.Log(level, message, fields)
}
