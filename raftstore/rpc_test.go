package raftstore_test

import (
	"io"
	"net"
	"net/rpc"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// callRPC calls a node as another node would.
func callRPC(t *testing.T, addr, method string, q peerrpc.Request) peerrpc.Reply {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	// Kind, protocol version, caller, expected node (any), cluster (any), end of an
	// empty log.
	if _, err := conn.Write(append([]byte{'C', 2, 2, 'n', '1', 0, 0}, make([]byte, 16)...)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	client := rpc.NewClient(conn)
	defer client.Close()
	var r peerrpc.Reply
	if err := client.Call(method, &q, &r); err != nil {
		t.Fatalf("call %s: %v", method, err)
	}
	return r
}
