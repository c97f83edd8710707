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

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

const (
	// EchoInterval is the interval between echoes.
	EchoInterval = time.Second
	// SilenceTimeout is how long a member may be silent before it counts as unhealthy and all connections to it are
	// reopened. Silence never triggers an election.
	SilenceTimeout = 4 * time.Second
	// MaxRedialBackoff is the longest pause between two dials.
	MaxRedialBackoff = 500 * time.Millisecond
	// MaxRefusedBackoff applies while nothing listens. A member that starts with a new disk waits only briefly for a call.
	MaxRefusedBackoff = 100 * time.Millisecond
)

// Monitor maintains the liveness connections as the membership changes.
type Monitor struct {
	node  *raftnode.Node
	mux   *network.Mux
	peers *peerrpc.Client
	cfg   Config

	Positions LogPositions
	changed   chan struct{}

	mu      sync.Mutex
	members map[string]*Member
	// helloValid ends when this node's hello changes. That closes the connections on which the hello was sent.
	helloValid  context.Context
	expireHello context.CancelFunc
}

// Config connects a Monitor to the rest of the node.
type Config struct {
	Profile Timers
	Hello   func(to string) Hello // describes this node
	OnHello func(Hello)           // receives each description of another node

	// OnPoll receives each member's answer to the Position call, and how long it took.
	OnPoll func(id string, r wire.Reply, took time.Duration)

	// AppendsFailing reports whether this node leads, and its latest append to a member has failed.
	AppendsFailing func(id string) bool

	// OnLeaderCrash is called once the process that led in this term is dead. nil disables the crash detector.
	OnLeaderCrash func(term uint64)
}

// NewMonitor returns a monitor that does nothing until Run.
func NewMonitor(node *raftnode.Node, mux *network.Mux, peers *peerrpc.Client, cfg Config) *Monitor {
	m := &Monitor{node: node, mux: mux, peers: peers, cfg: cfg, changed: make(chan struct{}, 1), members: map[string]*Member{}}
	m.Positions.logs = make(map[string]format.Position)
	m.helloValid, m.expireHello = context.WithCancel(context.Background())
	return m
}

// Refresh triggers a check of the membership. It never blocks.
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
	tick := time.NewTicker(EchoInterval)
	defer tick.Stop()
	for {
		m.reconcile(ctx, &wg)
		select {
		case <-m.changed:
		case <-tick.C: // raft does not tell when it takes the members from a snapshot, or undoes a change
		case <-m.node.Stopped:
			return
		}
	}
}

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
	for id, st := range m.members {
		if want[id] != st.peer {
			st.cancel()
			delete(m.members, id)
		}
		if _, watched := want[id]; !watched { // nothing would notice if this connection died
			m.mux.Disconnect(func(c network.Connection) bool { return c.To == id && c.Kind == network.KindRPC })
		}
	}
	for id, p := range want {
		if m.members[id] != nil {
			continue
		}
		cctx, cancel := context.WithCancel(ctx)
		st := &Member{peer: p, cancel: cancel, reconnected: make(chan struct{}), link: &peerrpc.Link{Client: m.peers, Peer: p}}
		m.members[id] = st
		wg.Go(func() { m.stayConnected(cctx, st) })
	}
}

// stayConnected maintains a connection to one member until ctx ends.
func (m *Monitor) stayConnected(ctx context.Context, st *Member) {
	backoff := retry.Exponential{Min: time.Millisecond, Max: MaxRedialBackoff}
	var process string // the incarnation that answered last
	var lost time.Time // when it was last found to be unreachable
	for ctx.Err() == nil {
		term := m.termLedBy(st.peer) // read before dialing, so that the result refers to this leader
		dialed := time.Now()
		dctx, cancel := context.WithTimeout(ctx, network.HandshakeTimeout)
		conn, h, err := m.connect(dctx, st.peer)
		cancel()
		if ctx.Err() != nil {
			if conn != nil {
				conn.Close()
			}
			return
		}
		if err == nil && process != "" && h.Incarnation != process {
			m.hangUp(st, lost) // after a reboot, connections to the old process stall as they do after a silence
		}
		m.recordDial(st, term, h, err)
		if err == nil {
			backoff.Reset()
			process = h.Incarnation
			m.hangUpIfSilent(st, m.sendEchoes(ctx, st, conn))
			lost = time.Now()
			continue // redial at once to find out whether the process is still alive
		}
		lost = dialed
		m.hangUpIfSilent(st, err)
		if errors.Is(err, syscall.ECONNREFUSED) {
			backoff.Shorten(MaxRefusedBackoff)
		}
		backoff.Wait(ctx)
	}
}

// hangUpIfSilent closes this node's connections to a member if err shows that packets are being lost. The kernel sends
// them again at ever longer intervals, so those connections would stay stalled long after the network is back.
func (m *Monitor) hangUpIfSilent(st *Member, err error) {
	if network.IsPacketLoss(err) {
		m.hangUp(st, time.Now().Add(-(SilenceTimeout - EchoInterval)))
	}
}

// hangUp closes the connections that this node opened to a member before the given time.
func (m *Monitor) hangUp(st *Member, before time.Time) {
	m.mux.Disconnect(func(c network.Connection) bool { return c.To == st.peer.ID && c.Dialed.Before(before) })
}

