package plugintest

import (
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Concurrently calls the work function while several goroutines call read repeatedly. It returns the first error from read.
func Concurrently(work func(), read func() error) (err error) {
	var done atomic.Bool
	var readers errgroup.Group
	for range 4 {
		readers.Go(func() error {
			for !done.Load() {
				began := time.Now()
				if err := read(); err != nil {
					return err
				}
				time.Sleep(time.Since(began)) // leave CPU time for the work function
			}
			return nil
		})
	}
	defer func() { // also runs if work calls Fatal
		done.Store(true)
		err = readers.Wait()
	}()
	work()
	return nil
}
