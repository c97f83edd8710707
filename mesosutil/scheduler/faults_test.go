package scheduler

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestPermanentErrorsStopTheClient(t *testing.T) {
	for _, c := range []struct {
		status int
		text   string
		event  string
		after  bool // SUBSCRIBED
		want   error
	}{
		{status: 401, text: "401 Unauthorized.", want: mesosutil.ErrUnauthorized},
		{status: 403, want: mesosutil.ErrUnauthorized},
		{status: 403, text: "Requests to this host name are not allowed", want: ErrRefused},
		{status: 400, text: "Authenticated principal 'a' does not match principal 'b' set in `FrameworkInfo`", want: ErrRefused},
		{status: 406, want: ErrRefused},
		{event: "Framework has been removed", want: ErrFrameworkRemoved},
		{event: "Not authorized to use roles '{ a }'", want: mesosutil.ErrUnauthorized},
		{event: "Role 'x' is not present in the master's --roles", want: ErrRefused},
		{event: "Framework failed over", after: true, want: ErrFailedOver},
		{event: "Framework has been removed", after: true, want: ErrFrameworkRemoved},
	} {
		t.Run(fmt.Sprintf("%d %s %v", c.status, c.event, c.after), func(t *testing.T) {
			m := startMaster(t)
			if c.status != 0 {
				m.script(func(w http.ResponseWriter, _ *http.Request) bool { answer(c.status, c.text)(w); return true }, nil)
			}
			d := startDriver(t, m.host(), nil)
			if c.status == 0 {
				s := m.next(t)
				if c.after {
					s.send(subscribedEvent("fw", time.Hour))
				}
				s.send(errorEvent(c.event))
			}
			if err := d.end(); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text+c.event) {
				t.Fatalf("Run ended with %v, want %v", err, c.want)
			}
			if n := m.subscribeCount(); n != 1 {
				t.Fatalf("subscribed %d times", n)
			}
			if st := d.Status(); st.Subscribed || !errors.Is(st.Err, c.want) {
				t.Fatalf("Status = %+v, want it unsubscribed with the error %v", st, c.want)
			}
		})
	}
}

func TestTransientFailuresAreRetried(t *testing.T) {
	for name, fail := range map[string]func(*fakeStream){
		"the authorizer fails":  func(s *fakeStream) { s.send(errorEvent("Authorization failure: timed out")) },
		"not RecordIO":          func(s *fakeStream) { s.raw("hello\n") },
		"length beyond uint63":  func(s *fakeStream) { s.raw("18446744073709551615\nx") },
		"record over the limit": func(s *fakeStream) { s.raw("1000001\n") },
		"not a message":         func(s *fakeStream) { s.raw("3\nxyz") },
		"no framework id": func(s *fakeStream) {
			s.send(&scheduler.Event{Type: scheduler.Event_SUBSCRIBED, Subscribed: &scheduler.Event_Subscribed{FrameworkID: &mesos.FrameworkID{}}})
		},
		"cut in a record": func(s *fakeStream) { s.raw("10\nabc"); close(s.cut) },
	} {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			d := startDriver(t, m.host(), func(c *Config) { c.MaxRecordBytes = 1000000 })
			fail(m.next(t))
			m.next(t).send(subscribedEvent("fw", time.Hour))
			expect[EventSubscribed](d)
		})
	}
}

func TestGateGuardsEverySubscription(t *testing.T) {
	errDeposed := errors.New("deposed")
	for name, allowed := range map[string]int32{
		"before the first SUBSCRIBE":  0,
		"after the master's answer":   1,
		"before a second SUBSCRIBE":   2,
		"after the second SUBSCRIBED": 3,
	} {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			var passed atomic.Int32
			d := startDriver(t, m.host(), func(c *Config) {
				c.Gate = func(context.Context) error {
					if passed.Add(1) > allowed {
						return errDeposed
					}
					return nil
				}
			})
			var seen []string
			go func() {
				for s := range m.streams {
					s.send(subscribedEvent("fw", time.Hour))
					close(s.cut)
				}
			}()
			t.Cleanup(func() { close(m.streams) })
			for ev := range d.Events() {
				seen = append(seen, fmt.Sprintf("%T", ev))
			}
			err := receive(t, d.done, "the end of Run")
			assert.ErrorIs(t, "the end of Run", err, ErrGate)
			assert.ErrorIs(t, "the end of Run", err, errDeposed)
			if got, want := m.subscribeCount(), int(allowed+1)/2; got != want {
				t.Fatalf("%d SUBSCRIBEs got through, want %d", got, want)
			}
			if got, want := len(seen), []int{0, 0, 2, 2}[allowed]; got != want {
				t.Fatalf("events %v, want %d of them", seen, want)
			}
		})
	}
}

func TestHeartbeatIntervalIsBounded(t *testing.T) {
	seconds := func(s float64) *float64 { return &s }
	for _, c := range []struct {
		in   *float64
		want time.Duration
	}{
		{nil, 15 * time.Second}, {seconds(0), 15 * time.Second}, {seconds(-1), 15 * time.Second}, {seconds(math.NaN()), 15 * time.Second},
		{seconds(0.5), 500 * time.Millisecond}, {seconds(1e-9), time.Millisecond}, {seconds(1e300), time.Hour}, {seconds(math.Inf(1)), time.Hour},
	} {
		if got := heartbeatInterval(c.in); got != c.want {
			t.Errorf("%v: %v, want %v", c.in, got, c.want)
		}
	}
}

// The offers of a few thousand agents exceed the 4 MiB that mesos-go can read.
func TestLargeEventsArriveWhole(t *testing.T) {
	m := startMaster(t)
	d, s := subscribed(t, m, nil)
	big := offersEvent("o")
	big.Offers.Offers[0].Hostname = strings.Repeat("h", 6<<20)
	s.send(big)
	if got := len(expect[EventOffers](d).Offers[0].Hostname); got != 6<<20 {
		t.Fatalf("the offer's host name has %d bytes, want 6 MiB", got)
	}
}

// Without it, the master cannot tell this client's calls from those of its successor.
func TestAStreamWithoutAnIDIsNotUsed(t *testing.T) {
	m := startMaster(t)
	m.script(func(w http.ResponseWriter, r *http.Request) bool {
		m.script(nil, nil)
		kind := r.Header.Get("Content-Type")
		w.Header().Set("Content-Type", kind)
		fmt.Fprint(w, record(t, codecs.ByMediaType[encoding.MediaType(kind)], subscribedEvent("fw", time.Minute)))
		return true
	}, nil)
	d := startDriver(t, m.host(), nil)
	m.next(t).send(subscribedEvent("fw", time.Hour))
	if got := expect[EventSubscribed](d); got.HeartbeatInterval != time.Hour {
		t.Errorf("got %+v, want the second subscription", got)
	}
}

func TestNoOtherMasterIsTriedAfterARefusal(t *testing.T) {
	first, second := startMaster(t), startMaster(t)
	for _, m := range []*fakeMaster{first, second} {
		m.script(func(w http.ResponseWriter, _ *http.Request) bool {
			w.WriteHeader(http.StatusUnauthorized)
			return true
		}, nil)
	}
	err := startDriver(t, first.host()+","+second.host(), nil).end()
	if n := second.subscribeCount(); !errors.Is(err, mesosutil.ErrUnauthorized) || n != 0 {
		t.Errorf("got %v and %d calls to the second master, want ErrUnauthorized and none", err, n)
	}
}
