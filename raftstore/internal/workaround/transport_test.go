package workaround

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// loopback is a raft.StreamLayer whose dials lead back to itself.
type loopback chan net.Conn

func (l loopback) Addr() net.Addr { return &net.TCPAddr{} }
func (l loopback) Close() error   { close(l); return nil }

func (l loopback) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l loopback) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	client, server := net.Pipe()
	l <- server
	return client, nil
}

// connectTo returns a transport and a pipeline to a follower, which reports whether it accepts each message.
func connectTo(t *testing.T, follower func(*raft.AppendEntriesRequest) bool) (Transport, raft.AppendPipeline) {
	t.Helper()
	node := raftnode.New("leader", slog.New(slog.DiscardHandler), nil)
	trans := NewTransport(node, Config{
		Log: raft.NewInmemStore(), Stream: make(loopback), Timeout: time.Minute, Lease: time.Minute, CommitTimeout: 10 * time.Millisecond,
		OnAck: func(string, format.Position) {},
	})
	trans.isLeaderInTerm = func(uint64) bool { return true }
	trans.commitIndex = func() uint64 { return 0 }
	t.Cleanup(func() { trans.CloseStreams(); trans.Close() })
	go func() {
		for {
			select {
			case rpc := <-trans.NetworkTransport.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{Success: follower(rpc.Command.(*raft.AppendEntriesRequest))}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	pipe, err := trans.AppendEntriesPipeline("follower", "follower")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pipe.Close() })
	return trans, pipe
}

// raft reads no more responses after a rejection, but may still send requests.
func TestAPipelineDoesNotBlockOnUnreadResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, pipe := connectTo(t, func(*raft.AppendEntriesRequest) bool { return false })
		defer time.AfterFunc(time.Hour, func() { pipe.Close() }).Stop()
		for i := range 4 {
			if _, err := pipe.AppendEntries(&raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{}); err != nil {
				t.Fatalf("request %d blocked until it failed with %q, want it to be sent", i+1, err)
			}
		}
	})
}

func TestLargeAppendsAreSplit(t *testing.T) {
	type message struct{ after, entries, commit uint64 }
	var got []message
	trans, pipe := connectTo(t, func(q *raft.AppendEntriesRequest) bool {
		got = append(got, message{q.PrevLogEntry, uint64(len(q.Entries)), q.LeaderCommitIndex})
		return true
	})
	q := &raft.AppendEntriesRequest{LeaderCommitIndex: 9}
	for i, size := range []int{maxAppendBytes - 1, 1, 1, maxAppendBytes + 1} {
		q.Entries = append(q.Entries, &raft.Log{Index: uint64(i + 1), Term: 1, Data: make([]byte, size)})
	}
	want := []message{{0, 2, 2}, {2, 1, 3}, {3, 1, 4}}
	if err := trans.AppendEntries("follower", "follower", q, &raft.AppendEntriesResponse{}); err != nil || !slices.Equal(got, want) {
		t.Errorf("a call sent %+v (%v), want %+v", got, err, want)
	}

	got = nil
	_, err := pipe.AppendEntries(q, &raft.AppendEntriesResponse{})
	if err != nil {
		t.Fatal(err)
	}
	if err := (<-pipe.Consumer()).Error(); err != nil || !slices.Equal(got, want[:1]) {
		t.Errorf("the pipeline sent %+v (%v), want %+v", got, err, want[:1])
	}
	if len(q.Entries) != 2 {
		t.Errorf("raft was told that the pipeline sent %d entries, want 2", len(q.Entries))
	}
}

func TestRaftIsToldOnlyOfThePartsThatAFollowerHasStored(t *testing.T) {
	large := make([]byte, maxAppendBytes)
	for parts := range uint64(2) {
		trans, _ := connectTo(t, func(q *raft.AppendEntriesRequest) bool { return q.PrevLogEntry != parts })
		var stored uint64
		trans.cfg.OnAck = func(_ string, end format.Position) { stored = end.Index }
		q := raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 1, Term: 1, Data: large[:1]}, {Index: 2, Term: 1, Data: large}}}
		var r raft.AppendEntriesResponse
		err := trans.sendInParts(follower{}, &q, &r)
		assert.ErrorIs(t, fmt.Sprintf("sending when %v parts are stored", parts), err, nil)
		assert.Equal(t, "the number of parts recorded as stored", stored, parts)
		assert.Equal(t, fmt.Sprintf("the success when %v parts are stored", parts), r.Success, parts > 0)
		if r.Success && len(q.Entries) != 1 {
			t.Errorf("the entries reported as a success when %v parts are stored: got %v, want 1", parts, len(q.Entries))
		}
	}
}

