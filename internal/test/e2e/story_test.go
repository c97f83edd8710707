package e2e_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// kind is the kind of a driver in a story.
type kind string

const (
	runs       kind = "runs"
	failsFirst kind = "fails"  // supervised, its first attempt fails
	killed     kind = "killed" // runs until it is killed
)

// submission is a driver that a client has submitted, and what the client knows
// about it.
type submission struct {
	command
	kind kind
	id   string // if acknowledged
	outcome
	err error

	called, answered time.Duration // times in the history
}

// story is a set of clients that submit drivers while faults happen, and the
// final check.
type story struct {
	cluster *cluster
	journal journal
	think   time.Duration // between the submissions of one client
	seed    uint64        // for the clients' random choices
	spark   string        // from installSpark; empty: only shell commands
	history *history      // nil: not recorded

	clientsBlocked sync.RWMutex // clients hold it for reading during each of their turns

	mu       sync.Mutex
	subs     []*submission
	restores []restore
}

// user returns a client of the story. If there is a history, the network may lose
// responses.
func (s *story) user(t *testing.T) *user {
	u := s.cluster.user(t)
	if s.history != nil {
		u.history, u.http.Timeout = s.history, 5*time.Second
	}
	return u
}

func (s *story) add(sub *submission) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subs = append(s.subs, sub)
}

// client submits to all nodes in turn until ctx ends. Odd clients send an
// idempotency key and retry until a submission is acknowledged; the others try
// once, like spark-submit, and where it submits.
func (s *story) client(ctx context.Context, t *testing.T, me int, nodes []int) error {
	u := s.user(t)
	for n := 0; ctx.Err() == nil; n++ {
		if err := s.turn(t, u, me, n, nodes); err != nil {
			return err
		}
		pause(ctx, s.think)
	}
	return nil
}

// turn submits the n-th driver of a client, and kills it if that is its kind.
func (s *story) turn(t *testing.T, u *user, me, n int, nodes []int) error {
	s.clientsBlocked.RLock()
	defer s.clientsBlocked.RUnlock()
	sub := s.plan(me, n)
	sub.called = s.history.now()
	if me%2 == 1 {
		s.insist(t, u, sub, nodes, n)
	} else {
		// Always wait for a request in flight: only the server may lose it.
		sub.id, sub.outcome, sub.err = u.submit(t.Context(), s.cluster.forSpark(nodes[n%len(nodes)]), sub.command, "")
	}
	sub.answered = s.history.now()
	s.add(sub)
	if sub.kind == killed && sub.outcome == acknowledged {
		return u.kill(t.Context(), s.cluster, sub.id)
	}
	return nil
}

// insist repeats a submission with the same key until it is acknowledged.
func (s *story) insist(t *testing.T, u *user, sub *submission, nodes []int, n int) {
	key := "key-" + sub.name
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for ; ctx.Err() == nil; n++ {
		sub.id, sub.outcome, sub.err = u.submit(ctx, s.cluster.rest(nodes[n%len(nodes)]), sub.command, key)
		if sub.outcome == acknowledged {
			return
		}
		pause(ctx, 5*time.Millisecond)
	}
	t.Errorf("%s was never acknowledged: %v", sub.name, sub.err)
}

// plan selects the n-th driver of a client.
func (s *story) plan(me, n int) *submission {
	name := fmt.Sprintf("c%d-%d", me, n)
	dice := rand.New(rand.NewPCG(s.seed, uint64(me)<<32|uint64(n)))
	switch dice.IntN(8) {
	case 2:
		return &submission{command: s.journal.failsFirst(name), kind: failsFirst}
	case 5:
		return &submission{command: s.journal.runs(name, "300"), kind: killed}
	case 0, 7:
		if s.spark != "" {
			return &submission{command: s.journal.runsOnSpark(s.spark, name, fmt.Sprintf("0.%d", dice.IntN(5))), kind: runs}
		}
	}
	return &submission{command: s.journal.runs(name, fmt.Sprintf("0.%d", dice.IntN(5))), kind: runs}
}

// check waits until every driver has ended, and compares what the clients know,
// what the nodes report and what the drivers recorded.
func (s *story) check(t *testing.T) {
	t.Helper()
	u := s.cluster.user(t)
	s.killTheRest(t, u)
	listed := s.waitAllEnded(t, u)
	maps.DeleteFunc(listed, func(_ string, d api.Summary) bool { return d.Schedule != "" || strings.HasPrefix(d.Name, storedPrefix) })
	notes := s.journal.read(t)
	byName := make(map[string]api.Summary)
	for id, d := range listed {
		if _, twice := byName[d.Name]; twice {
			t.Errorf("%s was submitted once, but exists twice, also as %s", d.Name, id)
		}
		byName[d.Name] = d
	}
	count := make(map[outcome]int)
	for _, sub := range s.subs {
		count[sub.outcome]++
		d, there := byName[sub.name]
		switch {
		case s.forgotten(sub) && (!there || d.ID != sub.id):
			// It is gone, unless an earlier attempt of its client was accepted
			// after the restore.
		case !there && len(listed) >= retained && s.done(sub, notes[sub.name]):
		case sub.outcome == acknowledged && listed[sub.id].Name != sub.name:
			t.Errorf("%s was acknowledged as %s, but is lost", sub.name, sub.id)
		case sub.outcome == refused && there:
			t.Errorf("%s was refused (%v), but exists as %s", sub.name, sub.err, d.ID)
		case !there && len(notes[sub.name]) > 0:
			t.Errorf("%s does not exist, but ran: %+v", sub.name, notes[sub.name])
		case there:
			s.checkDriver(t, u, sub, d, notes[sub.name])
		}
		delete(byName, sub.name)
	}
	if len(byName) > 0 {
		t.Errorf("drivers without a submission: %v", slices.Sorted(maps.Keys(byName)))
	}
	s.checkNodesAgree(t, u)
	t.Logf("%d submissions: %v; %d drivers", len(s.subs), count, len(listed))
	if count[acknowledged] == 0 {
		t.Error("nothing was acknowledged")
	}
}

