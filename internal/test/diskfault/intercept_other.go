//go:build !linux || portable

package diskfault

import "testing"

// RequireOwnProcess skips the test.
func RequireOwnProcess(t *testing.T) bool {
	t.Skip("intercepting system calls needs Linux")
	return false
}