// Its log and its snapshots may already be those of its successor.
func TestAFormerLeaderSendsNothing(t *testing.T) {
	trans, _ := connectTo(t, func(*raft.AppendEntriesRequest) bool { return true })
	trans.isLeaderInTerm = func(uint64) bool { return false }
	trans.cfg.Snapshots = snapshotAt(t, 5)
	pipe, err := trans.AppendEntriesPipeline("follower", "follower")
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	_, err = pipe.AppendEntries(&raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
	for what, err := range map[string]error{
		"an append":   err,
		"a heartbeat": trans.AppendEntries("follower", "follower", &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{}),
		"a snapshot":  trans.sendLatestSnapshot(follower{}, raft.InstallSnapshotRequest{}, &raft.InstallSnapshotResponse{}),
	} {
		if !errors.Is(err, errNotLeading) {
			t.Errorf("%s: got the error %v, want %v", what, err, errNotLeading)
		}
	}
}

func TestAMessageMayOutlastTheTimeoutWhileItMovesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := make(loopback, 1)
		conn, _ := chunkedStream{StreamLayer: stream, chunksSent: new(atomic.Uint64)}.Dial("follower", time.Second)
		const size, steps = 64 << 10, 4
		go func() {
			far := <-stream
			for range steps {
				time.Sleep(time.Second / 2)
				io.CopyN(io.Discard, far, size)
			}
		}()
		conn.SetDeadline(time.Now().Add(time.Second))
		if n, err := conn.Write(make([]byte, steps*size+1)); n != steps*size || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("sent %d bytes (%v), want a timeout only after the %d that the follower reads", n, err, steps*size)
		}
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("waiting for the answer: got %v, want a timeout", err)
		}
	})
}

// A new leader that replays its log reads the same entries for its queue and for its followers.
func TestAFollowerNeverGetsAStub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sizes := make(chan int, 2)
		trans, pipe := connectTo(t, func(q *raft.AppendEntriesRequest) bool {
			sizes <- len(q.Entries[0].Data)
			return true
		})
		if err := trans.cfg.Log.StoreLog(&raft.Log{Index: 1, Data: make([]byte, 2*maxQueuedData)}); err != nil {
			t.Fatal(err)
		}
		withStub := func() *raft.AppendEntriesRequest {
			return &raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 1, Extensions: stubMagic}}}
		}
		_, err := pipe.AppendEntries(withStub(), new(raft.AppendEntriesResponse))
		if err = errors.Join(err, trans.AppendEntries("follower", "follower", withStub(), new(raft.AppendEntriesResponse))); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if size := <-sizes; size != 2*maxQueuedData {
				t.Errorf("the follower got %d bytes of the entry, want %d", size, 2*maxQueuedData)
			}
		}
	})
}

// selfStream connects a transport with itself.
type selfStream struct {
	incoming chan net.Conn
	latest   net.Conn // the accepting end
}

func (s *selfStream) Addr() net.Addr { return &net.TCPAddr{} }

func (s *selfStream) Dial(raft.ServerAddress, time.Duration) (conn net.Conn, err error) {
	conn, s.latest = net.Pipe()
	s.incoming <- s.latest
	return conn, nil
}

func (s *selfStream) Accept() (net.Conn, error) {
	if conn, open := <-s.incoming; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (s *selfStream) Close() error {
	close(s.incoming)
	return nil
}

func TestAHandoverGetsPastADeadConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := &selfStream{incoming: make(chan net.Conn)}
		network := raft.NewNetworkTransport(stream, maxPool, time.Second, io.Discard)
		defer network.Close()
		transport := Transport{NetworkTransport: network, node: new(raftnode.Node)}
		for _, pool := range []string{"no connection", "a dead connection"} {
			go func() {
				select {
				case rpc := <-network.Consumer():
					rpc.Respond(&raft.TimeoutNowResponse{}, nil)
				case <-t.Context().Done():
				}
			}()
			if err := transport.SendTimeoutNow(raftnode.Peer{ID: "n2", Addr: "n2"}); err != nil {
				t.Errorf("with %s in the pool: %v", pool, err)
			}
			stream.latest.Close()
		}
	})
}
