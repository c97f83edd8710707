package simnet

import (
	"fmt"
	"strings"
	"testing/synctest"
	"time"
)

// Loopback returns a network with the single host 127.0.0.1, for all parts of a test in virtual time to share. Call it
// before anything else registers a cleanup.
func Loopback(t interface{ Cleanup(func()) }) *Process {
	p := New(1, 50*time.Microsecond).Start("127.0.0.1")
	t.Cleanup(func() {
		p.PowerOff()            // clients may have idle connections
		time.Sleep(time.Minute) // virtual time stops with the test, but goroutines of raft and net/http may be waiting for a timer
	})
	return p
}

// InVirtualTime reports whether its caller runs within synctest.Test.
func InVirtualTime() (inside bool) {
	defer func() { // Wait also panics if another goroutine is calling it
		inside = !strings.Contains(fmt.Sprint(recover()), "not in a bubble")
	}()
	synctest.Wait()
	return true
}
