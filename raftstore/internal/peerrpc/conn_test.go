package peerrpc

import (
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

func TestOnlyTheChunksOfALargeRequestCountAsProgress(t *testing.T) {
	here, there := net.Pipe()
	defer here.Close()
	go func() { _, _ = io.Copy(io.Discard, there) }() // until here is closed
	var progress atomic.Uint64
	conn := &rpcConn{Conn: progressConn{here, &progress}}
	for _, size := range []int{100, 3*network.WriteChunkSize + 100} {
		if _, err := conn.Write(make([]byte, size)); err != nil {
			t.Fatal(err)
		}
	}
	if got := progress.Load(); got != 3 {
		t.Errorf("the progress is %d, want 3", got)
	}
}
