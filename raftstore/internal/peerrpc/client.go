package peerrpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// Client makes calls to other nodes. It opens one connection to each on demand, which all calls share. It is safe for
// concurrent use.
type Client struct {
	node           *raftnode.Node
	mux            *network.Mux
	deposedTimeout time.Duration // how long to keep waiting for the response of a deposed leader
	lastCallID     atomic.Uint64 // the latest Request.Call
	dialing        sync.Map      // a *syncutil.Mutex for each raftnode.Peer, so that its callers share one dial

	mu    sync.Mutex             // guards conns, and the closed flag of each connection
	conns map[string]*connection // by node ID; nil after Close
}

// connection is the RPC connection to one node.
type connection struct {
	addr   string
	client *rpc.Client
	// closed means that this node has closed the connection. net/rpc then fails running calls with rpc.ErrShutdown,
	// which otherwise means that a call was never sent.
	closed   bool
	progress atomic.Uint64 // see progressConn
}

// NewClient returns a client without connections. heartbeat is the profile's heartbeat timeout.
func NewClient(node *raftnode.Node, mux *network.Mux, heartbeat time.Duration) *Client {
	return &Client{node: node, mux: mux, deposedTimeout: heartbeat / 4, conns: map[string]*connection{}}
}

// Call calls a method on p, and waits for the response. If ctx ends first, p is told to cancel the call.
//
// Callers rely on the errors to decide whether a retry is safe. Call returns errs.ErrNoLeader if the request was not
// sent, and errs.ErrOutcomeUnknown if it may have been, but no response has arrived. An error in the response is
// translated by replyError. If p's release lacks the method, the error is errs.ErrPeerTooOld.
func (c *Client) Call(ctx context.Context, p raftnode.Peer, method string, req Request) (Reply, error) {
	if d, ok := ctx.Deadline(); ok {
		req.Timeout = max(time.Until(d), time.Millisecond)
	}
	req.Call, req.ReadsTrouble = c.lastCallID.Add(1), true
	toLeader := needsLeader(method) // the call then gives up once p is deposed
	for range 2 {                   // a cached connection may turn out to be dead, so allow for one more
		pc, err := c.getOrDial(ctx, p, toLeader)
		if err != nil {
			return Reply{}, unreachable(p, err)
		}
		done, err := c.await(ctx, p, toLeader, c.send(pc, method, req))
		if err != nil {
			c.send(pc, "Cancel", Request{Call: req.Call})
			return Reply{}, errs.OutcomeUnknown(err)
		}
		r, err := c.result(p, done)
		if errors.Is(err, rpc.ErrShutdown) {
			c.drop(p.ID, pc)
			if !pc.isClosed(c) {
				continue // the connection turned out to be dead before anything was sent
			}
			err = errs.OutcomeUnknown(c.closeReason(p))
		}
		return r, err
	}
	return Reply{}, fmt.Errorf("%w: connection to %s at %s keeps breaking", errs.ErrNoLeader, p.ID, p.Addr)
}

// AskFitness returns p's response to a poll. It tries again if the connection breaks, because after a power failure, that
// connection may have been to p's previous process.
func (c *Client) AskFitness(ctx context.Context, p raftnode.Peer) (Reply, error) {
	r, err := c.Call(ctx, p, "Position", Request{Fitness: true})
	if errors.Is(err, errs.ErrOutcomeUnknown) && ctx.Err() == nil {
		return c.Call(ctx, p, "Position", Request{Fitness: true})
	}
	return r, err
}

// needsLeader reports whether only the leader can serve a method. That holds for all but those listed here.
func needsLeader(method string) bool {
	return !slices.Contains([]string{
		"Position", "Admit", "Able", "Checksum", "Verified", "Results", "Outcomes", "PreparePurge", "Purge",
	}, method)
}

// closeReason returns why this node has closed its connection to p.
func (c *Client) closeReason(p raftnode.Peer) error {
	if c.node.Gate.Ctx.Err() != nil {
		return errs.ErrClosed
	}
	return fmt.Errorf("%s has moved to another address", p.ID)
}

// send starts a call, and returns the channel that receives it when it is done. It never blocks, even if the connection
// is stuck, because it writes the request on another goroutine.
func (c *Client) send(pc *connection, method string, req Request) <-chan *rpc.Call {
	done := make(chan *rpc.Call, 1)
	c.node.Background.Go(func() { pc.client.Go("Store."+method, &req, &Reply{}, done) })
	return done
}

