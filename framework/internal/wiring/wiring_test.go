package wiring

import (
	"io"
	"testing"
)

type queue struct{ Kernel *int }

type dependencies struct {
	queue
	Output io.Writer
	Check  func()
	Peers  *int `wiring:"optional"`
	Shared bool
}

func TestRequire(t *testing.T) {
	for _, c := range []struct {
		omit func(*dependencies)
		want any
	}{
		{func(*dependencies) {}, nil},
		{func(d *dependencies) { d.Kernel = nil }, "wiring.dependencies.Kernel is not set"},
		{func(d *dependencies) { d.Output = nil }, "wiring.dependencies.Output is not set"},
		{func(d *dependencies) { d.Check = nil }, "wiring.dependencies.Check is not set"},
	} {
		d := dependencies{queue: queue{Kernel: new(int)}, Output: io.Discard, Check: func() {}}
		c.omit(&d)
		func() {
			defer func() {
				if got := recover(); got != c.want {
					t.Errorf("Require panicked with %v, want %v", got, c.want)
				}
			}()
			Require(d)
		}()
	}
}
