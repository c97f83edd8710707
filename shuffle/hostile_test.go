//go:build linux && !portable

package shuffle_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shufflewire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle"
)

func rpcHead(length int64) []byte {
	p := binary.BigEndian.AppendUint64(nil, uint64(length))
	p = append(p, byte(shufflewire.RPCRequest))
	return binary.BigEndian.AppendUint64(p, 42)
}

func TestOpenStreamsAreBounded(t *testing.T) {
	s := start(t, func(c *shuffle.Config) { c.MaxOpenChunks = 1000; c.MemoryBytes = 128 << 10 })
	c := dial(t, s, nil)
	open := shufflewire.NewFetchShuffleBlocks("app", "1", 0, []int64{0}, [][]int32{make([]int32, 400)}, false)
	for range 2 {
		if _, err := c.Open(open); err != nil {
			t.Fatal(err)
		}
	}
	_, err := c.Open(open)
	wantFailure(t, err, "maxOpenChunks")
	testutil.WaitUntil(t, "all connections together hit the budget", func() bool {
		_, err := dial(t, s, nil).Open(open)
		if err == nil {
			return false
		}
		wantFailure(t, err, "no memory left for large requests")
		return true
	})
	c.Close()
	testutil.WaitUntil(t, "a closed connection releases its share", func() bool {
		_, err := dial(t, s, nil).Open(open)
		return err == nil
	})
}

func TestHalfOpenAndSlowPeersAreDropped(t *testing.T) {
	const idle = 10 * time.Second
	cfg := shuffle.DefaultConfig()
	cfg.Addr, cfg.IdleTimeout = "127.0.0.1:0", idle
	s, err := shuffle.New(cfg) // never serves, so its clock sees only virtual time
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	e := newExecutor(t, "app", "1")
	e.output(0, 0, 64<<20)
	if _, err := shuffle.Register(s, e.app, e.id, e.loc.Dirs); err != nil {
		t.Fatal(err)
	}
	for name, behave := range map[string]func(*testing.T, *blockClient){
		"silent":       func(*testing.T, *blockClient) {},
		"half a frame": func(_ *testing.T, c *blockClient) { c.Write(rpcHead(1000)) },
		"a frame drawn out": func(_ *testing.T, c *blockClient) {
			for c.Write(rpcHead(1 << 20)); c.Write([]byte{0}) == nil; time.Sleep(idle / 64) {
			}
		},
		"reads nothing of its response": func(t *testing.T, c *blockClient) {
			h, err := c.Open(shufflewire.NewFetchShuffleBlocks("app", "1", 0, []int64{0}, [][]int32{{0}}, false))
			if err != nil {
				t.Fatal(err)
			}
			c.Send(shufflewire.Frame{Type: shufflewire.ChunkFetchRequest, StreamID: h.StreamID})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // the pipe's clock stands still while any goroutine works
				began := time.Now()
				ours, theirs := net.Pipe()
				defer ours.Close()
				ended := make(chan time.Duration, 1)
				go func() { shuffle.ServeConn(s, theirs); ended <- time.Since(began) }()
				behave(t, newBlockClient(ours, 4<<10, 1<<20))
				if took := <-ended; took != idle {
					t.Errorf("dropped after %v", took)
				}
			})
		})
	}
	t.Run("reads nothing of a block sent by the kernel", func(t *testing.T) {
		l, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections into its queue
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		nc, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		if err := shuffle.SendBlock(s, nc, 10*time.Millisecond, e.loc); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("SendBlock to a peer that does not read = %v, want os.ErrDeadlineExceeded", err)
		}
	})
}

func TestBlocksInFlightAreBounded(t *testing.T) {
	s := start(t, func(c *shuffle.Config) { c.MaxChunksInFlight = 1 })
	e := newExecutor(t, "app", "1")
	stuck, other := dial(t, s, nil), dial(t, s, nil)
	e.register(stuck)
	e.output(0, 0, 64<<20)
	fetch := shufflewire.NewFetchShuffleBlocks("app", "1", 0, []int64{0}, [][]int32{{0}}, false)
	for i, c := range []*blockClient{stuck, other} {
		h, err := c.Open(fetch)
		if err != nil {
			t.Fatal(err)
		}
		c.Send(shufflewire.Frame{Type: shufflewire.ChunkFetchRequest, StreamID: h.StreamID})
		if i == 0 {
			testutil.WaitUntil(t, "the first block is being sent", func() bool { return metric(s, "ha_dispatcher_shuffle_chunks_in_flight") == "1" })
		}
	}
	if _, err := other.Next(); err != io.EOF {
		t.Errorf("a block beyond the limit: %v, want the connection closed", err)
	}
}

func TestConnectionsAreBounded(t *testing.T) {
	s := start(t, func(c *shuffle.Config) { c.MaxConnections = 1 })
	first := dial(t, s, nil)
	e := newExecutor(t, "app", "1")
	e.register(first)
	if f, err := dial(t, s, nil).Next(); err == nil {
		t.Errorf("second connection: %+v", f)
	}
	e.register(first)
	first.Close()
	testutil.WaitUntil(t, "there is room again", func() bool {
		_, err := dial(t, s, nil).RPC(shufflewire.GetLocalDirs{AppID: "app", ExecIDs: []string{"1"}})
		return err == nil
	})
}

