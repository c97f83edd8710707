package fake

import (
	"bytes"
	"context"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Unnoticed calls change, whose commands reach the state only at the end. The feed has then lost their changes.
// It needs virtual time, and waits until all readers of the feed are idle before and after.
func (l *Log) Unnoticed(change func()) {
	synctest.Wait()
	defer synctest.Wait()
	l.mu.Lock()
	shown := l.State
	l.State = fsm.New()
	copyState(l.State, shown)
	l.mu.Unlock()
	change()
	l.mu.Lock()
	defer l.mu.Unlock()
	copyState(shown, l.State)
	l.State = shown
}

// Restore replaces a state with a backup of from, which may be the same one.
func Restore(to, from *fsm.State) {
	restored, err := fsm.PrepareRestore(snapshot(from.View()))
	must(err)
	must(to.Restore(snapshot(restored)))
}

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

// BeforeNext calls f before the next command, which fails with f's error. f may write commands that overtake it.
func (l *Log) BeforeNext(f func() error) {
	l.Intercept(func(context.Context) error {
		l.Intercept(nil, nil)
		return f()
	}, nil)
}

// RefuseNext makes the next command fail without an effect.
func (l *Log) RefuseNext() { l.BeforeNext(func() error { return raftstore.ErrNoLeader }) }
