package framework

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// answerKept is for how long the frameworks of one node share an answer.
const answerKept = 100 * time.Millisecond

// answers maps recent questions to an *answer. It is global because a program's backends have only their log in common.
var answers sync.Map

type answer struct {
	asking  longlock.Mutex
	known   bool
	leaders map[string]string
	err     error
}

// share calls ask, unless another framework has just asked an equal question.
func share(ctx context.Context, question any, ask func() (map[string]string, error)) (map[string]string, error) {
	if !reflect.ValueOf(question).Comparable() { // a program's dialer may be a function
		return ask()
	}
	entry, _ := answers.LoadOrStore(question, new(answer))
	a := entry.(*answer)
	if !a.asking.TryLock() {
		if err := a.asking.Acquire(ctx); err != nil {
			return nil, err
		}
	}
	defer a.asking.Unlock()
	if !a.known {
		a.leaders, a.err = ask()
		a.known = ctx.Err() == nil // the next caller may be more patient
		time.AfterFunc(answerKept, func() { answers.CompareAndDelete(question, a) })
	}
	return a.leaders, a.err
}

// askMesos is scheduler.Probe, shared among the node's frameworks that connect in the same way.
func (f *Eligibility) askMesos(ctx context.Context, c scheduler.Config) (map[string]string, error) {
	question := struct{ node, master, detector, tls, dialer, principal, secret any }{
		f.Peers, c.Master, c.Detector, c.TLS, c.Dialer, c.Credentials.Principal(), c.Credentials.Secret(),
	}
	return share(ctx, question, func() (map[string]string, error) { return scheduler.Probe(ctx, c) })
}

// askPeers has the other nodes probe their masters, once for all of this node's frameworks.
func (f *Eligibility) askPeers(ctx context.Context) error {
	_, err := share(ctx, f.Peers, func() (map[string]string, error) {
		f.Peers.CheckMembers(ctx)
		return nil, ctx.Err()
	})
	return err
}
