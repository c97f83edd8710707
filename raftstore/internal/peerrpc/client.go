package peerrpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// Client keeps one connection to each node that this one calls.
type Client struct {
	node    *raftnode.Node
	mux     *network.Mux
	grace   time.Duration // how long a deposed leader may still answer
	last    atomic.Uint64 // the latest Request.Call
	dialing sync.Map      // a *longlock.Mutex for each node, so that its callers share one dial
	mu      sync.Mutex
	byID    map[string]*connection
}

type connection struct {
	addr     string
	client   *rpc.Client
	closed   bool // by this node, so running calls fail like calls that were never sent
	progress atomic.Uint64
}

// NewClient returns a client without connections.
func NewClient(node *raftnode.Node, mux *network.Mux, heartbeat time.Duration) *Client {
	return &Client{node: node, mux: mux, grace: heartbeat / 4, byID: map[string]*connection{}}
}

// Call calls a method on a peer, which stops working on it when ctx ends. It
// returns errs.ErrNoLeader if the request was not sent, and errs.ErrOutcomeUnknown if it
// may have been.
func (c *Client) Call(ctx context.Context, p raftnode.Peer, method string, q wire.Request) (wire.Reply, error) {
	if d, ok := ctx.Deadline(); ok {
		q.Timeout = max(time.Until(d), time.Millisecond)
	}
	q.Call = c.last.Add(1)
	toLeader := !slices.Contains([]string{"Position", "Admit", "Able", "Checksum", "Verified", "Results"}, method)
	for range 2 {
		pc, err := c.get(ctx, p, toLeader)
		if err != nil {
			return wire.Reply{}, unreachable(p, err)
		}
		done, err := c.await(ctx, p, toLeader, c.send(pc, method, q))
		if err != nil {
			c.send(pc, "Cancel", wire.Request{Call: q.Call})
			return wire.Reply{}, errs.OutcomeUnknown(err)
		}
		r, err := c.result(p, done)
		if errors.Is(err, rpc.ErrShutdown) {
			c.drop(p.ID, pc)
			if !pc.isClosed(c) {
				continue // the connection turned out to be dead before anything was sent
			}
			err = errs.OutcomeUnknown(c.whyClosed(p))
		}
		return r, err
	}
	return wire.Reply{}, fmt.Errorf("%w: connection to %s at %s keeps breaking", errs.ErrNoLeader, p.ID, p.Addr)
}

// whyClosed explains why this node has closed its connection to p.
func (c *Client) whyClosed(p raftnode.Peer) error {
	if c.node.Gate.Ctx.Err() != nil {
		return errs.ErrClosed
	}
	return fmt.Errorf("%s has moved to another address", p.ID)
}

// send doesn't block, even if the connection is stuck.
func (c *Client) send(pc *connection, method string, q wire.Request) <-chan *rpc.Call {
	answer := make(chan *rpc.Call, 1)
	c.node.Background.Go(func() { pc.client.Go("Store."+method, &q, &wire.Reply{}, answer) })
	return answer
}

// await waits for the answer. If it should come from the leader, await also gives
// up soon after another node becomes leader: a leader that is cut off would never
// answer.
func (c *Client) await(ctx context.Context, p raftnode.Peer, toLeader bool, answer <-chan *rpc.Call) (*rpc.Call, error) {
	var deposed <-chan time.Time
	for {
		_, _, changed := c.node.Leadership.Watch()
		if toLeader && deposed == nil && c.node.Deposed(p.ID) {
			t := time.NewTimer(c.grace)
			defer t.Stop()
			deposed = t.C
		}
		select {
		case done := <-answer:
			return done, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-deposed:
			return nil, fmt.Errorf("%s is no longer the leader and does not answer", p.ID)
		case <-c.node.Closing:
			return nil, errs.ErrClosed
		case <-changed:
		}
	}
}

func (c *Client) result(from raftnode.Peer, done *rpc.Call) (wire.Reply, error) {
	if errors.Is(done.Error, rpc.ErrShutdown) {
		return wire.Reply{}, rpc.ErrShutdown
	}
	if done.Error != nil {
		return wire.Reply{}, errs.OutcomeUnknown(done.Error)
	}
	r := *done.Reply.(*wire.Reply)
	return r, c.replyError(from.ID, &r)
}

// Connect opens the connection to p ahead of an urgent call. If that fails, the call reports it.
func (c *Client) Connect(ctx context.Context, p raftnode.Peer) { _, _ = c.get(ctx, p, false) }

// ConnectToLeader opens the connection to the leader, unless it is open. It fails as Call does if nothing was sent.
func (c *Client) ConnectToLeader(ctx context.Context, p raftnode.Peer) error {
	if _, err := c.get(ctx, p, true); err != nil {
		return unreachable(p, err)
	}
	return nil
}

func unreachable(p raftnode.Peer, err error) error {
	return fmt.Errorf("%w: cannot reach %s at %s: %w", errs.ErrNoLeader, p.ID, p.Addr, err)
}

// get returns the connection to p, and opens one if necessary.
func (c *Client) get(ctx context.Context, p raftnode.Peer, toLeader bool) (*connection, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if pc := c.open(p); pc != nil {
		return pc, nil
	}
	ctx, cancel := context.WithTimeout(ctx, network.HandshakeTimeout)
	defer cancel()
	if toLeader {
		ctx, cancel = c.node.UntilDeposed(ctx, p.ID)
		defer cancel()
	}
	lock, _ := c.dialing.LoadOrStore(p, new(longlock.Mutex))
	dialing := lock.(*longlock.Mutex)
	if err := dialing.Acquire(ctx); err != nil {
		return nil, err
	}
	defer dialing.Unlock()
	if pc := c.open(p); pc != nil {
		return pc, nil
	}
	return c.dial(ctx, p)
}

// open returns the connection to p, or nil.
func (c *Client) open(p raftnode.Peer) *connection {
	c.mu.Lock()
	defer c.mu.Unlock()
	if pc := c.byID[p.ID]; pc != nil && pc.addr == p.Addr {
		return pc
	}
	return nil
}

func (c *Client) dial(ctx context.Context, p raftnode.Peer) (*connection, error) {
	conn, err := c.mux.Dial(ctx, network.KindRPC, p.Addr, p.ID)
	if err != nil {
		return nil, err
	}
	fresh := &connection{addr: p.Addr}
	fresh.client = rpc.NewClient(&rpcConn{progressConn{conn, &fresh.progress}, func() {
		conn.Close() // net/rpc doesn't close it
		c.drop(p.ID, fresh)
	}})
	c.mu.Lock()
	defer c.mu.Unlock()
	if pc := c.byID[p.ID]; pc != nil { // to its old address
		pc.closed = true
		pc.client.Close()
	}
	if c.byID == nil {
		fresh.client.Close()
		return nil, io.ErrClosedPipe
	}
	c.byID[p.ID] = fresh
	return fresh, nil
}

func (c *Client) drop(id string, pc *connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID[id] == pc {
		delete(c.byID, id)
	}
}

func (p *connection) isClosed(c *Client) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return p.closed
}

// Close closes all connections. Running and later calls fail.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, pc := range c.byID {
		pc.closed = true
		pc.client.Close()
	}
	c.byID = nil
}
