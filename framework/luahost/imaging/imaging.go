// Package imaging inspects and resizes untrusted images with bounded memory, concurrency and time. See DESIGN.md.
package imaging

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"runtime/metrics"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
)

// Limits on individual images and on concurrent work across the process.
const (
	MaxPixels  = 70_000_000 // pixels in a source image
	MaxSide    = 30_000     // width or height of a source image or a result
	MaxScans   = 100        // scans in a JPEG file; encoders write about 10, and each scan is a pass over the whole image
	MaxResult  = 16 << 20   // bytes in an encoded result
	MaxMemory  = 256 << 20  // bytes that all running tasks can use together
	MaxWaiters = 200        // tasks in each of the two queues
	MaxWorkers = 4          // running tasks of each queue
)

var (
	// Inspection has its own queue so that an image can be rejected without waiting for other images to be resized.
	inspecting = fairqueue.New(MaxWorkers, MaxWaiters)
	resizing   = fairqueue.New(max(1, min(MaxWorkers, runtime.GOMAXPROCS(0)/2)), MaxWaiters)
	memory     = semaphore.NewWeighted(MaxMemory)
)

// Source opens an encoded image. It must provide the same content each time.
type Source = func(ctx context.Context) (io.ReadCloser, error)

// Task is an operation on one image. Call Admit and then Run. Always call Close, even after an error. A Task is not safe for concurrent
// use.
type Task[T any] struct {
	source   Source
	queue    *fairqueue.Queue
	memory   int64
	work     func(ctx context.Context, r *bufio.Reader) (T, error)
	admitted bool // the task holds a slot and its memory, and has not started
}

// Admit waits until the task can run. Waiting tasks are scheduled fairly across objects and clients. Admit returns
// errs.Busy if the queue is full or if ctx is done before the task is admitted.
func (t *Task[T]) Admit(ctx context.Context, caller fairqueue.Caller) error {
	if t.queue.Acquire(ctx, caller) != nil {
		return busy()
	}
	// Use TryAcquire first so that a task that does not have to wait is admitted even if ctx is already done.
	if t.memory > 0 && !memory.TryAcquire(t.memory) && memory.Acquire(ctx, t.memory) != nil {
		t.queue.Release()
		return busy()
	}
	t.admitted = true
	return nil
}

// Close releases the resources of a task that was admitted but has not run.
func (t *Task[T]) Close() {
	if t.admitted {
		t.admitted = false
		t.release()
	}
}

func (t *Task[T]) release() {
	memory.Release(t.memory)
	t.queue.Release()
}

// Run performs an admitted task. It returns errs.Refused if the image is invalid or too large. Any other error comes from the source or
// from ctx. Run returns as soon as ctx is done, but the task keeps running and holds its resources until it reaches its next read, write or
// strip of pixels.
func (t *Task[T]) Run(ctx context.Context) (T, error) {
	var result T
	done := make(chan error, 1)
	t.admitted = false
	go func() {
		var err error
		result, err = t.perform(ctx)
		done <- err
		collectGarbage(t.memory)
		t.release()
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		var zero T
		return zero, ctx.Err()
	}
}

// collectGarbage frees the memory of a large task before that memory is granted to the next task. Without a forced collection, the heap
// could grow by twice MaxMemory. Collections become more expensive as the heap grows, so collectGarbage forces one only if the task used a
// large share of the heap.
func collectGarbage(used int64) {
	if used < 48<<20 {
		return
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	if uint64(used) > live[0].Value.Uint64()/4 {
		runtime.GC()
	}
}

// perform opens the source, runs the work function and classifies its error.
func (t *Task[T]) perform(ctx context.Context) (result T, err error) {
	file, err := t.source(ctx)
	if err != nil {
		return result, err
	}
	defer file.Close() //nolint:errcheck // read-only
	r := &sourceReader{ctx: ctx, r: file}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
		switch {
		case err == nil, errs.Is(err, errs.Refused):
		case ctx.Err() != nil:
			err = ctx.Err()
		case r.err != nil:
			err = r.err
		default:
			e := badImage("The image is damaged or uses a feature that is not supported. Save it again as a JPEG or PNG file.")
			e.Op, e.Err = "imaging", err
			err = e
		}
	}()
	return t.work(ctx, bufio.NewReaderSize(r, 32<<10))
}

// sourceReader stops reading when its context is done. It records any read error because a decoder might misreport the error as invalid
// data.
type sourceReader struct {
	ctx context.Context
	r   io.Reader
	err error
}

func (s *sourceReader) Read(p []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := s.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}

func busy() error {
	return &errs.Error{
		Kind:       errs.Busy,
		RetryAfter: 5 * time.Second,
		Message:    "Too many images are being processed at the moment. Please try again later.",
	}
}

func badImage(message string) *errs.Error {
	e := errs.New(errs.Refused, "bad_image", "%s", message)
	e.Status = 422
	return e
}

func tooLarge(format string, args ...any) *errs.Error {
	e := errs.New(errs.Refused, "image_too_large", format, args...)
	e.Status = 413
	return e
}

// checkMemory returns an error if a task on the image needs so much memory that it could never be admitted.
func checkMemory(info Info, need int64) error {
	if need <= MaxMemory {
		return nil
	}
	return tooLarge("Processing this image of %d × %d pixels would take more than %s of memory. Use a smaller image.",
		info.Width, info.Height, textutil.Size(MaxMemory))
}