// await waits for the response to a call. If toLeader is set, it also gives up soon after another node has become the
// leader, because a leader that is cut off would never respond.
func (c *Client) await(ctx context.Context, p raftnode.Peer, toLeader bool, response <-chan *rpc.Call) (*rpc.Call, error) {
	var deposed <-chan time.Time
	for {
		_, _, changed := c.node.Leadership.Watch()
		if toLeader && deposed == nil && c.node.Deposed(p.ID) {
			t := time.NewTimer(c.deposedTimeout)
			defer t.Stop()
			deposed = t.C
		}
		select {
		case done := <-response:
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

// result returns the reply and the error of a finished call. It passes rpc.ErrShutdown on unchanged, for Call to interpret.
func (c *Client) result(from raftnode.Peer, done *rpc.Call) (Reply, error) {
	if errors.Is(done.Error, rpc.ErrShutdown) {
		return Reply{}, rpc.ErrShutdown
	}
	// net/rpc has only a text for this case, in which no method has run.
	if e, ok := errors.AsType[rpc.ServerError](done.Error); ok && strings.HasPrefix(string(e), "rpc: can't find method ") {
		return Reply{}, fmt.Errorf("%w: %s runs an earlier release, which cannot do that; upgrade it first", errs.ErrPeerTooOld, from.ID)
	}
	if done.Error != nil {
		return Reply{}, errs.OutcomeUnknown(done.Error)
	}
	r := *done.Reply.(*Reply)
	return r, c.replyError(from.ID, &r)
}

// Connect opens the connection to p ahead of an urgent call. If that fails, the call reports it.
func (c *Client) Connect(ctx context.Context, p raftnode.Peer) { _, _ = c.getOrDial(ctx, p, false) }

// ConnectToLeader opens the connection to the leader p, unless it is already open. Like a call that was not sent, it
// fails with errs.ErrNoLeader.
func (c *Client) ConnectToLeader(ctx context.Context, p raftnode.Peer) error {
	if _, err := c.getOrDial(ctx, p, true); err != nil {
		return unreachable(p, err)
	}
	return nil
}

// unreachable returns the error for a request that could not be sent to p.
func unreachable(p raftnode.Peer, err error) error {
	return fmt.Errorf("%w: cannot reach %s at %s: %w", errs.ErrNoLeader, p.ID, p.Addr, err)
}

// getOrDial returns the connection to p, and dials if there is none. If toLeader is set, it gives up once p is deposed.
func (c *Client) getOrDial(ctx context.Context, p raftnode.Peer, toLeader bool) (*connection, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if pc := c.lookup(p); pc != nil {
		return pc, nil
	}
	ctx, cancel := context.WithTimeout(ctx, network.HandshakeTimeout)
	defer cancel()
	if toLeader {
		ctx, cancel = c.node.UntilDeposed(ctx, p.ID)
		defer cancel()
	}
	lock, _ := c.dialing.LoadOrStore(p, new(syncutil.Mutex))
	dialing := lock.(*syncutil.Mutex)
	if err := dialing.Acquire(ctx); err != nil {
		return nil, err
	}
	defer dialing.Unlock()
	if pc := c.lookup(p); pc != nil { // another caller has dialed in the meantime
		return pc, nil
	}
	return c.dial(ctx, p)
}

// lookup returns the open connection to p at its current address, or nil.
func (c *Client) lookup(p raftnode.Peer) *connection {
	c.mu.Lock()
	defer c.mu.Unlock()
	if pc := c.conns[p.ID]; pc != nil && pc.addr == p.Addr {
		return pc
	}
	return nil
}

// dial opens a connection to p, which replaces any to its previous address. The caller holds p's lock in dialing.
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
	if pc := c.conns[p.ID]; pc != nil { // to its old address
		pc.closed = true
		pc.client.Close()
	}
	if c.conns == nil {
		fresh.client.Close()
		return nil, io.ErrClosedPipe
	}
	c.conns[p.ID] = fresh
	return fresh, nil
}

// drop forgets the connection pc, unless another one has already replaced it.
func (c *Client) drop(id string, pc *connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conns[id] == pc {
		delete(c.conns, id)
	}
}

// isClosed reports whether c, which owns the connection, has closed it. It takes c.mu, which guards the flag.
func (pc *connection) isClosed(c *Client) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return pc.closed
}

// Close closes all connections. Running and later calls fail.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, pc := range c.conns {
		pc.closed = true
		pc.client.Close()
	}
	c.conns = nil
}