// retained is the smallest number of ended drivers that the nodes have by default before they
// delete one, apart from the two that storeEverything adds.
const retained = 178

// done reports whether a driver has done what it should, so that its record may be gone. After a
// restore, it may have done it twice, or failed because the archive lacked its application.
func (s *story) done(sub *submission, notes []attempt) bool {
	if sub.outcome == refused || len(notes) == 0 && (sub.kind != killed || sub.outcome != acknowledged) {
		return false
	}
	n, want := ends(notes), sub.wantEnds()
	return n == want || s.setBack(sub) && (n > want || len(notes) > 0 && notes[len(notes)-1].failed)
}

// killTheRest kills the drivers that should be killed but that their clients do
// not know: the submission was accepted, but its response was lost.
func (s *story) killTheRest(t *testing.T, u *user) {
	t.Helper()
	unknown := make(map[string]bool)
	for _, sub := range s.subs {
		if sub.kind == killed && (sub.outcome != acknowledged || s.setBack(sub)) {
			unknown[sub.name] = true
		}
	}
	eventually(t, "drivers of unknown outcome to be killed", func() string {
		listed, err := u.drivers(t.Context(), s.cluster.up(), "linearizable")
		if err != nil {
			return err.Error()
		}
		for id, d := range listed {
			if unknown[d.Name] && d.FinishedAt == nil {
				if err := u.kill(t.Context(), s.cluster, id); err != nil {
					return err.Error()
				}
			}
		}
		return ""
	})
}

// waitAllEnded waits until all drivers have ended, and returns the leader's final
// list.
func (s *story) waitAllEnded(t *testing.T, u *user) (listed map[string]api.Summary) {
	t.Helper()
	eventually(t, "all drivers to end", func() string {
		var err error
		listed, err = u.drivers(t.Context(), s.cluster.up(), "linearizable")
		if err != nil {
			return err.Error()
		}
		going := make(map[string]int)
		example := ""
		for id, d := range listed {
			if d.FinishedAt == nil {
				going[d.State]++
				example = fmt.Sprintf("%s (%s) is %s %s", id, d.Name, d.State, d.Reason)
			}
		}
		if len(going) > 0 {
			return fmt.Sprint(going, " ", example)
		}
		return ""
	})
	return listed
}

// wantState returns the final state of a driver of this kind.
func (k kind) wantState() string {
	if k == killed {
		return "KILLED"
	}
	return "FINISHED"
}

func (s *story) checkDriver(t *testing.T, u *user, sub *submission, d api.Summary, notes []attempt) {
	t.Helper()
	full, err := u.driver(t.Context(), s.cluster.up(), d.ID)
	if err != nil {
		t.Error(err)
		return
	}
	problem := func(format string, args ...any) {
		t.Errorf("%s (%s, %s): %s\nattempts %+v\njournal %+v", d.ID, sub.name, sub.kind, fmt.Sprintf(format, args...), full.Attempts, notes)
	}
	if s.setBack(sub) {
		checkSetBack(notes, problem)
		return
	}
	if want := sub.kind.wantState(); d.State != want && sub.outcome == acknowledged {
		problem("is %s, not %s: %s", d.State, want, d.Reason)
	}
	// Each attempt that reached an agent started exactly once, unless it was
	// killed first.
	started := make(map[string]int)
	for i, a := range notes {
		started[a.taskID]++
		if i > 0 && (notes[i-1].end == 0 || notes[i-1].end > a.start) && sub.kind != killed {
			problem("two attempts ran at once")
		}
	}
	for _, a := range full.Attempts {
		switch n := started[a.TaskID]; {
		case n == 0 && !a.Dropped && sub.kind != killed:
			problem("attempt %d never ran", a.Number)
		case n > 1, n == 1 && a.Dropped:
			problem("attempt %d ran %d times (dropped: %t)", a.Number, n, a.Dropped)
		}
		delete(started, a.TaskID)
	}
	if len(started) > 0 {
		problem("tasks ran that do not belong to attempts: %v", started)
	}
	if want := sub.wantEnds(); ends(notes) != want {
		problem("ended %d times, not %d", ends(notes), want)
	}
}

func ends(notes []attempt) (n int) {
	for _, a := range notes {
		if a.end != 0 && !a.failed {
			n++
		}
	}
	return n
}

func (s *submission) wantEnds() int {
	if s.kind == killed {
		return 0
	}
	return 1
}

// checkNodesAgree waits until stale reads return the same bytes from every
// running node.
func (s *story) checkNodesAgree(t *testing.T, u *user) {
	t.Helper()
	eventually(t, "the nodes to agree", func() string {
		want, err := u.listing(t.Context(), s.cluster.up(), "linearizable")
		if err != nil {
			return err.Error()
		}
		for i := range s.cluster.nodes() {
			if !s.cluster.Running(i) {
				continue
			}
			got, err := u.listing(t.Context(), s.cluster.rest(i), "stale")
			if err != nil {
				return err.Error()
			}
			if diff := cmp.Diff(want, got); diff != "" {
				return fmt.Sprintf("%s differs: %s", s.cluster.Info().Nodes[i].ID, diff[:min(len(diff), 2000)])
			}
		}
		return ""
	})
}
