package remote_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/remote"
)

// forEachSeed runs test in virtual time, in a subtest that is named after its seed. It then checks that everything in want
// has occurred. A seed fixes the faults, but not the jitter of the client or of Raft.
func forEachSeed(t *testing.T, seeds uint64, want []string, test func(s *service, seed uint64)) {
	seen := &tally{counts: map[string]int{}}
	var finished uint64
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(time.Minute) }) // raft's goroutines finish their backoff after a shutdown
				nodes := 1                                    // three nodes take several times as much CPU time
				if seed%3 == 2 {
					nodes = 3
				}
				test(serve(t, nodes, seen), seed)
				finished++
			})
		})
	}
	if finished == seeds { // -run may select a single seed
		for _, f := range faults {
			want = append(want, string(f))
		}
		missing := slices.DeleteFunc(want, func(what string) bool { return seen.counts[what] > 0 })
		assert.Elements(t, fmt.Sprintf("what has never occurred with the seeds 0 to %d", seeds-1), missing, nil)
	}
}

func TestCommandsRunAtMostOnceAndErrorsAreTrue(t *testing.T) {
	want := []string{
		"eviction", "restore", "canceled call", "fault of another request", "refusal of an executed command whose key is forgotten",
		"success", "rejected", "not executed", "unknown, executions: 0", "unknown, executions: 1",
		"forgotten, executions: 0", "forgotten, executions: 1", "first result with Error.Key", "first result with NewKey",
	}
	forEachSeed(t, testutil.Sample[uint64](3, 30), want, func(s *service, seed uint64) {
		w := &writer{service: s, random: rand.New(rand.NewPCG(seed, 0)), noise: rand.New(rand.NewPCG(seed, 1))}
		w.client = s.clientFor("writer", w.roundTrip)
		executions := map[note]int{}
		for id := range 40 {
			w.writeNote(note{ID: id, Topic: publicTopic, Reject: w.random.IntN(5) == 0})
			executions[w.note] = s.executions(w.note)
		}
		time.Sleep(time.Second)
		for n, count := range executions {
			assert.Equal(s.t, fmt.Sprintf("executions of %+v long after its last call", n), s.executions(n), count)
		}
	})
}

// step is the plan for one request that carries a command.
type step struct {
	fault          fault
	forget, cancel bool // what happens before the client learns of the fault
}

// writer sends one command at a time, through random faults.
type writer struct {
	*service
	client *remote.Client
	random *rand.Rand // for the plans
	noise  *rand.Rand // for what depends on the number of requests, so that this doesn't change the plans

	note      note
	forget    func()   // makes the cluster forget the note's key
	forgotten bool     // forget has been called after the note's execution
	history   []string // of the note, for failures

	plan   []step // for the current call
	met    []fault
	cancel func()
}

// writeNote makes the first call for a note, and repeats it in the ways that the manual calls safe.
func (w *writer) writeNote(n note) {
	w.note = n
	w.history = nil
	w.forgotten = false
	w.forget = w.evictKeys
	if w.random.IntN(6) == 0 {
		w.forget = w.backUp()
	}
	var newKey, errorKey string
	if w.random.IntN(3) == 0 {
		var err error
		if newKey, err = writeRoute.NewKey(w.Ctx(), w.client); err != nil {
			assert.ErrorIs(w.t, "the error of NewKey", err, remote.ErrDenied)
			assert.Equal(w.t, "the outcome of NewKey", w.outcomeOf(err), remote.ErrNotExecuted)
			return
		}
	}
	for range 4 {
		var err error
		switch {
		case errorKey != "" && (newKey == "" || w.random.IntN(2) == 0):
			err = w.call("Error.Key", errorKey)
		case newKey != "":
			err = w.call("NewKey", newKey)
		default:
			err = w.call("Do", "")
		}
		if e, ok := errors.AsType[*remote.Error](err); ok && e.Key != "" {
			errorKey = e.Key
		}
		if newKey == "" && errorKey == "" && !errors.Is(err, remote.ErrNotExecuted) {
			return
		}
		if w.random.IntN(5) == 0 {
			w.forgetKey()
		}
	}
}

