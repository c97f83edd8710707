package scheduler

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

var bg = context.Background()

func TestCallsAreEncodedAsMesosExpects(t *testing.T) {
	agent := &mesos.AgentID{Value: "a"}
	seconds := func(s float64) *mesos.Filters { return &mesos.Filters{RefuseSeconds: &s} }
	ids := []mesos.OfferID{{Value: "o"}}
	launch := []mesos.Offer_Operation{{Type: mesos.Offer_Operation_LAUNCH, Launch: &mesos.Offer_Operation_Launch{TaskInfos: taskNamed("n")}}}
	for name, c := range map[string]struct {
		do   func(*running) error
		want *scheduler.Call // without the framework id; nil: nothing is sent
	}{
		"accept": {func(d *running) error {
			return d.Accept(bg, []string{"o"}, taskNamed("n"), 2*time.Second)
		},
			&scheduler.Call{Type: scheduler.Call_ACCEPT, Accept: &scheduler.Call_Accept{OfferIDs: ids, Operations: launch, Filters: seconds(2)}}},
		"accept, Mesos' own filter": {func(d *running) error { return d.Accept(bg, []string{"o"}, taskNamed("n"), -1) },
			&scheduler.Call{Type: scheduler.Call_ACCEPT, Accept: &scheduler.Call_Accept{OfferIDs: ids, Operations: launch}}},
		"accept nothing": {func(d *running) error { return d.Accept(bg, []string{"o"}, nil, 0) },
			&scheduler.Call{Type: scheduler.Call_DECLINE, Decline: &scheduler.Call_Decline{OfferIDs: ids, Filters: seconds(0)}}},
		"decline for longer than Mesos allows": {func(d *running) error { return d.Decline(bg, []string{"o"}, 10*maxRefuseDuration) },
			&scheduler.Call{Type: scheduler.Call_DECLINE, Decline: &scheduler.Call_Decline{OfferIDs: ids, Filters: seconds(31536000)}}},
		"decline an offer that is not held": {func(d *running) error { return d.Decline(bg, []string{"x"}, 0) }, nil},
		"kill": {func(d *running) error { return d.Kill(bg, "t", "", nil) },
			&scheduler.Call{Type: scheduler.Call_KILL, Kill: &scheduler.Call_Kill{TaskID: mesos.TaskID{Value: "t"}}}},
		"kill with grace": {func(d *running) error { return d.Kill(bg, "t", "a", new(1500*time.Millisecond)) },
			&scheduler.Call{Type: scheduler.Call_KILL, Kill: &scheduler.Call_Kill{TaskID: mesos.TaskID{Value: "t"}, AgentID: agent,
				KillPolicy: &mesos.KillPolicy{GracePeriod: &mesos.DurationInfo{Nanoseconds: 1500000000}}}}},
		"acknowledge": {func(d *running) error { return d.Acknowledge(bg, "a", "t", []byte("u")) },
			&scheduler.Call{Type: scheduler.Call_ACKNOWLEDGE, Acknowledge: &scheduler.Call_Acknowledge{AgentID: *agent, TaskID: mesos.TaskID{Value: "t"}, UUID: []byte("u")}}},
		"acknowledge without uuid": {func(d *running) error { return d.Acknowledge(bg, "a", "t", nil) }, nil},
		"reconcile implicitly": {func(d *running) error { return d.Reconcile(bg, nil) },
			&scheduler.Call{Type: scheduler.Call_RECONCILE, Reconcile: &scheduler.Call_Reconcile{}}},
		"reconcile none": {func(d *running) error { return d.Reconcile(bg, []Task{}) }, nil},
		"reconcile explicitly": {func(d *running) error { return d.Reconcile(bg, []Task{{"t", "a"}, {"u", ""}}) },
			&scheduler.Call{Type: scheduler.Call_RECONCILE, Reconcile: &scheduler.Call_Reconcile{Tasks: []scheduler.Call_Reconcile_Task{
				{TaskID: mesos.TaskID{Value: "t"}, AgentID: agent}, {TaskID: mesos.TaskID{Value: "u"}}}}}},
		"revive": {func(d *running) error { return d.Revive(bg) }, &scheduler.Call{Type: scheduler.Call_REVIVE}},
		"revive roles": {func(d *running) error { return d.Revive(bg, "r", "s") },
			&scheduler.Call{Type: scheduler.Call_REVIVE, Revive: &scheduler.Call_Revive{Roles: []string{"r", "s"}}}},
		"suppress": {func(d *running) error { return d.Suppress(bg) }, &scheduler.Call{Type: scheduler.Call_SUPPRESS}},
		"suppress roles": {func(d *running) error { return d.Suppress(bg, "r") },
			&scheduler.Call{Type: scheduler.Call_SUPPRESS, Suppress: &scheduler.Call_Suppress{Roles: []string{"r"}}}},
		"message": {func(d *running) error { return d.Message(bg, "a", "e", []byte("m")) },
			&scheduler.Call{Type: scheduler.Call_MESSAGE, Message: &scheduler.Call_Message{AgentID: *agent, ExecutorID: mesos.ExecutorID{Value: "e"}, Data: []byte("m")}}},
		"shutdown": {func(d *running) error { return d.Shutdown(bg, "e", "a") },
			&scheduler.Call{Type: scheduler.Call_SHUTDOWN, Shutdown: &scheduler.Call_Shutdown{ExecutorID: mesos.ExecutorID{Value: "e"}, AgentID: *agent}}},
		"accept inverse": {func(d *running) error { return d.AcceptInverse(bg, []string{"o"}, time.Second) },
			&scheduler.Call{Type: scheduler.Call_ACCEPT_INVERSE_OFFERS, AcceptInverseOffers: &scheduler.Call_AcceptInverseOffers{InverseOfferIDs: ids, Filters: seconds(1)}}},
		"decline inverse": {func(d *running) error { return d.DeclineInverse(bg, []string{"o"}, time.Second) },
			&scheduler.Call{Type: scheduler.Call_DECLINE_INVERSE_OFFERS, DeclineInverseOffers: &scheduler.Call_DeclineInverseOffers{InverseOfferIDs: ids, Filters: seconds(1)}}},
		"teardown": {func(d *running) error { return d.Teardown(bg) }, &scheduler.Call{Type: scheduler.Call_TEARDOWN}},
	} {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			d, s := subscribed(t, m, nil)
			s.send(offersEvent("o"))
			expect[EventOffers](d)
			assert.NoError(t, c.do(d))
			if c.want == nil {
				if seen := m.seen(); len(seen) != 0 {
					t.Fatalf("the master received %v, want no calls", seen)
				}
				return
			}
			c.want.FrameworkID = &mesos.FrameworkID{Value: "fw"}
			got := m.lastCall(t)
			if diff := cmp.Diff(c.want, got.call); diff != "" {
				t.Fatalf("call that the master received (-want +got):\n%s", diff)
			}
			if got.streamID != s.id {
				t.Fatalf("sent with stream id %q, want %q", got.streamID, s.id)
			}
		})
	}
}

