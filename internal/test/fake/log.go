// Package fake provides fakes of the replicated log and Mesos, for testing code that runs on internal/framework. For code
// that only reads the replicated state, [NewState] builds one without a log.
package fake

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Log is an in-memory replicated log with a single node, which applies each command at once. Its methods stand in for
// those of raftstore.Store.
type Log struct {
	State   *fsm.State
	Cluster string // the cluster ID. Optional.
	// Answer answers the questions of other nodes. Optional.
	Answer func(ctx context.Context, question []byte) ([]byte, error)

	// A test can change these while a leader writes.
	Clocked atomic.Bool   // adds the log time to each command, like a real leader
	Garbled atomic.Bool   // makes the state refuse each command as malformed
	Term    atomic.Uint64 // 0 means 1
	Version atomic.Uint32 // the command set that all members support; 0 means this release's

	mu      sync.Mutex // guards the fields below, and serializes commands
	members []string
	index   uint64                      // the index of the latest command
	before  func(context.Context) error // see Intercept
	after   func() error                // see Intercept
	deposed bool                        // see Depose
}

// The backends and package framework rely on the Status method.
var _ interface{ Status() raftstore.Status } = (*Log)(nil)

// Intercept injects failures: before and after are called around each command, and their errors are returned.
// Either may be nil.
func (l *Log) Intercept(before func(context.Context) error, after func() error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.before, l.after = before, after
}

// Depose makes VerifyLeader fail from here on, as if another node had become the leader. Proposals still succeed.
func (l *Log) Depose() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deposed = true
}

// Entries returns the number of commands executed so far.
func (l *Log) Entries() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.index
}

// Propose applies a command and returns its result. An error from Intercept's before hook prevents the command. An
// error from the after hook is returned although the command has been applied, like a lost response.
func (l *Log) Propose(ctx context.Context, data []byte) ([]byte, error) {
	l.mu.Lock()
	before, after := l.before, l.after
	l.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if before != nil {
		if err := before(ctx); err != nil {
			return nil, err
		}
	}
	out := l.apply(data)
	if after != nil {
		if err := after(); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// apply gives a command the next index and applies it to the state.
func (l *Log) apply(data []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index++
	if l.Clocked.Load() {
		data = fsm.StampClock(data, time.Now().UnixMilli(), fsm.CommandVersion)
	}
	if l.Garbled.Load() {
		data = []byte{0xff}
	}
	return l.State.Apply(l.index, data)
}

// ProposeLocal is the same as Propose.
func (l *Log) ProposeLocal(ctx context.Context, data []byte) ([]byte, error) {
	return l.Propose(ctx, data)
}

// Linearize returns the last index. The state is always up to date.
func (l *Log) Linearize(context.Context) (uint64, error) { return l.Entries(), nil }

// VerifyLeader returns raftstore.ErrNotLeader once Depose has been called.
func (l *Log) VerifyLeader(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.deposed {
		return raftstore.ErrNotLeader
	}
	return nil
}

// WaitLeader returns at once.
func (*Log) WaitLeader(context.Context) error { return nil }

// Leader always reports n1 as the leader.
func (l *Log) Leader() (raftstore.Member, uint64, bool) {
	return raftstore.Member{ID: "n1"}, max(l.Term.Load(), 1), true
}

// SetMembers sets the ids of the members.
func (l *Log) SetMembers(ids ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.members = ids
}

// Status reports the cluster ID, members and command set that the test has configured.
func (l *Log) Status() raftstore.Status {
	st := raftstore.Status{Cluster: l.Cluster, LeaderID: "n1", MinVersion: cmp.Or(l.Version.Load(), fsm.CommandVersion)}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range l.members {
		st.Members = append(st.Members, raftstore.Member{ID: id})
	}
	return st
}

// Ask passes the question to l.Answer. Without that, there is no leader to ask.
func (l *Log) Ask(ctx context.Context, question []byte) ([]byte, error) {
	if l.Answer == nil {
		return nil, raftstore.ErrNoLeader
	}
	return l.Answer(ctx, question)
}

// RunWhileLeader calls lead once. Unless lead fails, it then blocks until ctx ends.
func (*Log) RunWhileLeader(ctx context.Context, lead func(context.Context, uint64) error) error {
	if err := lead(ctx, 1); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

// WithoutFeed runs change against a copy of the state, and then restores the real state from that copy. Readers of the
// feed thus miss the individual changes, as after the installation of a snapshot. WithoutFeed must run in a synctest
// bubble, because it waits until the readers are idle before and after.
func (l *Log) WithoutFeed(change func()) {
	synctest.Wait()
	defer synctest.Wait()
	l.mu.Lock()
	original := l.State
	l.State = fsm.New()
	copyState(l.State, original)
	l.mu.Unlock()
	change()
	l.mu.Lock()
	defer l.mu.Unlock()
	copyState(original, l.State)
	l.State = original
}

// BeforeNext calls f before the next command, which fails with f's error. f may write commands that overtake it.
func (l *Log) BeforeNext(f func() error) {
	l.Intercept(func(context.Context) error {
		l.Intercept(nil, nil)
		return f()
	}, nil)
}

// RefuseNext makes the next command fail without an effect.
func (l *Log) RefuseNext() { l.BeforeNext(func() error { return raftstore.ErrNoLeader }) }

// Restore replaces a state with a backup of from, which may be the same one.
func Restore(to, from *fsm.State) {
	restored, err := fsm.PrepareRestoreAt(snapshot(from.View()), fsm.Present{})
	must(err)
	must(to.Restore(snapshot(restored)))
}

// copyState replaces the content of to with a snapshot of from.
func copyState(to, from *fsm.State) { must(to.Restore(snapshot(from.View()))) }

func snapshot(v *fsm.View) *bytes.Buffer {
	var b bytes.Buffer
	_, err := v.WriteTo(&b)
	must(err)
	return &b
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
