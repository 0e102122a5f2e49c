//go:build slow || soak

package kernel_test

import "testing"

// TestNoLeakOtherEndings covers the endings that TestNoLeak leaves out.
func TestNoLeakOtherEndings(t *testing.T) { checkLeakPaths(t, endings[2:]) }