// Clients that send a part of a large request and stop occupy all memory for such
// requests. They lose their connections as soon as somebody else needs it.
func TestHalfSentRequestsLockNobodyOut(t *testing.T) {
	testutil.Slow(t)
	s := start(t, func(c *shuffle.Config) { c.MemoryBytes = 1 << 20 })
	for range 40 {
		c := dial(t, s, nil)
		c.Write(rpcHead(1 << 20))
		c.Write(make([]byte, 10<<10))
	}
	testutil.WaitUntil(t, "the memory to be in use",
		func() bool { return metric(s, "ha_dispatcher_shuffle_request_memory_bytes") == "524288" })
	e := newExecutor(t, "app", "1")
	e.register(dial(t, s, nil))
	large := shufflewire.RemoveBlocks{AppID: "app", ExecID: "1", BlockIDs: slices.Repeat([]string{"rdd_1_1"}, 20_000)}
	testutil.WaitUntil(t, "a large request to be served", func() bool {
		_, err := dial(t, s, nil).RPC(large)
		return err == nil
	})
}

func TestOneRequestCannotAskForEverything(t *testing.T) {
	s := start(t, nil)
	e := newExecutor(t, "app", "1")
	c := dial(t, s, nil)
	e.register(c)
	_, err := c.RPC(shufflewire.GetLocalDirs{AppID: "app", ExecIDs: slices.Repeat([]string{"1"}, 10_001)})
	wantFailure(t, err, "at most 10000 executors")
	if _, err := c.RPC(shufflewire.GetLocalDirs{AppID: "app", ExecIDs: slices.Repeat([]string{"1"}, 10_000)}); err != nil {
		t.Error(err)
	}
	testutil.WaitUntil(t, "no memory to be occupied", func() bool { return metric(s, "ha_dispatcher_shuffle_request_memory_bytes") == "0" })
	c.Write(rpcHead(17 << 20))
	f, err := c.Next()
	assert.ErrorIs(t, "reading the answer to a huge request", err, nil)
	assert.Equal(t, "the type of the answer to a huge request", f.Type, shufflewire.RPCFailure)
	assert.Equal(t, "the request ID in the answer to a huge request", f.RequestID, 42)
	assert.Contains(t, f.Error, "Too large frame")
	if _, err := c.Next(); err != io.EOF {
		t.Errorf("after a huge request: %v, want the end", err)
	}
}

func TestOneWayMessagesReleaseTheirMemory(t *testing.T) {
	s := start(t, nil)
	c := dial(t, s, nil)
	newExecutor(t, "app", "1").register(c)
	large := shufflewire.AppendMessage(nil, shufflewire.GetLocalDirs{AppID: "app", ExecIDs: slices.Repeat([]string{"1"}, 10_000)})
	for range 3 {
		if err := c.Send(shufflewire.Frame{Type: shufflewire.OneWayMessage, Body: large}); err != nil {
			t.Fatal(err)
		}
	}
	// Messages are handled in order, so this response shows that the others are done.
	if _, err := c.RPC(shufflewire.GetLocalDirs{AppID: "app", ExecIDs: []string{"1"}}); err != nil {
		t.Fatal(err)
	}
	testutil.WaitUntil(t, "no memory to be occupied", func() bool { return metric(s, "ha_dispatcher_shuffle_request_memory_bytes") == "0" })
}

// FuzzConnection sends a service arbitrary input from a hostile client. The
// service must neither crash nor hang, and the connection must end when the
// input does.
func FuzzConnection(f *testing.F) {
	f.Add(shufflewire.AppendFrame(nil, shufflewire.Frame{Type: shufflewire.RPCRequest, Body: shufflewire.AppendMessage(nil,
		shufflewire.OpenBlocks{AppID: "app", ExecID: "1", BlockIDs: shufflewire.NewStringList("shuffle_0_0_0")})}))
	f.Add(shufflewire.AppendFrame(nil, shufflewire.Frame{Type: shufflewire.RPCRequest,
		Body: shufflewire.AppendMessage(nil, shufflewire.NewFetchShuffleBlocks("app", "1", 0, []int64{0}, [][]int32{{0, 1}}, true))}))
	f.Add(shufflewire.AppendFrame(nil, shufflewire.Frame{Type: shufflewire.ChunkFetchRequest, StreamID: 1}))
	f.Add(shufflewire.AppendFrame(nil, shufflewire.Frame{Type: shufflewire.StreamRequest, Stream: "1_0"}))
	f.Add(shufflewire.AppendFrame(nil,
		shufflewire.Frame{Type: shufflewire.OneWayMessage, Body: shufflewire.AppendMessage(nil, shufflewire.Heartbeat{AppID: "app"})}))
	f.Add(rpcHead(1 << 40))
	s := start(f, func(c *shuffle.Config) { c.MaxRequestBytes = 64 << 10 })
	setup := dial(f, s, nil)
	e := newExecutor(f, "app", "1")
	e.register(setup)
	e.output(0, 0, 10, 20)
	f.Fuzz(func(t *testing.T, p []byte) {
		nc, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		nc.SetDeadline(time.Now().Add(time.Minute))
		nc.Write(p)
		nc.(*net.TCPConn).CloseWrite()
		if _, err := io.Copy(io.Discard, nc); err != nil && context.Cause(t.Context()) == nil && !strings.Contains(err.Error(), "reset") {
			t.Fatalf("the connection does not end: %v", err)
		}
	})
}

func TestAResponseWithLocalDirsIsBounded(t *testing.T) {
	c := dial(t, start(t, func(c *shuffle.Config) { c.MaxRequestBytes = 4096 }), nil)
	newExecutor(t, "app", "1").register(c)
	_, err := c.RPC(shufflewire.GetLocalDirs{AppID: "app", ExecIDs: slices.Repeat([]string{"1"}, 100)})
	assert.ErrorContains(t, err, "would exceed 4096 bytes")
}
