package raftnode

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// State says whether this node leads. All parts of raftstore go by it rather than by raft's own state, because raft cannot
// be told to step down, and a failing disk can keep it from noticing that it should.
type State int

// The states. ../../DESIGN.md lists the causes of each transition.
const (
	Following    State = iota // raft is a follower or a candidate
	Leading                   // the node accepts proposals
	Transferring              // it still leads, but refuses proposals, so that its successor's log stays complete
	SteppingDown              // it has given up its term, but raft has yet to notice, perhaps because the disk holds raft up
	Closed                    // the store is shutting down; final
)

// Leads reports whether a node in this state may send appends, confirm reads, run tasks and call itself the leader.
func (s State) Leads() bool { return s == Leading || s == Transferring }

// event is an input to the state machine of Leadership.
type event int

const (
	elected       event = iota // raft has become the leader
	deposed                    // raft has become a follower or a candidate
	beginTransfer              // see Node.BeginTransfer
	abortTransfer              // the transfer is over, and this node still leads
	stepDown                   // see Node.StepDown
	shutDown                   // see Leadership.Close
)

// transitions has the next state for each state and event. An event that is missing changes nothing.
var transitions = map[State]map[event]State{
	Following:    {elected: Leading, shutDown: Closed},
	Leading:      {beginTransfer: Transferring, stepDown: SteppingDown, deposed: Following, shutDown: Closed},
	Transferring: {abortTransfer: Leading, stepDown: SteppingDown, deposed: Following, shutDown: Closed},
	SteppingDown: {deposed: Following, shutDown: Closed},
}

// View is an immutable snapshot of the node's leadership.
type View struct {
	State State
	Term  uint64 // the latest term that this node has won
	Cause error  // why the node gave that term up, or nil

	// abandoned is closed when the node steps down or closes, because raft may then never complete the proposals that were
	// made in this view. RunFutureLoop stops waiting for them.
	abandoned chan struct{}
	// successor is the next leader, which a node in SteppingDown learns from its heartbeats; see ObserveHeartbeat.
	successor     Peer
	successorTerm uint64
}

// Leadership is the state machine of a node's leadership. It keeps these invariants:
//
//  1. The state leads only while raft is the leader in View.Term. Raft reports its changes on its own goroutine, before it acts on them.
//  2. A node that has stopped leading never leads in the same term again.
//  3. There is an epoch only while the state leads, and its context ends in the transition that ends the leadership.
//  4. An event that names an earlier term changes nothing, so a late caller cannot end a later leadership.
type Leadership struct {
	// OnEpoch is called with each new epoch. It runs with mu held, so it must neither block nor use the Leadership.
	OnEpoch func(*Epoch)

	view atomic.Pointer[View] // replaced under mu

	mu      sync.Mutex    // serializes transitions, and guards the fields below
	changed chan struct{} // closed and replaced at each change; see Watch
	epoch   *Epoch        // the latest, which may have ended
}

// Epoch is a period in which the leader's tasks may run. Each election begins one, and so does a restore within a term.
type Epoch struct {
	// Tasks closes when the epoch ends. It becomes idle once the tasks of this epoch and of all earlier ones have returned.
	Tasks     Gate
	Ctx       context.Context // ends with the epoch
	confirmed atomic.Bool     // an entry of the epoch is committed, and applied on this node
}

// newEpoch returns an unconfirmed epoch whose gate is open.
func newEpoch() *Epoch {
	ep := new(Epoch)
	ep.Tasks.init()
	ep.Ctx = ep.Tasks.Ctx
	return ep
}

// init starts in Following, with an epoch that has already ended.
func (l *Leadership) init() {
	l.changed = make(chan struct{})
	l.view.Store(&View{abandoned: make(chan struct{})})
	l.epoch = newEpoch()
	l.epoch.Tasks.Close()
}

// View returns the current state. It takes no lock.
func (l *Leadership) View() *View { return l.view.Load() }

// fire applies an event that concerns a term, and reports whether the state has changed. cause becomes View.Cause if the
// event is stepDown or shutDown.
func (l *Leadership) fire(e event, term uint64, cause error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	previous := l.View()
	next, allowed := transitions[previous.State][e]
	if !allowed || term < previous.Term {
		return false
	}
	view := View{State: next, Term: previous.Term, Cause: previous.Cause, abandoned: previous.abandoned}
	switch e {
	case elected:
		view.Term, view.Cause = term, nil
	case stepDown, shutDown:
		view.Cause, view.abandoned = cause, make(chan struct{})
		defer close(previous.abandoned) // deferred, so that the waiters find the cause in the new view
	}
	l.view.Store(&view)
	if next.Leads() != previous.State.Leads() {
		l.replaceEpochLocked(next.Leads())
	}
	l.notifyLocked()
	return true
}

