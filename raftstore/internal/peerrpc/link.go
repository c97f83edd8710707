package peerrpc

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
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
	// A probe on a sound link takes a few round trips: to connect, for TLS, and for TCP's slow start. It may take probeTime more.
	probeRoundTrips = 10
	probeTime       = time.Second
)

// Link finds out whether large messages get through to one peer, and back. It probes only after something has gone wrong.
type Link struct {
	Client *Client
	Peer   raftnode.Peer

	due atomic.Pointer[time.Time] // when a probe should have been answered; nil unless the link is being probed

	// Only the goroutine that polls uses the rest.
	stopProbing context.CancelFunc
	polls       [2]time.Duration // how long the latest ones took that were answered
	conn        *connection      // at the previous poll
	progress    uint64           // of conn
	missed      int              // polls in a row during which conn has not moved
}

// Stalled reports whether large messages are known not to get through. l may be nil.
func (l *Link) Stalled() bool {
	if l == nil {
		return false
	}
	due := l.due.Load()
	return due != nil && time.Now().After(*due)
}

// ObserveRoundTrip must be called when a poll is answered.
func (l *Link) ObserveRoundTrip(took time.Duration) {
	l.polls = [...]time.Duration{took, cmp.Or(l.polls[0], took)}
}

// ObserveSilence must be called instead of ObservePoll if not even an echo has returned. Nothing can be said about large messages then.
func (l *Link) ObserveSilence() {
	l.missed = 0
	if l.stopProbing != nil {
		l.stopProbing()
	}
}

// ObservePoll must be called after each poll. If the connection has stalled, ObservePoll closes it, so that its callers can try again.
// Then, or if the caller has another reason to suspect the link, it probes the link until a probe is answered or ctx ends.
func (l *Link) ObservePoll(ctx context.Context, timedOut, suspect bool) {
	conn, progress := l.Client.open(l.Peer), uint64(0)
	if conn != nil {
		progress = conn.progress.Load()
	}
	suspect = suspect || (l.conn != nil && l.conn != conn) // some firewalls reset a connection instead
	l.missed++
	if !timedOut || progress != l.progress {
		l.missed = 0
	}
	l.conn, l.progress = conn, progress
	if l.missed == stalledPolls {
		l.missed, suspect = 0, true
		l.Client.mux.Disconnect(func(c network.Connection) bool { return c.To == l.Peer.ID && c.Kind == network.KindRPC })
	}
	allowed := probeTime + probeRoundTrips*min(l.polls[0], l.polls[1]) // one pause does not count
	if suspect && l.due.CompareAndSwap(nil, new(time.Now().Add(allowed))) {
		ctx, l.stopProbing = context.WithCancel(ctx)
		l.startProbing(ctx, l.stopProbing, max(allowed, network.HandshakeTimeout))
	}
}

func (l *Link) startProbing(ctx context.Context, release context.CancelFunc, limit time.Duration) {
	node := l.Client.node
	node.Background.Go(func() {
		defer l.due.Store(nil)
		defer release()
		for failures := 0; l.probeIsLost(ctx, limit) && retry.Sleep(ctx, probeTime); failures++ {
			if failures == 0 {
				node.Logger.Warn("raftstore: large messages do not reach a member, although small ones do; check the MTU", "member", l.Peer.ID)
			}
		}
	})
}

// probeIsLost makes a large call with a large answer. It has a connection of its own, so that it holds up no other call.
func (l *Link) probeIsLost(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	own := NewClient(l.Client.node, l.Client.mux, 0)
	defer own.Close()
	_, err := own.Call(ctx, l.Peer, "Position", wire.Request{Data: make([]byte, probeBytes)})
	// An error that comes before anything large is sent, such as a refusal, says nothing about the link. But TLS sends large packets too.
	return errors.Is(err, errs.ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded) || network.IsPacketLoss(err)
}