func (w *writer) forgetKey() {
	w.history = append(w.history, "keys forgotten")
	w.forgotten = w.executions(w.note) > 0
	w.forget()
}

func (w *writer) describe(what string) string {
	return fmt.Sprintf("%s, for %+v after %q", what, w.note, w.history)
}

// call makes one call with a new plan, and compares its outcome with the journal.
func (w *writer) call(keySource, key string) (err error) {
	ctx, cancel := context.WithCancel(w.t.Context())
	defer cancel()
	w.cancel = cancel
	w.plan, w.met = nil, nil
	for range w.random.IntN(5) {
		w.plan = append(w.plan, step{fault: pick(w.random, faults...), forget: w.random.IntN(4) == 0, cancel: w.random.IntN(10) == 0})
	}
	w.history = append(w.history, "call with "+keySource)
	before := w.executions(w.note)
	var result note
	if key == "" {
		result, err = writeRoute.Do(ctx, w.client, w.note)
	} else {
		result, err = writeRoute.DoWithKey(ctx, w.client, key, w.note)
	}
	w.history = append(w.history, fmt.Sprint("error: ", err))
	after := w.executions(w.note)
	assert.Equal(w.t, w.describe("executed more than once"), after > 1, false)

	switch outcome := w.outcomeOf(err); outcome {
	case nil, remote.ErrRejected:
		assert.Equal(w.t, w.describe("executions"), after, 1)
		assert.Equal(w.t, w.describe("rejected"), outcome == remote.ErrRejected, w.note.Reject)
		if w.note.Reject {
			assert.ErrorIs(w.t, w.describe("the service's error"), err, errUnwanted)
			w.seen.add("rejected")
		} else {
			assert.Equal(w.t, w.describe("the result"), result, w.note)
			w.seen.add("success")
		}
		if before == 1 {
			w.seen.add("first result with ", keySource)
		}
	case remote.ErrNotExecuted:
		assert.Equal(w.t, w.describe("executions by a call that returns ErrNotExecuted"), after-before, 0)
		assert.Equal(w.t, w.describe("ErrNotExecuted with an Error.Key"), keySource == "Error.Key", false)
		assert.Equal(w.t, w.describe("has a reason to give up"), ctx.Err() != nil || slices.ContainsFunc(w.met, fault.denies), true)
		w.seen.add("not executed")
	case remote.ErrOutcomeUnknown:
		e, ok := errors.AsType[*remote.Error](err)
		assert.Equal(w.t, w.describe("the error has a Key"), ok && e.Key != "", true)
		hidden := slices.ContainsFunc(w.met, fault.hidesOutcome)
		assert.Equal(w.t, w.describe("has a reason not to know"), hidden || key != "", true)
		if !hidden { // otherwise, an attempt before the last one may have executed the note
			assert.Equal(w.t, w.describe("executions by a call that was only refused"), after-before, 0)
		}
		if errors.Is(err, remote.ErrKeyForgotten) {
			w.seen.add("forgotten, executions: ", after)
		} else {
			w.seen.add("unknown, executions: ", after)
		}
	}
	return err
}

// outcomeOf returns the one outcome that an error must match, or nil for nil.
func (w *writer) outcomeOf(err error) error {
	if err == nil {
		return nil
	}
	outcomes := []error{remote.ErrRejected, remote.ErrNotExecuted, remote.ErrOutcomeUnknown}
	outcomes = slices.DeleteFunc(outcomes, func(outcome error) bool { return !errors.Is(err, outcome) })
	if len(outcomes) != 1 {
		w.t.Fatalf("%s: %q matches %q, want exactly one", w.describe("the outcome"), err, outcomes)
	}
	return outcomes[0]
}

