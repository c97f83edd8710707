package network

import (
	"net"
	"testing"
)

// The leader's condition asks the liveness monitor, which hangs up while it holds its own lock.
func TestTheConditionOfHangUpMayTakeOtherLocks(t *testing.T) {
	conn, _ := net.Pipe()
	m := &Mux{conns: map[net.Conn]Connection{conn: {}}}
	m.Disconnect(func(Connection) bool {
		if !m.mu.TryLock() {
			t.Fatal("the condition runs while the Mux is locked")
		}
		m.mu.Unlock()
		return true
	})
}
