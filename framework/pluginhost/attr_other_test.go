//go:build unix && !linux

package pluginhost_test

// forgetDeathSignal does nothing, because this system has no parent death signal.
func forgetDeathSignal() error { return nil }
