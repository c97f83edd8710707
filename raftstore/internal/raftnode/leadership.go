package raftnode

import (
	"context"
	"sync"
	"sync/atomic"
)

// State is the one answer to the question whether this node leads. Raft's own state is only an input to it.
type State int

// The states. ../../DESIGN.md lists the causes of each transition.
const (
	Following    State = iota // raft is a follower or a candidate
	Leading                   // the node accepts proposals
	Transferring              // it still leads, but refuses proposals, so that its successor's log stays complete
	SteppingDown              // it has given up its term, but raft has yet to notice, perhaps because the disk holds raft up
	Closed
)

// Leads reports whether a node in this state may send appends, confirm reads, run tasks and call itself the leader.
func (s State) Leads() bool { return s == Leading || s == Transferring }

type event int

const (
	elected event = iota
	deposed
	beginTransfer
	abortTransfer
	stepDown
	shutDown
)

// transitions has the next state for each state and event. An event that is missing changes nothing.
var transitions = map[State]map[event]State{
	Following:    {elected: Leading, shutDown: Closed},
	Leading:      {beginTransfer: Transferring, stepDown: SteppingDown, deposed: Following, shutDown: Closed},
	Transferring: {abortTransfer: Leading, stepDown: SteppingDown, deposed: Following, shutDown: Closed},
	SteppingDown: {deposed: Following, shutDown: Closed},
}

// View is the node's leadership at one moment. It is never modified.
type View struct {
	State State
	Term  uint64 // the latest term that this node has won
	Cause error  // why the node gave that term up, or nil

	// A node in SteppingDown learns the next leader from its heartbeats, because raft may be unable to.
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
	// OnEpoch is called with each new epoch, and must not block. Optional.
	OnEpoch func(*Epoch)

	view atomic.Pointer[View] // replaced under mu

	mu      sync.Mutex
	changed chan struct{}
	epoch   *Epoch
	tasks   int // leader tasks that are still running, also those of earlier epochs
}

// Epoch is a period in which the leader's tasks may run. Each election begins one, and so does a restore within a term.
type Epoch struct {
	Ctx       context.Context // ends with the epoch
	cancel    context.CancelFunc
	confirmed bool // an entry of the epoch is committed, and applied on this node
}

func (l *Leadership) init() {
	l.changed = make(chan struct{})
	l.view.Store(&View{})
}

// View returns the current state. It takes no lock.
func (l *Leadership) View() *View { return l.view.Load() }

// fire applies an event that concerns a term, and reports whether the state has changed.
func (l *Leadership) fire(e event, term uint64, cause error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	was := l.View()
	next, allowed := transitions[was.State][e]
	if !allowed || term < was.Term {
		return false
	}
	view := View{State: next, Term: was.Term, Cause: was.Cause}
	switch e {
	case elected:
		view = View{State: next, Term: term}
	case stepDown:
		view.Cause = cause
	}
	l.view.Store(&view)
	if next.Leads() != was.State.Leads() {
		l.replaceEpoch(next.Leads())
	}
	l.wakeLocked()
	return true
}

// replaceEpoch ends the current epoch, and may begin another. The caller holds mu.
func (l *Leadership) replaceEpoch(begin bool) {
	if l.epoch != nil {
		l.epoch.cancel()
		l.epoch = nil
	}
	if !begin {
		return
	}
	l.epoch = &Epoch{}
	l.epoch.Ctx, l.epoch.cancel = context.WithCancel(context.Background())
	if l.OnEpoch != nil {
		l.OnEpoch(l.epoch)
	}
}

// Close ends the leadership for good.
func (l *Leadership) Close() { l.fire(shutDown, ^uint64(0), nil) }

// Watch returns the current epoch and its term if the epoch is confirmed, and a channel that is closed at the next change.
func (l *Leadership) Watch() (ep *Epoch, term uint64, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.epoch != nil && l.epoch.confirmed {
		ep, term = l.epoch, l.View().Term
	}
	return ep, term, l.changed
}

// Wake closes the channel that Watch returned. It also signals changes of the leader, the members or the metadata.
func (l *Leadership) Wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wakeLocked()
}

func (l *Leadership) wakeLocked() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// Confirm makes ep visible to Watch, unless it has ended.
func (l *Leadership) Confirm(ep *Epoch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ep.confirmed = true
	l.wakeLocked()
}

// RenewEpoch ends the current epoch, and begins a new one if this node leads.
func (l *Leadership) RenewEpoch() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replaceEpoch(l.View().State.Leads())
	l.wakeLocked()
}

// Revoke ends the current epoch, and waits until no task runs or ctx ends. The node serves nothing until RenewEpoch.
func (l *Leadership) Revoke(ctx context.Context) {
	for ctx.Err() == nil {
		l.mu.Lock()
		l.replaceEpoch(false)
		l.wakeLocked()
		tasks, changed := l.tasks, l.changed
		l.mu.Unlock()
		if tasks == 0 {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// Enter registers a leader task. It returns false if ep has ended.
func (l *Leadership) Enter(ep *Epoch) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.epoch != ep {
		return false
	}
	l.tasks++
	return true
}

// Leave must be called when a task has ended.
func (l *Leadership) Leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tasks--
	l.wakeLocked()
}
