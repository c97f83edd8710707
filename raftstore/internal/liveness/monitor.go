package liveness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

const (
	// EchoInterval is the interval between echoes to a member. A poll follows each echo.
	EchoInterval = time.Second
	// SilenceTimeout is how long a member may be silent before it counts as unhealthy and all connections to it are
	// reopened. Silence never triggers an election.
	SilenceTimeout = 4 * time.Second
	// MaxRedialBackoff is the longest pause between two dials of a member.
	MaxRedialBackoff = 500 * time.Millisecond
	// MaxRefusedBackoff replaces MaxRedialBackoff while nothing listens at the member's address. It is short, because a
	// member that starts with an empty disk listens only briefly for its old cluster before it bootstraps a new one.
	MaxRefusedBackoff = 100 * time.Millisecond
)

// Monitor maintains a liveness connection to each other member, as the membership changes. Each member has a goroutine
// of its own; see stayConnected. Monitor is safe for concurrent use.
type Monitor struct {
	node  *raftnode.Node
	mux   *network.Mux
	peers *peerrpc.Client
	cfg   Config

	Positions LogPositions  // how far the other nodes' logs are known to reach
	changed   chan struct{} // wakes Run; see Refresh

	// mu guards the fields below, and the mutable fields of each Member in members.
	mu      sync.Mutex
	members map[string]*Member // by ID; without this node
	// helloValid ends when this node's hello changes. That closes the connections on which the hello was sent.
	helloValid  context.Context
	expireHello context.CancelFunc
}

// Config connects a Monitor to the rest of the node.
type Config struct {
	Profile Timers
	Hello   func(to string) Hello // describes this node to the node with the ID to
	Floor   func() Floor
	OnHello func(Hello) // receives each hello of another node

	// OnPoll receives each member's response to a poll, and how long the call took.
	OnPoll func(id string, r peerrpc.Reply, took time.Duration)

	// AppendsFailing reports whether this node leads, and its latest append to a member has failed.
	AppendsFailing func(id string) bool

	// OnLeaderCrash is called, on a goroutine of its own, when the process that led in term has died. If it is nil, the
	// crash detector is disabled.
	OnLeaderCrash func(term uint64)
}

// NewMonitor returns a monitor that does nothing until Run.
func NewMonitor(node *raftnode.Node, mux *network.Mux, peers *peerrpc.Client, cfg Config) *Monitor {
	m := &Monitor{node: node, mux: mux, peers: peers, cfg: cfg, changed: make(chan struct{}, 1), members: map[string]*Member{}}
	m.Positions.logs = make(map[string]format.Position)
	m.helloValid, m.expireHello = context.WithCancel(context.Background())
	return m
}

// Refresh makes Run compare its connections with the current members. It never blocks.
func (m *Monitor) Refresh() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

// Run keeps a connection to every other member until the node stops.
func (m *Monitor) Run() {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	defer func() {
		cancel()
		wg.Wait()
	}()
	for {
		m.reconcile(ctx, &wg)
		select {
		case <-m.changed:
		case <-time.After(retry.UntilTick(EchoInterval)):
			// Raft does not report when it takes the members from a snapshot, or undoes a change.
		case <-m.node.Stopped:
			return
		}
	}
}

