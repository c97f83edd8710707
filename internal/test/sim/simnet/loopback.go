package simnet

import (
	"fmt"
	"strings"
	"testing/synctest"
	"time"
)

// Loopback returns a process on a new network with the single host 127.0.0.1, for all parts of a test in virtual time
// to share. Call it before anything else registers a cleanup, so that the network is shut down last.
func Loopback(t interface{ Cleanup(func()) }) *Process {
	p := New(1, 50*time.Microsecond).Start("127.0.0.1")
	t.Cleanup(func() {
		p.PowerOff() // clients may have idle connections
		// Virtual time stops with the test, but goroutines of raft and net/http may still be waiting for a timer.
		time.Sleep(time.Minute)
	})
	return p
}

// InVirtualTime reports whether its caller runs within synctest.Test. Package synctest has no function for this, so it
// calls synctest.Wait, which panics outside a bubble.
func InVirtualTime() (inside bool) {
	// Wait also panics if another goroutine is calling it, so the text of the panic decides.
	defer func() {
		inside = !strings.Contains(fmt.Sprint(recover()), "not in a bubble")
	}()
	synctest.Wait()
	return true
}