// Reconnected returns a channel that is closed when this node next connects to a member. It is nil for other nodes.
func (m *Monitor) Reconnected(id string) <-chan struct{} {
	st, _ := m.Member(id)
	return st.reconnected
}

// recordDial records the result of a dial. term is the term in which the member led
// when the dial began, or 0.
func (m *Monitor) recordDial(st *Member, term uint64, h Hello, err error) {
	m.mu.Lock()
	known, process := st.Hello, st.process
	st.problem = ""
	if err != nil {
		st.Up, st.problem = false, err.Error()
	} else {
		st.Up, st.LastContact, st.Hello, st.process = true, time.Now(), h, h.Incarnation
		st.clock = readClock(h.ClockMs, st.LastContact)
		st.standing = standing{}
		close(st.reconnected)
		st.reconnected = make(chan struct{})
		if !h.Profile.Matches(m.cfg.Profile) {
			st.problem = fmt.Sprintf("%v: this node has %v, the other node has %v", errs.ErrTimersDiffer, m.cfg.Profile, h.Profile)
		}
	}
	problem, was := st.problem, st.down
	st.down = err != nil
	m.mu.Unlock()
	switch {
	case err != nil && !was:
		m.node.Logger.Warn("raftstore: cannot reach a member", "member", st.peer.ID, "address", st.peer.Addr, "error", err)
	case err == nil && was:
		m.node.Logger.Info("raftstore: a member can be reached again", "member", st.peer.ID)
	}
	if err == nil && problem != "" {
		m.node.Logger.Error("raftstore: member uses different timers", "member", st.peer.ID, "problem", problem)
	}
	if err == nil && (h.Incarnation != known.Incarnation || h.LostData != known.LostData || h.Formats.Configured > h.Formats.Active) {
		m.node.Leadership.Notify() // it may have lost data, run a different release, or be the last that a switch waits for
	}
	replaced := err == nil && h.Incarnation != process && !h.IsLeader
	refused := errors.Is(err, syscall.ECONNREFUSED) && !m.mux.HasRaftConn(st.peer.ID)
	if process != "" && (replaced || refused) && m.died(st.peer, term) && refused {
		m.mu.Lock()
		st.process = "" // a process dies only once, no matter what refuses our dials later
		m.mu.Unlock()
	}
}

// sendEchoes sends periodic echoes until the connection breaks, and returns the reason.
func (m *Monitor) sendEchoes(ctx context.Context, st *Member, conn net.Conn) (err error) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	ctx, quit := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		m.peers.Connect(ctx, st.peer) // for the calls after a crash
		m.RefreshEligibility(ctx, st.peer.ID)
	})
	wg.Go(func() {
		tick := time.NewTicker(EchoInterval)
		defer tick.Stop()
		committed := uint64(0)
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				m.mu.Lock()
				st.echoes.sent()
				m.mu.Unlock()
				conn.SetWriteDeadline(time.Now().Add(SilenceTimeout))
				if _, err := conn.Write([]byte{0}); err != nil {
					conn.Close()
					return
				}
				m.pollPosition(ctx, st, committed)
				committed = m.node.Raft.CommitIndex()
			}
		}
	})
	var b [1]byte
	for {
		conn.SetReadDeadline(time.Now().Add(SilenceTimeout))
		if _, err = io.ReadFull(conn, b[:]); err != nil {
			break
		}
		m.mu.Lock()
		st.LastContact = time.Now()
		st.echoes.end(false)
		m.mu.Unlock()
	}
	m.mu.Lock()
	st.Up = false
	st.echoes.end(true)
	m.mu.Unlock()
	quit()
	conn.Close()
	wg.Wait()
	return err
}

// recordIncoming records that a member can connect to this node.
func (m *Monitor) recordIncoming(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if st := m.members[id]; st != nil {
		st.incoming = time.Now()
	}
}

// Member returns a copy of what is known about a member.
func (m *Monitor) Member(id string) (Member, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := m.members[id]
	if st == nil {
		return Member{}, false
	}
	return *st, true
}

// The crash detector. When a process dies, its connections break, and its port
// refuses the next dial or a new process answers there. That is proof, not just
// silence, so a follower that sees it happen to the leader needn't wait for a
// timer. The worst it can cause is an unnecessary election: raft's voting
// rules still decide who wins, and with which log.
//
// DESIGN.md defines what counts as proof; Monitor.recordDial collects it.

// termLedBy returns the current term if this node is a voter that follows p and the detector is enabled, or else
// 0. Only the leader's death matters here.
func (m *Monitor) termLedBy(p raftnode.Peer) uint64 {
	term := m.node.Raft.CurrentTerm()
	if m.cfg.OnLeaderCrash == nil || m.node.ReportedLeader() != p || m.node.Raft.State() != raft.Follower || !m.node.IsVoter(m.node.ID) {
		return 0
	}
	return term
}

// died handles proof that p, the leader in the given term, is dead. It never blocks, and reports whether it
// started a takeover.
func (m *Monitor) died(p raftnode.Peer, term uint64) bool {
	// If a later term has begun, election.Coordinator.OnLeaderCrash does nothing either.
	if term == 0 || m.termLedBy(p) != term || !m.node.Gate.Enter() {
		return false
	}
	m.node.Background.Go(func() {
		defer m.node.Gate.Leave()
		m.node.Logger.Warn("raftstore: the leader's process is dead", "leader", p.ID, "term", term)
		m.cfg.OnLeaderCrash(term)
	})
	return true
}
