package peerrpc

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// Echoes and heartbeats are small, so they pass a link that drops large packets. But TCP delivers nothing after a lost packet,
// so one large command or result blocks all later calls to that node. A leader never sees a command that is lost on its way.

const (
	// stalledPolls is how many polls in a row must time out while their echoes return. After a short outage, TCP resumes sooner.
	stalledPolls = 4
	// probeBytes is more than the largest MTU in use, that of jumbo frames.
	probeBytes = 16 << 10
	probeEvery = time.Second
)

// StallDetector finds out whether the calls to one peer stall. Only Stalled is safe for concurrent use.
type StallDetector struct {
	Client *Client
	Peer   raftnode.Peer

	missed   int    // polls in a row during which the connection has not moved
	progress uint64 // of the connection, before those
	stalled  atomic.Bool
}

// Stalled reports whether calls have stalled, and no large one has got through since. d may be nil.
func (d *StallDetector) Stalled() bool { return d != nil && d.stalled.Load() }

// NotePoll must be called after each poll. missed means that the poll has timed out, although the peer has answered an echo.
// If the connection has stalled, NotePoll closes it, so that its callers can try again, and probes the link until ctx ends.
func (d *StallDetector) NotePoll(ctx context.Context, missed bool) {
	c, progress := d.Client, uint64(0)
	if pc := c.open(d.Peer); pc != nil {
		progress = pc.progress.Load()
	}
	if !missed || progress != d.progress {
		d.missed, d.progress = 0, progress
		return
	}
	d.missed++
	if d.missed%stalledPolls != 0 {
		return
	}
	c.mux.HangUp(func(conn network.Connection) bool { return conn.To == d.Peer.ID && conn.Kind == network.KindRPC })
	if d.stalled.Swap(true) {
		return
	}
	c.node.Log.Warn("raftstore: calls to a member stall, although small packets arrive; check the MTU", "member", d.Peer.ID)
	c.node.Background.Go(func() {
		defer d.stalled.Store(false)
		for d.probe(ctx) != nil {
			if !retry.Sleep(ctx, probeEvery) {
				return
			}
		}
	})
}

// probe makes a large call with a large answer. It has a connection of its own, so that it holds up no other call.
func (d *StallDetector) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, network.HandshakeTimeout)
	defer cancel()
	own := NewClient(d.Client.node, d.Client.mux, 0)
	defer own.Close()
	_, err := own.Call(ctx, d.Peer, "Position", wire.Request{Data: make([]byte, probeBytes)})
	return err
}
