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
)

// Every node keeps one idle connection to every other member. It shows who is
// there (hello) and whether it responds (periodic echoes). Above all, it shows
// when the process dies, because the kernel then closes the connection at once.

const (
	maxHello  = 4096
	echoEvery = time.Second
	// silentAfter is how long a member may be silent before it counts as unhealthy and its connection is
	// reopened. Silence never triggers an election.
	silentAfter = 4 * time.Second
)

// mesh maintains the liveness connections as the membership changes.
type mesh struct {
	s       *Store
	changed chan struct{}

	mu      sync.Mutex
	members map[string]*memberState
}

// memberState is what this node knows about another member. It outlives connections.
type memberState struct {
	peer    Peer
	cancel  context.CancelFunc
	hello   hello  // the latest one; empty before the first
	process string // its incarnation; empty if the last known process died and no new one was seen
	contact time.Time
	heard   time.Time // last activity on its connection to this node
	up      bool
	down    bool // the latest dial failed
	problem string

	// Results of the latest beat: trouble is the problem that the member reported, behind is how many entries
	// it lacked of those committed a beat earlier, and late is when it first fell behind.
	trouble string
	behind  uint64
	late    time.Time
	better  int // consecutive beats in which it would have been a better leader
	clock   clockReading
	echoes  echoes
}

func newMesh(s *Store) *mesh {
	return &mesh{s: s, changed: make(chan struct{}, 1), members: map[string]*memberState{}}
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
		case <-m.s.stopped:
			return
		}
	}
}

func (m *mesh) reconcile(ctx context.Context, wg *sync.WaitGroup) {
	want := map[string]Peer{}
	for _, srv := range m.s.servers() {
		if string(srv.ID) != m.s.cfg.NodeID {
			want[string(srv.ID)] = Peer{string(srv.ID), string(srv.Address)}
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
		term := m.s.detector.term(st.peer) // read before dialing, so that the result refers to this leader
		dctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
		conn, h, err := m.s.greetMember(dctx, st.peer)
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
			// Open a connection for urgent calls, such as after a crash. If this fails,
			// those calls will report it.
			_, _ = m.s.peers.get(ctx, st.peer, false)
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
		if !h.Profile.sameTimers(m.s.cfg.Profile) {
			st.problem = fmt.Sprintf("%v: here %v, there %v", ErrTimersDiffer, m.s.cfg.Profile, h.Profile)
		}
	}
	problem, was := st.problem, st.down
	st.down = err != nil
	m.mu.Unlock()
	switch {
	case err != nil && !was:
		m.s.log.Warn("raftstore: cannot reach a member", "member", st.peer.ID, "address", st.peer.Addr, "error", err)
	case err == nil && was:
		m.s.log.Info("raftstore: a member can be reached again", "member", st.peer.ID)
	}
	if err == nil && problem != "" {
		m.s.log.Error("raftstore: member uses different timers", "member", st.peer.ID, "problem", problem)
	}
	if err == nil && (h.Incarnation != known.Incarnation || h.Forgot != known.Forgot) {
		m.s.leadership.wake() // it may have lost data, or run a different release
	}
	replaced := err == nil && h.Incarnation != process && !h.Leads
	refused := errors.Is(err, syscall.ECONNREFUSED) && !m.s.mux.hears(st.peer.ID)
	if process != "" && (replaced || refused) && m.s.detector.died(st.peer, term) && refused {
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
				committed = m.s.raft.CommitIndex()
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

// connects reports whether the member can connect to this node.
func (st *memberState) connects() bool { return time.Since(st.heard) < silentAfter }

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