// roundTrip follows the plan for requests that carry the command. The client may make any number of others.
func (w *writer) roundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodPost || r.URL.RawQuery != "" {
		f := noFault
		if w.noise.IntN(8) == 0 {
			f = pick(w.noise, faults...)
			w.history = append(w.history, fmt.Sprintf("?%s: %s", r.URL.RawQuery, f))
			w.seen.add("fault of another request")
		}
		if f.denies() { // the other faults must neither end the call nor hide its outcome
			w.met = append(w.met, f)
		}
		resp, _, err := w.send(r, f, w.noise)
		return resp, err
	}
	next := step{fault: noFault}
	if len(w.plan) > 0 {
		next, w.plan = w.plan[0], w.plan[1:]
	}
	w.met = append(w.met, next.fault)
	w.history = append(w.history, string(next.fault))
	w.seen.add(next.fault)
	if w.forgotten && (next.fault == nodeUnavailable || next.fault == proxyLimits) {
		w.seen.add("refusal of an executed command whose key is forgotten")
	}
	before := w.executions(w.note)
	resp, status, err := w.send(r, next.fault, w.noise)
	if status == http.StatusConflict {
		assert.Equal(w.t, w.describe("executions by a request whose key is forgotten"), w.executions(w.note)-before, 0)
	}
	if next.forget {
		w.forgetKey()
	}
	if next.cancel {
		w.history = append(w.history, "canceled")
		w.seen.add("canceled call")
		w.cancel()
		// Cancellation can cut off the body, without which even a node's refusal leaves the outcome unknown.
		w.met = append(w.met, truncatedResponse)
	}
	return resp, err
}

// rightsDelay is how long a watch may outlive its rights: the interval of the recheck, and that of a heartbeat.
const rightsDelay = 30*time.Second + 2*time.Second

func TestWatchesYieldEachEventOnceAndWithinTheirRights(t *testing.T) {
	want := []string{
		"resumed from a cursor", "event under earlier rights", "event withheld, rights: narrowed", "event withheld, rights: revoked",
	}
	forEachSeed(t, testutil.Sample[uint64](2, 15), want, func(s *service, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		ctx, cancel := context.WithCancel(s.t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		var watchers []*watcher
		for _, later := range []rights{full, narrowed, revoked} {
			// A watch that reconnects is checked anyway, so only one without faults depends on the recheck.
			for _, faulty := range []bool{false, true, true, true} {
				w := &watcher{
					service: s, user: fmt.Sprintf("watcher %d (later rights: %s, faults: %v)", len(watchers), later, faulty),
					later: later, getsFaults: faulty, random: rand.New(rand.NewPCG(seed, random.Uint64())),
				}
				client := s.clientFor(w.user, w.roundTrip)
				running.Go(func() { w.run(ctx, client) })
				watchers = append(watchers, w)
			}
		}
		time.Sleep(3 * time.Second) // with an empty cursor, a watch starts only when it reaches a node
		for _, w := range watchers {
			w.start(time.Duration(random.Int64N(int64(10 * time.Second))))
		}
		s.writeNotesFor(10*time.Second+rightsDelay+5*time.Second, random)
		for _, w := range watchers {
			w.faultsOn.Store(false)
		}
		time.Sleep(5 * time.Second) // for the last pauses and reconnections
		cancel()
		running.Wait()
		events := slices.DeleteFunc(s.notes(), func(n note) bool { return n.Reject })
		for _, w := range watchers {
			w.check(events)
		}
	})
}

// writeNotesFor writes batches of notes, so that a stream can also break off within a log entry.
func (s *service) writeNotesFor(duration time.Duration, random *rand.Rand) {
	id := 0
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond) {
		var batch []note
		for range 1 + random.IntN(3) {
			id++
			batch = append(batch, note{ID: id, Topic: pick(random, publicTopic, privateTopic)})
		}
		_, err := write.DoAll(s.Ctx(), s.Leader().Inside(), batch)
		assert.NoError(s.t, err)
	}
}

// watcher watches both topics, while its rights change.
type watcher struct {
	*service
	user       string
	later      rights
	getsFaults bool
	faultsOn   atomic.Bool
	changedAt  time.Time

	// Until run returns, only its goroutine uses these.
	random    *rand.Rand
	lastFault fault
	got       []note
	gotAt     []time.Time
	err       error
}

// start turns on the faults, and changes the rights after a delay.
func (w *watcher) start(delay time.Duration) {
	w.faultsOn.Store(w.getsFaults)
	w.changedAt = time.Now().Add(delay)
	time.AfterFunc(delay, func() { w.rights.Store(w.user, w.later) })
}