// reconcile starts a goroutine for each member that has none, and cancels those of nodes that have left or changed
// their address.
func (m *Monitor) reconcile(ctx context.Context, wg *sync.WaitGroup) {
	want := map[string]raftnode.Peer{}
	if leader := m.node.Leader(); leader.ID != "" && leader.ID != m.node.ID {
		want[leader.ID] = leader // a node that is catching up may not know it as a member yet
	}
	for _, srv := range m.node.Servers() {
		if string(srv.ID) != m.node.ID {
			want[string(srv.ID)] = raftnode.PeerOf(srv)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, member := range m.members {
		if want[id] != member.peer {
			member.cancel()
			delete(m.members, id)
		}
		if _, watched := want[id]; !watched { // without echoes, nothing would notice if its RPC connection died
			m.mux.Disconnect(func(c network.Connection) bool { return c.To == id && c.Kind == network.KindRPC })
		}
	}
	for id, p := range want {
		if m.members[id] != nil {
			continue
		}
		memberCtx, cancel := context.WithCancel(ctx)
		member := &Member{
			peer: p, cancel: cancel, reconnected: make(chan struct{}), link: &peerrpc.Link{Client: m.peers, Peer: p},
		}
		m.members[id] = member
		wg.Go(func() { m.stayConnected(memberCtx, member) })
	}
}

// stayConnected maintains the connection to one member until ctx ends. It dials, sends echoes until the connection
// breaks, and dials again.
func (m *Monitor) stayConnected(ctx context.Context, member *Member) {
	backoff := retry.Exponential{Min: time.Millisecond, Max: MaxRedialBackoff}
	var incarnation string // identifies the process that responded last
	var lostAt time.Time   // when the member was last found to be unreachable
	for ctx.Err() == nil {
		term := m.termLedBy(member.peer) // read before dialing, so that the result refers to this leader
		dialedAt := time.Now()
		dialCtx, cancel := context.WithTimeout(ctx, network.HandshakeTimeout)
		conn, h, err := m.connect(dialCtx, member.peer)
		cancel()
		if ctx.Err() != nil {
			if conn != nil {
				conn.Close()
			}
			return
		}
		if err == nil && incarnation != "" && h.Incarnation != incarnation {
			m.disconnect(member, lostAt) // after a reboot, connections to the old process stall as they do after a silence
		}
		m.recordDial(member, term, h, err)
		if err == nil {
			backoff.Reset()
			incarnation = h.Incarnation
			m.disconnectIfSilent(member, m.sendEchoes(ctx, member, conn))
			lostAt = time.Now()
			continue // redial at once to find out whether the process is still alive
		}
		lostAt = dialedAt
		m.disconnectIfSilent(member, err)
		if errors.Is(err, syscall.ECONNREFUSED) {
			backoff.Shorten(MaxRefusedBackoff)
		}
		backoff.Wait(ctx)
	}
}

// disconnectIfSilent closes this node's connections to a member if err shows that packets are being lost. The kernel
// retransmits at ever longer intervals, so those connections would stay stalled long after the network is back.
// Connections that were opened in the last few seconds are spared.
func (m *Monitor) disconnectIfSilent(member *Member, err error) {
	if network.IsPacketLoss(err) {
		m.disconnect(member, time.Now().Add(-(SilenceTimeout - EchoInterval)))
	}
}

// disconnect closes the connections that this node opened to a member before the given time.
func (m *Monitor) disconnect(member *Member, before time.Time) {
	m.mux.Disconnect(func(c network.Connection) bool { return c.To == member.peer.ID && c.Dialed.Before(before) })
}

// Reconnected returns a channel that is closed when this node next connects to the member id. It returns nil if id is
// not being watched.
func (m *Monitor) Reconnected(id string) <-chan struct{} {
	member, _ := m.Member(id)
	return member.reconnected
}

// dialProblem returns what is wrong with a member whose dial has returned h and err, or "".
func (m *Monitor) dialProblem(h Hello, err error) string {
	switch {
	case err != nil:
		return err.Error()
	case !h.Profile.Matches(m.cfg.Profile):
		return fmt.Sprintf("%v: this node has %v, the other node has %v", errs.ErrTimersDiffer, m.cfg.Profile, h.Profile)
	}
	return ""
}

// recordDial records the result of a dial, which is either the hello h or err, and checks it for proof that the leader
// has crashed. term is the term in which the member led when the dial began, or 0.
func (m *Monitor) recordDial(member *Member, term uint64, h Hello, err error) {
	m.mu.Lock()
	previousHello, incarnation := member.Hello, member.liveIncarnation
	problem, wasUnreachable := m.dialProblem(h, err), member.dialFailed
	member.Up, member.dialFailed = err == nil, err != nil
	member.problem = problem
	wasRefused, tooOld := member.refusal != nil, errors.Is(err, errs.ErrPeerTooOld)
	if tooOld || err == nil { // a dial that fails otherwise says nothing about the release
		member.refusal = err
	}
	if err == nil {
		member.LastContact = time.Now()
		member.Hello, member.liveIncarnation = h, h.Incarnation
		member.clock = readClock(h.ClockMs, member.LastContact)
		member.report = eligibilityReport{}
		close(member.reconnected)
		member.reconnected = make(chan struct{})
	}
	m.mu.Unlock()
	switch {
	case tooOld && !wasRefused:
		m.node.Logger.Error("raftstore: refusing a member", "member", member.peer.ID, "error", err)
		m.mux.Disconnect(func(c network.Connection) bool { return c.From == member.peer.ID || c.To == member.peer.ID })
	case err != nil && !wasUnreachable:
		m.node.Logger.Warn("raftstore: cannot reach a member", "member", member.peer.ID, "address", member.peer.Addr, "error", err)
	case err == nil && wasUnreachable:
		m.node.Logger.Info("raftstore: a member can be reached again", "member", member.peer.ID)
	}
	if err == nil && problem != "" {
		m.node.Logger.Error("raftstore: member uses different timers", "member", member.peer.ID, "problem", problem)
	}
	helloChanged := h.Incarnation != previousHello.Incarnation || h.LostData != previousHello.LostData ||
		h.Version != previousHello.Version
	if err == nil && helloChanged { // the member may have lost data, or run a different release
		m.node.Leadership.Notify()
	}
	// The process that this node was connected to is dead if another one responds in its place and does not lead. It is
	// also dead if nothing listens, and its raft has no connection to this node.
	replaced := err == nil && h.Incarnation != incarnation && !h.IsLeader
	refused := errors.Is(err, syscall.ECONNREFUSED) && !m.mux.HasRaftConn(member.peer.ID)
	died := incarnation != "" && (replaced || refused)
	if !died {
		return
	}
	if handled := m.handleLeaderCrash(member.peer, term); handled && refused {
		m.mu.Lock()
		member.liveIncarnation = "" // a process dies only once, whatever refuses later dials
		m.mu.Unlock()
	}
}

// sendEchoes runs one connection until it breaks or falls silent, closes it, and returns the reason. One goroutine
// sends the echoes and polls the member, while the calling goroutine reads the responses.
func (m *Monitor) sendEchoes(ctx context.Context, member *Member, conn net.Conn) (err error) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		m.peers.Connect(ctx, member.peer) // so that the calls after a leader's crash need not dial
		m.RefreshEligibility(ctx, member.peer.ID)
	})
	wg.Go(func() { m.echoAndPoll(ctx, member, conn) })
	var b [1]byte
	for {
		// The first echo may be due in less than an EchoInterval. It gets no longer than the others, or its retransmission could
		// hide an outage after which the other connections stay stalled.
		untilEcho := min(retry.UntilTick(EchoInterval), EchoInterval)
		conn.SetReadDeadline(time.Now().Add(untilEcho + SilenceTimeout - EchoInterval))
		if _, err = io.ReadFull(conn, b[:]); err != nil {
			break
		}
		m.mu.Lock()
		member.LastContact = time.Now()
		member.echoes.recordResponse()
		m.mu.Unlock()
	}
	m.mu.Lock()
	member.Up = false
	member.echoes.recordBreak()
	m.mu.Unlock()
	cancel()
	conn.Close()
	wg.Wait()
	return err
}

// echoAndPoll sends an echo and then polls the member, once per EchoInterval, until ctx ends. If a write fails, it closes conn.
func (m *Monitor) echoAndPoll(ctx context.Context, member *Member, conn net.Conn) {
	tick := time.After(retry.UntilTick(EchoInterval))
	committed := uint64(0) // the commit index after the previous poll
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			tick = time.After(retry.UntilTick(EchoInterval)) // before the poll, which may take that long
			m.mu.Lock()
			member.echoes.recordSent()
			m.mu.Unlock()
			conn.SetWriteDeadline(time.Now().Add(SilenceTimeout))
			if _, err := conn.Write([]byte{0}); err != nil {
				conn.Close()
				return
			}
			m.pollPosition(ctx, member, committed)
			committed = m.node.Raft.CommitIndex()
		}
	}
}

// recordIncoming records that a member can connect to this node.
func (m *Monitor) recordIncoming(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if member := m.members[id]; member != nil {
		member.lastInbound = time.Now()
	}
}

// Member returns a copy of what is known about the member id. It returns false if id is not being watched, which
// includes this node itself.
func (m *Monitor) Member(id string) (Member, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	member := m.members[id]
	if member == nil {
		return Member{}, false
	}
	return *member, true
}
