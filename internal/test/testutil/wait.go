package testutil

import (
	"time"

	"go.uber.org/goleak"
)

// IgnoreClosing is a goleak option that ignores connections that net/http keeps open for half a second after rejecting a
// request, so that the client can read the reply.
var IgnoreClosing = goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait")

// timeout is reached only if something is wrong. A JVM takes a minute to start on a
// busy machine.
const timeout = 4 * time.Minute

// The pause between two checks grows, because a check often takes a request or a process.
const minPause, maxPause = 2 * time.Millisecond, 50 * time.Millisecond

// T is the part of testing.TB that a wait needs.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// WaitUntil polls ok until it returns true, and fails the test after four minutes. what completes "waited in vain for".
func WaitUntil(t T, what string, ok func() bool) {
	t.Helper()
	for began := time.Now(); !ok(); {
		waited := time.Since(began)
		if waited > timeout {
			t.Fatalf("waited in vain for %s", what)
		}
		time.Sleep(min(max(waited/20, minPause), maxPause))
	}
}
