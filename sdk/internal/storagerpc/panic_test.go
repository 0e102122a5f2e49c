package storagerpc_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// TestPanicsAreLogged checks that a panic in any storage method is logged with its stack trace and does not stop the
// plugin.
func TestPanicsAreLogged(t *testing.T) {
	log := &safeBuffer{}
	before := slog.Default()
	slog.SetDefault(slog.New(slog.NewTextHandler(log, nil)))
	defer slog.SetDefault(before)
	client := reflect.ValueOf(storagetest.Connect(t, struct{ storage.Storage }{})) // every method dereferences nil
	contract := reflect.TypeFor[storage.Storage]()
	for i := range contract.NumMethod() {
		m := contract.Method(i)
		t.Run(m.Name, func(t *testing.T) {
			log.Reset()
			args := make([]reflect.Value, m.Type.NumIn())
			for i := range args {
				switch in := m.Type.In(i); in {
				case reflect.TypeFor[context.Context]():
					args[i] = reflect.ValueOf(t.Context())
				case reflect.TypeFor[io.Reader]():
					args[i] = reflect.ValueOf(strings.NewReader("x"))
				case reflect.TypeFor[[]storage.Commit]():
					args[i] = reflect.ValueOf(make([]storage.Commit, 1))
				case reflect.TypeFor[plugin.Config]():
					args[i] = reflect.ValueOf(plugin.Config{Station: "s1"})
				default:
					args[i] = reflect.Zero(in)
				}
			}
			client.MethodByName(m.Name).Call(args)
			text := log.String()
			if !strings.Contains(text, "nil pointer") || !strings.Contains(text, m.Name+"(") || !strings.Contains(text, ".go:") {
				t.Errorf("got log %q, want the panic's stack trace", text)
			}
		})
	}
}

// safeBuffer is a bytes.Buffer that is safe for concurrent use.
type safeBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *safeBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *safeBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

func (s *safeBuffer) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.b.Reset()
}
