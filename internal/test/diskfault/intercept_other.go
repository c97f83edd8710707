//go:build !linux || portable

package diskfault

import "testing"

// Isolated skips the test.
func Isolated(t *testing.T) bool {
	t.Skip("intercepting system calls needs Linux")
	return false
}
