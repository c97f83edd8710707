package framework

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// sightings is what a node has learned from its probes.
type sightings struct {
	leader  string // the latest leading master
	current bool   // the latest probe has found it
	// former is the leader before that, until replacedAt.
	former     string
	replacedAt time.Time
	followed   map[string]string // by master, the latest other one that it has named as the leader

	// mixed is the result of a probe that has found several leaders. If the node has never found a single one, the cause is
	// no election. The result then holds until these masters agree, so an outage of one Mesos does not hide it.
	mixed map[string]string
}

// leadersIn returns the different names in a result of scheduler.Probe.
func leadersIn(found map[string]string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(maps.Values(found))), func(name string) bool { return name == "" })
}

// note records a result of scheduler.Probe.
func (s *sightings) note(found map[string]string) {
	s.current = false
	names := leadersIn(found)
	if len(names) > 1 {
		s.mixed = found
		return
	}
	if s.leader == "" {
		answering := maps.Clone(s.mixed)
		maps.DeleteFunc(answering, func(master, _ string) bool { return found[master] == "" })
		if len(leadersIn(answering)) < len(leadersIn(s.mixed)) {
			return
		}
	}
	s.mixed = nil
	if len(names) == 0 {
		return
	}
	if names[0] != s.leader {
		s.former, s.replacedAt = s.leader, time.Now()
	}
	s.leader, s.current = names[0], true
	if s.followed == nil {
		s.followed = make(map[string]string)
	}
	for master, name := range found {
		if addr := strings.Join(addresses(master), ","); name != "" && name != addr {
			s.followed[addr] = name
		}
	}
}

// mixture returns an ErrOtherMesos if the node's masters belong to different Mesoses.
func (s *sightings) mixture() error {
	if s.mixed == nil {
		return nil
	}
	var entries []string
	for _, master := range slices.Sorted(maps.Keys(s.mixed)) {
		entries = append(entries, master+" leads to "+s.mixed[master])
	}
	return fmt.Errorf("%w: it lists the masters of different Mesoses, since %s; remove the wrong ones, and restart the node",
		ErrOtherMesos, strings.Join(entries, " and "))
}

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
