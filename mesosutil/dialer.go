package mesosutil

import (
	"context"
	"net"
)

// Dialer connects to a host:port over another network than TCP, such as that of a test in virtual time.
// Every raftstore.Transport is one.
type Dialer interface {
	Dial(ctx context.Context, addr string) (net.Conn, error)
}