func (w *watcher) roundTrip(r *http.Request) (*http.Response, error) {
	f := noFault
	if w.faultsOn.Load() {
		f = pick(w.random, truncatedResponse, pick(w.random, faults...))
		w.seen.add(f)
	} else if len(w.got) == 0 && w.getsFaults {
		f = truncatedResponse // the first stream has to break off, or the watcher would never meet a fault
	}
	w.lastFault = f
	resp, _, err := w.send(r, f, w.random)
	return resp, err
}

// run collects events until the watch ends. After a fault that denies access, it continues from the cursor.
func (w *watcher) run(ctx context.Context, client *remote.Client) {
	var cursor remote.Cursor
	for {
		for event, err := range watchRoute.Watch(ctx, client, cursor, []string{publicTopic, privateTopic}) {
			cursor, w.err = event.Cursor, err
			if err == nil {
				w.got = append(w.got, event.Value)
				w.gotAt = append(w.gotAt, time.Now())
			}
		}
		if !errors.Is(w.err, remote.ErrDenied) || !w.lastFault.denies() {
			return
		}
		w.seen.add("resumed from a cursor")
	}
}

func (w *watcher) stillMaySee(n note) bool {
	return w.later == full || (w.later == narrowed && n.Topic == publicTopic)
}

// check expects all events up to some point, and from there on only those that the later rights allow.
func (w *watcher) check(events []note) {
	point := 0
	for point < min(len(w.got), len(events)) && w.got[point] == events[point] {
		point++
	}
	allowed := slices.DeleteFunc(slices.Clone(events[point:]), func(n note) bool { return !w.stillMaySee(n) })
	wantErr := context.Canceled
	switch {
	case w.later == revoked:
		wantErr = remote.ErrDenied
	case w.later == narrowed && w.getsFaults && errors.Is(w.err, remote.ErrTooFarBehind): // it has resumed within a log entry
		wantErr, allowed = remote.ErrTooFarBehind, nil
	}
	assert.Elements(w.t, fmt.Sprintf("the events of %s after the first %d", w.user, point), w.got[point:], allowed)
	if len(w.got) < len(events) {
		w.seen.add("event withheld, rights: ", w.later)
	}
	for i, n := range w.got {
		if delay := w.gotAt[i].Sub(w.changedAt); delay > 0 && !w.stillMaySee(n) {
			w.seen.add("event under earlier rights")
			if delay > rightsDelay {
				w.t.Fatalf("%s got %+v %v after it had lost the right to, want at most %v", w.user, n, delay, rightsDelay)
			}
		}
	}
	assert.ErrorIs(w.t, "the last error of "+w.user, w.err, wantErr)
}

// A cursor within a log entry counts the events that the earlier arguments have selected.
func TestAWatchThatIsNarrowedWithinALogEntryFailsInsteadOfSkippingEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, 1, nil)
		body := &truncatedBody{}
		client := s.clientFor("ann", func(r *http.Request) (*http.Response, error) {
			resp, err := s.transport.RoundTrip(r)
			if err == nil {
				unbuffered := struct {
					io.Reader
					io.Closer
				}{iotest.OneByteReader(resp.Body), resp.Body}
				body = &truncatedBody{ReadCloser: unbuffered, left: 1 << 20}
				resp.Body = body
			}
			return resp, err
		})
		notes := []note{{ID: 1, Topic: privateTopic}, {ID: 2, Topic: publicTopic}, {ID: 3, Topic: publicTopic}}
		leader := s.Leader().Inside()
		time.AfterFunc(time.Second, func() { write.DoAll(t.Context(), leader, notes) })
		var got []note
		var lastErr error
		for event, err := range watchRoute.Watch(s.Ctx(), client, "", []string{publicTopic, privateTopic}) {
			lastErr = err
			if err == nil {
				got = append(got, event.Value)
				s.rights.Store("ann", narrowed)
				body.left = 0
			}
		}
		assert.Elements(t, "the events", got, notes[:1])
		assert.ErrorIs(t, "the end of the watch", lastErr, remote.ErrTooFarBehind)
	})
}