// These texts are from a Mesos 1.11 master.
func TestCallErrorsSayWhatHappened(t *testing.T) {
	for _, c := range []struct {
		status int
		text   string
		want   error
	}{
		{400, "The stream ID 'x' included in this request didn't match the stream ID currently associated with framework ID fw", mesosutil.ErrStaleStream},
		{400, "All non-subscribe calls should include the 'Mesos-Stream-Id' header", mesosutil.ErrStaleStream},
		{400, "Framework cannot be found", mesosutil.ErrStaleStream},
		{400, "Failed to validate scheduler::Call: Expecting 'kill' to be present", mesosutil.ErrCallRejected},
		{401, "", mesosutil.ErrUnauthorized},
		{403, "Framework is not subscribed", mesosutil.ErrStaleStream},
		{403, "Not authorized to register framework with roles { a }", mesosutil.ErrUnauthorized},
		{403, "Requests to this host name are not allowed", mesosutil.ErrCallRejected},
		{404, "", mesosutil.ErrCallRejected},
		{409, "", mesosutil.ErrStaleStream},
		{307, "", mesosutil.ErrMasterGone},
		{429, "", mesosutil.ErrMasterGone},
		{503, "", mesosutil.ErrMasterGone},
		{500, "", mesosutil.ErrCallOutcomeUnknown},
	} {
		t.Run(fmt.Sprint(c.status, " ", c.text), func(t *testing.T) {
			m := startMaster(t)
			d, s := subscribed(t, m, nil)
			m.script(nil, func(w http.ResponseWriter, _ *scheduler.Call) bool { answer(c.status, c.text)(w); return true })
			err := d.Revive(bg)
			var call *mesosutil.CallError
			if !errors.Is(err, c.want) || !errors.As(err, &call) || call.Status != c.status || call.Call != "REVIVE" {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			if call.NoEffect() != (c.want != mesosutil.ErrCallOutcomeUnknown) {
				t.Fatalf("NoEffect = %t for %v, want false if and only if the outcome is unknown", call.NoEffect(), err)
			}
			if !strings.Contains(err.Error(), c.text) {
				t.Fatalf("error = %q, want it to contain %q", err, c.text)
			}
			// Whatever the response to a call, only the stream determines when
			// it has ended.
			s.send(offersEvent("o"))
			expect[EventOffers](d)
		})
	}
}

func TestAnUnansweredCallHasAnUnknownOutcome(t *testing.T) {
	m := startMaster(t)
	d, _ := subscribed(t, m, nil)
	m.script(nil, func(w http.ResponseWriter, _ *scheduler.Call) bool {
		conn, _, err := w.(http.Hijacker).Hijack()
		if err == nil {
			conn.Close()
		}
		return true
	})
	if err := d.Revive(bg); !errors.Is(err, mesosutil.ErrCallOutcomeUnknown) {
		t.Errorf("connection closed: %v", err)
	}
	m.script(nil, func(http.ResponseWriter, *scheduler.Call) bool { <-m.stopped; return true })
	d.cfg.CallTimeout = 50 * time.Millisecond // only after the subscription, which needs more time
	err := d.Revive(bg)
	assert.ErrorIs(t, "a call without an answer", err, mesosutil.ErrCallOutcomeUnknown)
	assert.ErrorIs(t, "a call without an answer", err, context.DeadlineExceeded)
	ctx, cancel := context.WithCancel(bg)
	cancel()
	if err := d.Revive(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled before: %v", err)
	}
}

func TestACallToADeadMasterReturnsErrMasterGone(t *testing.T) {
	m := startMaster(t)
	d, _ := subscribed(t, m, nil)
	d.mu.Lock()
	d.current.endpoint = "http://" + netutil.ReserveAddr(t) + schedulerPath // the stream has not noticed yet
	d.mu.Unlock()
	if err := d.Revive(bg); !errors.Is(err, mesosutil.ErrMasterGone) {
		t.Fatalf("Revive = %v, want ErrMasterGone", err)
	}
}

func TestOffersAreFencedToTheirSubscription(t *testing.T) {
	m := startMaster(t)
	d, first := subscribed(t, m, nil)
	first.send(offersEvent("old"))
	close(first.cut)
	second := m.next(t)
	second.send(subscribedEvent("fw", time.Hour), offersEvent("new", "rescinded"), &scheduler.Event{
		Type: scheduler.Event_RESCIND, Rescind: &scheduler.Event_Rescind{OfferID: mesos.OfferID{Value: "rescinded"}}})
	expect[EventOffers](d)
	expect[EventDisconnected](d)
	expect[EventSubscribed](d)
	expect[EventOffers](d)
	expect[EventRescind](d)
	tasks := taskNamed("n")
	for _, ids := range [][]string{{"old"}, {"rescinded"}, {"new", "old"}, {}, nil} {
		if err := d.Accept(bg, ids, tasks, 0); !errors.Is(err, mesosutil.ErrStaleOffer) {
			t.Errorf("Accept(%v) = %v, want ErrStaleOffer", ids, err)
		}
	}
	assert.NoError(t, d.Decline(bg, []string{"old", "rescinded"}, 0))
	if len(m.seen()) != 0 {
		t.Fatalf("the calls that the master saw: got %v, want none", m.seen())
	}
	assert.NoError(t, d.Accept(bg, []string{"new"}, tasks, 0))
	if err := d.Accept(bg, []string{"new"}, tasks, 0); !errors.Is(err, mesosutil.ErrStaleOffer) {
		t.Fatalf("accepted twice: %v", err)
	}
	if got := m.lastCall(t).streamID; got != second.id {
		t.Fatalf("sent with stream id %q, want %q", got, second.id)
	}
}

func TestAFailedCallLeavesItsOffersHeld(t *testing.T) {
	m := startMaster(t)
	d, s := subscribed(t, m, nil)
	s.send(offersEvent("keep", "rescinded"))
	expect[EventOffers](d)
	m.script(nil, func(w http.ResponseWriter, _ *scheduler.Call) bool {
		// One of the offers is rescinded during the call.
		s.send(&scheduler.Event{Type: scheduler.Event_RESCIND, Rescind: &scheduler.Event_Rescind{OfferID: mesos.OfferID{Value: "rescinded"}}})
		expect[EventRescind](d)
		answer(503, "")(w)
		return true
	})
	tasks := taskNamed("n")
	if err := d.Accept(bg, []string{"keep", "rescinded"}, tasks, 0); !errors.Is(err, mesosutil.ErrMasterGone) {
		t.Fatalf("Accept answered with 503 = %v, want ErrMasterGone", err)
	}
	m.script(nil, nil)
	if err := d.Accept(bg, []string{"rescinded"}, tasks, 0); !errors.Is(err, mesosutil.ErrStaleOffer) {
		t.Fatalf("Accept of the rescinded offer = %v, want ErrStaleOffer", err)
	}
	assert.NoError(t, d.Accept(bg, []string{"keep"}, tasks, 0))
}

func TestAnOfferIsUsedOnce(t *testing.T) {
	m := startMaster(t)
	d, s := subscribed(t, m, nil)
	s.send(offersEvent("o"))
	expect[EventOffers](d)
	var wg sync.WaitGroup
	results := make([]error, 8)
	for i := range results {
		wg.Go(func() { results[i] = d.Accept(bg, []string{"o"}, taskNamed("n"), 0) })
	}
	wg.Wait()
	won := slices.DeleteFunc(slices.Clone(results), func(err error) bool { return err != nil })
	if len(won) != 1 {
		t.Fatalf("the results: got %v, want exactly one success", results)
	}
	assert.Equal(t, "the number of calls that the master saw", len(m.seen()), 1)
}

func TestTeardownIsTheLastCall(t *testing.T) {
	m := startMaster(t)
	d, s := subscribed(t, m, nil)
	s.send(offersEvent("o"))
	expect[EventOffers](d)
	assert.NoError(t, d.Teardown(bg))
	if err := d.Decline(bg, []string{"o"}, 0); err != nil {
		t.Errorf("declining: %v", err)
	}
	if err := d.Revive(bg); !errors.Is(err, mesosutil.ErrNotSubscribed) {
		t.Errorf("Revive = %v, want ErrNotSubscribed", err)
	}
	if err := d.end(); err != nil {
		t.Errorf("Run ended with %v", err)
	}
	receiveClosed(t, s.ended)
	assert.Equal(t, "the number of calls that the master saw", len(m.seen()), 1)
	assert.Equal(t, "the number of subscriptions", m.subscribeCount(), 1)
}

// The stream of a framework that is torn down may end before the response to the
// call arrives.
func TestTeardownCompletesIfTheStreamEndsFirst(t *testing.T) {
	for name, status := range map[string]int{"answered": 202, "answer lost": 500, "answer lost and framework forgotten": 501} {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			d, s := subscribed(t, m, nil)
			m.script(nil, func(w http.ResponseWriter, _ *scheduler.Call) bool {
				close(s.cut)
				testutil.WaitUntil(t, "the client sees the end", func() bool { return !d.Status().Subscribed })
				answer(status, "")(w)
				return true
			})
			_ = d.Teardown(bg)
			switch status {
			case 500:
				m.next(t).send(errorEvent("Framework has been removed"))
			case 501:
				m.script(nil, nil)
				m.next(t).send(subscribedEvent("fw", time.Minute))
			}
			if err := d.end(); err != nil {
				t.Fatalf("Run ended with %v", err)
			}
		})
	}
}

