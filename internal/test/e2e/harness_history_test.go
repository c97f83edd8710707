package e2e_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

// history records requests of clients and their responses, to check them for
// linearizability: each driver is a separate object. A nil history records
// nothing.
type history struct {
	began time.Time
	mu    sync.Mutex
	names map[string]string // of the drivers, by id
	ops   map[string][]porcupine.Operation
}

func newHistory() *history {
	return &history{began: time.Now(), names: make(map[string]string), ops: make(map[string][]porcupine.Operation)}
}

// deed is one operation on a driver.
type deed struct {
	what  string // submit, kill, read, restore
	known bool   // its outcome; an unknown one may take effect at any time, or never
	id    string // in the response to a submission
	over  bool   // the response to a kill said that the driver had already ended

	// The result of a read.
	found    bool
	late     bool // it was not found, and may have been deleted after its end
	state    string
	attempts int

	kept bool // a restored archive definitely contains the driver
}

const never = int64(1) << 60

// add records an operation that started at call. name may be empty if the id of
// the driver is known.
func (h *history) add(name, id string, call time.Duration, d deed) {
	ret := int64(time.Since(h.began))
	if !d.known {
		ret = never
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	d.late = d.what == "read" && !d.found && len(h.names) > retained
	if name == "" {
		name = h.names[id]
	} else if id != "" {
		h.names[id] = name
	}
	h.ops[name] = append(h.ops[name], porcupine.Operation{ClientId: len(h.ops[name]), Input: d, Call: int64(call), Return: ret})
}

func (h *history) now() time.Duration {
	if h == nil {
		return 0
	}
	return time.Since(h.began)
}

func (h *history) submitted(name, id string, o outcome, call time.Duration) {
	if h != nil && o != refused {
		h.add(name, id, call, deed{what: "submit", known: o == acknowledged, id: id})
	}
}

func (h *history) killed(id string, o outcome, over bool, call time.Duration) {
	if h != nil && (o != refused || over) {
		h.add("", id, call, deed{what: "kill", known: o != unknown, over: over})
	}
}

func (h *history) read(id string, found bool, state string, attempts int, call time.Duration) {
	if h != nil {
		h.add("", id, call, deed{what: "read", known: true, found: found, state: state, attempts: attempts})
	}
}

// fate is the model's state of a driver. Mesos advances it between the operations,
// but never moves it back.
type fate struct {
	exists   bool
	id       string // empty: unknown
	attempts int
	stage    int
	end      string // the terminal state, once observed
	doomed   bool   // a kill was acknowledged
}

// The stages of one attempt, in order. A terminal state is final.
var stages = map[string]int{"LAUNCHING": 1, "RUNNING": 2, "KILLING": 3, "RETRYING": 4, "QUEUED": 4}

const over = 5

func (f fate) submit(d deed) []any {
	switch {
	case !d.known && f.exists:
		return []any{f}
	case !d.known:
		return []any{f, fate{exists: true}}
	case f.exists && f.id != "" && f.id != d.id:
		return nil // accepted twice
	}
	f.exists, f.id = true, d.id
	return []any{f}
}

func (f fate) kill(d deed) []any {
	doomed := f
	doomed.doomed = true
	switch {
	case !f.exists:
		return nil
	case !d.known:
		return []any{f, doomed}
	case d.over:
		f.stage = over
		return []any{f}
	case f.stage == over:
		return nil // killed after its end
	}
	return []any{doomed}
}

func (f fate) read(d deed) []any {
	const deleted = "deleted"
	switch {
	case d.found && (!f.exists || f.end == deleted), !d.found && f.exists && !d.late:
		return nil
	case !d.found && f.exists:
		f.stage, f.end = over, deleted
		return []any{f}
	case !d.found:
		return []any{f}
	}
	stage, running := stages[d.state]
	if !running {
		stage = over
	}
	switch {
	case d.attempts < f.attempts, d.attempts == f.attempts && stage < f.stage:
		return nil // moved backwards
	case f.stage == over && (running || f.end != "" && f.end != d.state):
		return nil // revived, or ended twice
	case f.doomed && running && d.state != "KILLING":
		return nil // an acknowledged kill was lost
	}
	f.attempts, f.stage = d.attempts, stage
	if !running {
		f.end = d.state
	}
	return []any{f}
}

// restore moves a driver back to an unknown earlier state, or removes it.
func (f fate) restore(d deed) []any {
	if !f.exists {
		return []any{f}
	}
	next := []any{fate{exists: true, id: f.id}}
	if !d.kept {
		next = append(next, fate{})
	}
	if !d.known {
		next = append(next, f)
	}
	return next
}

var driverModel = porcupine.NondeterministicModel{
	Init: func() []any { return []any{fate{}} },
	Step: func(state, in, _ any) []any {
		f, d := state.(fate), in.(deed)
		return map[string]func(deed) []any{"submit": f.submit, "kill": f.kill, "read": f.read, "restore": f.restore}[d.what](d)
	},
	Equal: func(a, b any) bool { return a == b },
}

// check reports each driver whose history no order of the operations can explain,
// and writes a visualization to a file in dir.
func (h *history) check(t *testing.T, dir string, restores []restore) {
	t.Helper()
	model, count := driverModel.ToModel(), 0
	for name, ops := range h.ops {
		for _, r := range restores {
			ops = r.in(ops)
		}
		count += len(ops)
		result, info := porcupine.CheckOperationsVerbose(model, ops, time.Minute)
		if result == porcupine.Ok {
			continue
		}
		picture := filepath.Join(dir, "history-"+name+".html")
		t.Errorf("the history of %s is not linearizable (%s); see %s", name, result, picture)
		for _, op := range ops {
			t.Logf("  %6.2fs to %6.2fs %+v", time.Duration(op.Call).Seconds(), time.Duration(op.Return).Seconds(), op.Input)
		}
		if err := porcupine.VisualizePath(model, info, picture); err != nil {
			t.Error(err)
		}
	}
	t.Logf("checked %d operations on %d drivers; all are linearizable unless reported above", count, len(h.ops))
}

// restore is one attempt to restore an archive.
type restore struct {
	known        bool          // it definitely happened
	saved        time.Duration // when the backup began
	began, ended time.Duration
	over         map[string]bool // ids of the drivers that had ended before the backup
}

// in adds the restore to the history of one driver.
func (r restore) in(ops []porcupine.Operation) []porcupine.Operation {
	d := deed{what: "restore", known: r.known}
	for _, op := range ops {
		was := op.Input.(deed)
		d.kept = d.kept || was.what == "submit" && was.known && op.Return < int64(r.saved)
	}
	end := int64(r.ended)
	if !r.known {
		end = never
	}
	return append(ops[:len(ops):len(ops)], porcupine.Operation{ClientId: len(ops), Input: d, Call: int64(r.began), Return: end})
}

// forgotten reports whether a submission may be missing because of a restored
// archive.
func (s *story) forgotten(sub *submission) bool {
	for _, r := range s.restores {
		if sub.called < r.ended && sub.answered >= r.saved {
			return true
		}
	}
	return false
}

// setBack reports whether a restored archive may have returned a driver to an
// earlier state.
func (s *story) setBack(sub *submission) bool {
	for _, r := range s.restores {
		if sub.called < r.ended && !r.over[sub.id] {
			return true
		}
	}
	return false
}

// checkSetBack checks the journal of such a driver: a restore may start it again,
// but only after its end.
func checkSetBack(notes []attempt, problem func(format string, args ...any)) {
	for i := range notes {
		if i > 0 && notes[i-1].end > notes[i].start {
			problem("two attempts ran at once")
		}
	}
}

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