// replaceEpochLocked ends the current epoch, and begins another if begin is true.
func (l *Leadership) replaceEpochLocked(begin bool) {
	last := l.epoch
	last.Tasks.Close()
	if !begin {
		return
	}
	next := newEpoch()
	// The new epoch counts its predecessor as one of its tasks, so that it is idle only once all earlier ones are.
	next.Tasks.Enter()
	go func() {
		<-last.Tasks.Idle
		next.Tasks.Leave()
	}()
	l.epoch = next
	l.OnEpoch(next)
}

// Close ends the leadership for good.
func (l *Leadership) Close() { l.fire(shutDown, math.MaxUint64, raft.ErrRaftShutdown) }

// Watch returns the current epoch and its term if that epoch is confirmed and has not ended, or else nil and 0. The channel
// is closed at the next change. Get it before you check a condition, so that no change is missed.
func (l *Leadership) Watch() (ep *Epoch, term uint64, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.epoch.confirmed.Load() && l.epoch.Ctx.Err() == nil {
		ep, term = l.epoch, l.View().Term
	}
	return ep, term, l.changed
}

// Notify wakes the callers of Watch. Other parts also use it to signal a change of the leader, the members or the metadata.
func (l *Leadership) Notify() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.notifyLocked()
}

func (l *Leadership) notifyLocked() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// Confirm records that an entry of ep has been committed and applied. From then on, Watch returns ep until it ends.
func (l *Leadership) Confirm(ep *Epoch) {
	ep.confirmed.Store(true)
	l.Notify()
}

// RenewEpoch ends the current epoch, and begins a new one if this node leads.
func (l *Leadership) RenewEpoch() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replaceEpochLocked(l.View().State.Leads())
	l.notifyLocked()
}

// EndEpoch ends the current epoch without giving up leadership, and waits until its tasks have returned or ctx ends.
// Whatever needs a confirmed epoch waits from then on, so the caller must follow up with RenewEpoch.
func (l *Leadership) EndEpoch(ctx context.Context) {
	l.mu.Lock()
	l.replaceEpochLocked(false)
	idle := l.epoch.Tasks.Idle
	l.mu.Unlock()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

// Observe feeds a change of raft's state into the Leadership. It must be called for each such observation on the goroutine
// that makes it, so that the Leadership has changed before raft acts on its new state.
func (n *Node) Observe(observation any) {
	switch observation {
	case raft.Leader:
		n.Leadership.fire(elected, n.Raft.CurrentTerm(), nil)
	case raft.Follower, raft.Candidate:
		n.Leadership.fire(deposed, n.Raft.CurrentTerm(), nil)
	}
}

// StepDown gives up the leadership of a term. It returns false if that leadership has already ended. The proposals in
// flight fail with cause, and with an unknown outcome.
func (n *Node) StepDown(term uint64, cause error) bool {
	if !n.Leadership.fire(stepDown, term, cause) {
		return false
	}
	// Raft cannot be told to step down, but does so when an append fails, and workaround.Log rejects this entry in
	// SteppingDown. If raft does not get that far, its lease runs out. Barrier calls the program's sink of metrics, which
	// may block.
	go n.Raft.Barrier(time.Millisecond)
	return true
}

// BeginTransfer makes the leader of a term reject proposals until abort is called. ok is false unless the state was
// Leading.
func (n *Node) BeginTransfer(term uint64) (abort func(), ok bool) {
	return func() { n.Leadership.fire(abortTransfer, term, nil) }, n.Leadership.fire(beginTransfer, term, nil)
}

// ObserveHeartbeat records the sender of a heartbeat as the next leader, if this node is stepping down and the heartbeat
// has a later term. The node can then forward requests although its raft, which may be stuck on the disk, knows no new
// leader.
func (n *Node) ObserveHeartbeat(req *raft.AppendEntriesRequest) {
	l := &n.Leadership
	l.mu.Lock()
	defer l.mu.Unlock()
	if view := *l.View(); view.State == SteppingDown && req.Term > max(view.Term, view.successorTerm) {
		view.successor = Peer{string(req.ID), string(req.Addr)}
		view.successorTerm = req.Term
		l.view.Store(&view)
		l.notifyLocked()
	}
}
