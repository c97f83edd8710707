package peerrpc

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A link with a wrong MTU drops large packets, but passes echoes and heartbeats, which are small. TCP delivers nothing
// after a lost packet, so one large command or result blocks all later calls to that node, although the node looks
// healthy. The leader cannot notice that, because it never sees a command that is lost on its way. So each node checks
// its own links; see "Links that lose large messages" in liveness/DESIGN.md.

const (
	// stalledPolls is how many polls in a row must time out, while their echoes return, before a connection counts as
	// stalled. After a short outage, TCP resumes sooner than that.
	stalledPolls = 4
	// probeBytes is the size of a probe. It exceeds the largest MTU in use, that of jumbo frames.
	probeBytes = 16 << 10
	// A probe on a working link takes a few round trips: to connect, for TLS, and for TCP's slow start. It is allowed
	// probeRoundTrips of them, plus probeBaseTimeout.
	probeRoundTrips  = 10
	probeBaseTimeout = time.Second
)

// Link finds out whether large messages get through to one peer, and back. It only probes after something has gone
// wrong. Stalled is safe for concurrent use, but the Observe methods must be called by one goroutine at a time.
type Link struct {
	Client *Client
	Peer   raftnode.Peer

	// probeDeadline is when a probe should have succeeded. It is nil unless the link is being probed, and it is not
	// extended when a probe is retried.
	probeDeadline atomic.Pointer[time.Time]

	// Only the Observe methods use the remaining fields.
	stopProbing context.CancelFunc
	roundTrips  [2]time.Duration // the durations of the latest two polls that got a response
	conn        *connection      // the RPC connection at the previous poll, or nil
	progress    uint64           // conn's counter at the previous poll
	missedPolls int              // polls in a row that have timed out while conn made no progress
}

// Stalled reports whether large messages are known not to get through. l may be nil.
func (l *Link) Stalled() bool {
	if l == nil {
		return false
	}
	due := l.probeDeadline.Load()
	return due != nil && time.Now().After(*due)
}

// ObserveRoundTrip records the duration of a poll that got a response.
func (l *Link) ObserveRoundTrip(took time.Duration) {
	l.roundTrips = [...]time.Duration{took, cmp.Or(l.roundTrips[0], took)}
}

// ObserveSilence must be called instead of ObservePoll if not even the echo has returned. It stops any probing, because
// nothing can be said about large messages while small ones are lost too.
func (l *Link) ObserveSilence() {
	l.missedPolls = 0
	if l.stopProbing != nil {
		l.stopProbing()
	}
}

// ObservePoll must be called after each poll. If the RPC connection has stalled, ObservePoll closes it, so that its
// callers can retry.
//
// It starts probing the link if the connection has stalled or broken, or if the caller has set suspect. The probing
// continues in the background until a probe gets through or ctx ends.
func (l *Link) ObservePoll(ctx context.Context, timedOut, suspect bool) {
	conn, progress := l.Client.lookup(l.Peer), uint64(0)
	if conn != nil {
		progress = conn.progress.Load()
	}
	suspect = suspect || (l.conn != nil && l.conn != conn) // some firewalls reset a connection instead of dropping packets
	l.missedPolls++
	if !timedOut || progress != l.progress {
		l.missedPolls = 0
	}
	l.conn, l.progress = conn, progress
	if l.missedPolls == stalledPolls {
		l.missedPolls, suspect = 0, true
		l.Client.mux.Disconnect(func(c network.Connection) bool { return c.To == l.Peer.ID && c.Kind == network.KindRPC })
	}
	probeTimeout := probeBaseTimeout + probeRoundTrips*min(l.roundTrips[0], l.roundTrips[1]) // one pause does not count
	if suspect && l.probeDeadline.CompareAndSwap(nil, new(time.Now().Add(probeTimeout))) {
		ctx, l.stopProbing = context.WithCancel(ctx)
		l.startProbing(ctx, l.stopProbing, max(probeTimeout, network.HandshakeTimeout))
	}
}

// startProbing sends probes in the background until one is not lost, or ctx ends. It then calls release and clears
// probeDeadline. timeout applies to each probe.
func (l *Link) startProbing(ctx context.Context, release context.CancelFunc, timeout time.Duration) {
	node := l.Client.node
	node.Background.Go(func() {
		defer l.probeDeadline.Store(nil)
		defer release()
		for failures := 0; l.probeIsLost(ctx, timeout) && retry.Sleep(ctx, probeBaseTimeout); failures++ {
			if failures == 0 {
				node.Logger.Warn("raftstore: large messages do not reach a member, although small ones do; check the MTU", "member", l.Peer.ID)
			}
		}
	})
}

// probeIsLost makes a large call with a large response, and reports whether it has failed in a way that a loss of large
// packets would explain. It uses a connection of its own, so that it holds up no other call.
func (l *Link) probeIsLost(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	probeClient := NewClient(l.Client.node, l.Client.mux, 0)
	defer probeClient.Close()
	_, err := probeClient.Call(ctx, l.Peer, "Position", Request{Data: make([]byte, probeBytes)})
	// An error that comes before anything large is sent, such as a refusal, says nothing about the link. But TLS sends large packets too.
	return errors.Is(err, errs.ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded) || network.IsPacketLoss(err)
}
