package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/util/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

const (
	// echoEvery is the interval between echoes.
	echoEvery = time.Second
	// silentAfter is how long a member may be silent before it counts as unhealthy and its connection is
	// reopened. Silence never triggers an election.
	silentAfter = 4 * time.Second
)

// mesh maintains the liveness connections as the membership changes.
type mesh struct {
	*raftNode
	mux   *mux
	peers *peerClients
	cfg   meshConfig

	detector  detector
	memory    memory
	handshake handshake
	changed   chan struct{}

	mu      sync.Mutex
	members map[string]*memberState
}

// meshConfig connects a Monitor to the rest of the node.
type meshConfig struct {
	Profile timers
	Hello   func(to string) hello // describes this node
	OnHello func(hello)           // receives each description of another node

	// CouldServeMore reports whether a member would be a better leader than this one. If it stays so, Yield is called.
	CouldServeMore func(id string, r wire.Reply) bool
	Yield          func(to xPeer)

	// Campaign starts an election once the leader's process is dead. nil disables the crash detector.
	Campaign func() error
}

// newMesh returns a monitor that does nothing until Run.
func newMesh(node *raftNode, port *mux, peers *peerClients, cfg meshConfig) *mesh {
	m := &mesh{raftNode: node, mux: port, peers: peers, cfg: cfg, changed: make(chan struct{}, 1), members: map[string]*memberState{}}
	m.detector.monitor = m
	return m
}

// nudge triggers a check of the membership. It never blocks.
func (m *mesh) nudge() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

func (m *mesh) run() {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	defer func() {
		cancel()
		wg.Wait()
	}()
	m.nudge()
	for {
		select {
		case <-m.changed:
			m.reconcile(ctx, &wg)
		case <-m.stopped:
			return
		}
	}
}

func (m *mesh) reconcile(ctx context.Context, wg *sync.WaitGroup) {
	want := map[string]xPeer{}
	for _, srv := range m.servers() {
		if string(srv.ID) != m.id {
			want[string(srv.ID)] = peerOf(srv)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, st := range m.members {
		if want[id] != st.peer {
			st.cancel()
			delete(m.members, id)
		}
	}
	for id, p := range want {
		if m.members[id] != nil {
			continue
		}
		cctx, cancel := context.WithCancel(ctx)
		st := &memberState{peer: p, cancel: cancel}
		m.members[id] = st
		wg.Go(func() { m.keep(cctx, st) })
	}
}

// keep maintains a connection to one member until ctx ends.
func (m *mesh) keep(ctx context.Context, st *memberState) {
	backoff := time.Millisecond
	for ctx.Err() == nil {
		term := m.detector.term(st.peer) // read before dialing, so that the result refers to this leader
		dctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
		conn, h, err := m.greetMember(dctx, st.peer)
		cancel()
		if ctx.Err() != nil {
			if conn != nil {
				conn.Close()
			}
			return
		}
		m.judge(st, term, h, err)
		if err == nil {
			backoff = time.Millisecond
			m.peers.connect(ctx, st.peer) // for the calls after a crash
			m.hold(ctx, st, conn)
			continue // redial at once to find out whether the process is still alive
		}
		retry.Sleep(ctx, backoff)
		backoff = min(2*backoff, time.Second)
	}
}

// judge records the result of a dial. term is the term in which the member led
// when the dial began, or 0.
func (m *mesh) judge(st *memberState, term uint64, h hello, err error) {
	m.mu.Lock()
	known, process := st.hello, st.process
	st.problem = ""
	if err != nil {
		st.up, st.problem = false, err.Error()
	} else {
		st.up, st.contact, st.hello, st.process = true, time.Now(), h, h.Incarnation
		st.clock = readClock(h.ClockMs, st.contact)
		if !h.Profile.sameTimers(m.cfg.Profile) {
			st.problem = fmt.Sprintf("%v: here %v, there %v", xErrTimersDiffer, m.cfg.Profile, h.Profile)
		}
	}
	problem, was := st.problem, st.down
	st.down = err != nil
	m.mu.Unlock()
	switch {
	case err != nil && !was:
		m.log.Warn("raftstore: cannot reach a member", "member", st.peer.ID, "address", st.peer.Addr, "error", err)
	case err == nil && was:
		m.log.Info("raftstore: a member can be reached again", "member", st.peer.ID)
	}
	if err == nil && problem != "" {
		m.log.Error("raftstore: member uses different timers", "member", st.peer.ID, "problem", problem)
	}
	if err == nil && (h.Incarnation != known.Incarnation || h.Forgot != known.Forgot) {
		m.leadership.wake() // it may have lost data, or run a different release
	}
	replaced := err == nil && h.Incarnation != process && !h.Leads
	refused := errors.Is(err, syscall.ECONNREFUSED) && !m.mux.hears(st.peer.ID)
	if process != "" && (replaced || refused) && m.detector.died(st.peer, term) && refused {
		m.mu.Lock()
		st.process = "" // a process dies only once, no matter what refuses our dials later
		m.mu.Unlock()
	}
}

// hold sends periodic echoes until the connection breaks.
func (m *mesh) hold(ctx context.Context, st *memberState, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	quit := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(echoEvery)
		defer tick.Stop()
		committed := uint64(0)
		for {
			select {
			case <-quit:
				return
			case <-tick.C:
				m.mu.Lock()
				st.echoes.sent()
				m.mu.Unlock()
				conn.SetWriteDeadline(time.Now().Add(silentAfter))
				if _, err := conn.Write([]byte{0}); err != nil {
					conn.Close()
					return
				}
				m.notePosition(ctx, st, committed)
				committed = m.raft.CommitIndex()
			}
		}
	})
	var b [1]byte
	for {
		conn.SetReadDeadline(time.Now().Add(silentAfter))
		if _, err := io.ReadFull(conn, b[:]); err != nil {
			break
		}
		m.mu.Lock()
		st.contact = time.Now()
		st.echoes.end(false)
		m.mu.Unlock()
	}
	m.mu.Lock()
	st.up = false
	st.echoes.end(true)
	m.mu.Unlock()
	close(quit)
	conn.Close()
	wg.Wait()
}

// hear records that a member can connect to this node.
func (m *mesh) hear(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if st := m.members[id]; st != nil {
		st.heard = time.Now()
	}
}

// get returns a copy of what is known about a member.
func (m *mesh) get(id string) (memberState, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := m.members[id]
	if st == nil {
		return memberState{}, false
	}
	return *st, true
}
