package plugintest

import (
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Beside runs work while several goroutines call look repeatedly. It returns the first error from look.
func Beside(work func(), look func() error) (err error) {
	var done atomic.Bool
	var lookers errgroup.Group
	for range 4 {
		lookers.Go(func() error {
			for !done.Load() {
				began := time.Now()
				if err := look(); err != nil {
					return err
				}
				time.Sleep(time.Since(began)) // leave CPU time for work
			}
			return nil
		})
	}
	defer func() { // also runs if work calls Fatal
		done.Store(true)
		err = lookers.Wait()
	}()
	work()
	return nil
}