func TestARefusedTeardownLeavesTheClientRunning(t *testing.T) {
	m := startMaster(t)
	d, s := subscribed(t, m, nil)
	m.script(nil, func(w http.ResponseWriter, _ *scheduler.Call) bool { answer(400, "no")(w); return true })
	if err := d.Teardown(bg); !errors.Is(err, mesosutil.ErrCallRejected) {
		t.Fatalf("Teardown answered with 400 = %v, want ErrCallRejected", err)
	}
	s.send(errorEvent("Framework has been removed")) // removed by someone else
	if err := d.end(); !errors.Is(err, ErrFrameworkRemoved) {
		t.Fatalf("Run ended with %v", err)
	}
}

// Callers of Teardown may stop reading events: Run must not wait for them.
func TestTeardownDoesNotWaitForAReader(t *testing.T) {
	m := startMaster(t)
	d, s := subscribed(t, m, func(c *Config) { c.Buffer = 1 })
	s.send(offersEvent("1"), offersEvent("2"), offersEvent("3"))
	testutil.WaitUntil(t, "the driver is blocked", func() bool { return len(d.events) == 1 })
	assert.NoError(t, d.Teardown(bg))
	assert.NoError(t, receive(t, d.done, "the end of Run"))
}

func TestAnOfferIsStaleDuringAndAfterItsAccept(t *testing.T) {
	m := startMaster(t)
	d, s := subscribed(t, m, nil)
	s.send(offersEvent("o"))
	expect[EventOffers](d)
	again := func(when string) {
		if err := d.Accept(bg, []string{"o"}, taskNamed("second"), 0); !errors.Is(err, mesosutil.ErrStaleOffer) {
			t.Errorf("%s the first ACCEPT: got %v, want ErrStaleOffer", when, err)
		}
	}
	m.script(nil, func(http.ResponseWriter, *scheduler.Call) bool {
		m.script(nil, nil)
		again("during")
		return false
	})
	assert.NoError(t, d.Accept(bg, []string{"o"}, taskNamed("first"), 0))
	again("after")
}

// The caller repeats only what it knows to have failed.
func TestCallsWithListsReportTheirFailures(t *testing.T) {
	m := startMaster(t)
	d, s := subscribed(t, m, nil)
	s.send(offersEvent("o"))
	expect[EventOffers](d)
	m.script(nil, func(w http.ResponseWriter, _ *scheduler.Call) bool {
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	for name, err := range map[string]error{"DECLINE": d.Decline(bg, []string{"o"}, 0), "RECONCILE": d.Reconcile(bg, nil)} {
		if !errors.Is(err, mesosutil.ErrMasterGone) {
			t.Errorf("%s: got %v, want ErrMasterGone", name, err)
		}
	}
}
