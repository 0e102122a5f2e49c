package timeutil

import (
	"context"
	"sync"
)

// Background runs each loop in a goroutine. The stop function cancels their context and waits for them to return.
func Background(ctx context.Context, loops ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, loop := range loops {
		running.Go(func() { loop(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// Wake signals the loop that receives from c, unless a signal is already pending. It never blocks. c must have a buffer.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
