package scheduler

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func TestEventsComeInOrder(t *testing.T) {
	for _, codec := range []mesosutil.Codec{mesosutil.CodecProtobuf, mesosutil.CodecJSON} {
		t.Run(string(codec), func(t *testing.T) {
			m := startMaster(t)
			d := startDriver(t, m.host(), func(c *Config) { c.Codec = codec })
			s := m.next(t)
			if got := s.codec.Name; got != string(codec) {
				t.Fatalf("asked in %s, want %s", got, codec)
			}
			s.send(subscribedEvent("fw", 15*time.Second))
			sub := expect[EventSubscribed](d)
			want := EventSubscribed{FrameworkID: "fw", MasterURL: m.URL, HeartbeatInterval: 15 * time.Second}
			if diff := cmp.Diff(want, sub); diff != "" {
				t.Fatalf("subscription event (-want +got):\n%s", diff)
			}
			sendOneOfEach(s)
			if got := expect[EventOffers](d); got.Offers[1].ID.Value != "o2" {
				t.Fatalf("offers = %v, want o2 second", got)
			}
			got := []Event{
				expect[EventRescind](d), expect[EventInverseOffers](d), expect[EventRescindInverse](d), expect[EventUpdate](d),
				expect[EventMessage](d), expect[EventFailure](d), expect[EventFailure](d), expect[EventError](d),
			}
			wants := []Event{
				EventRescind{"o1"}, got[1], EventRescindInverse{"i1"}, got[3],
				EventMessage{"a", "e", []byte("hello")}, EventFailure{AgentID: "a"}, EventFailure{"a", "e", new(3)}, EventError{"odd"},
			}
			if diff := cmp.Diff(wants, got); diff != "" {
				t.Fatalf("events (-want +got):\n%s", diff)
			}
			if status := got[3].(EventUpdate).Status; status.TaskID.Value != "t" || string(status.UUID) != "0123456789abcdef" {
				t.Fatalf("status = %v, want task t with the UUID 0123456789abcdef", status)
			}
		})
	}
}

func sendOneOfEach(s *fakeStream) {
	agent := &mesos.AgentID{Value: "a"}
	s.send(heartbeatEvent(), offersEvent(), offersEvent("o1", "o2"), &scheduler.Event{Type: scheduler.Event_UNKNOWN},
		&scheduler.Event{Type: scheduler.Event_RESCIND, Rescind: &scheduler.Event_Rescind{OfferID: mesos.OfferID{Value: "o1"}}},
		&scheduler.Event{Type: scheduler.Event_INVERSE_OFFERS, InverseOffers: &scheduler.Event_InverseOffers{
			InverseOffers: []mesos.InverseOffer{{OfferID: mesos.OfferID{Value: "i1"}}}}},
		&scheduler.Event{Type: scheduler.Event_RESCIND_INVERSE_OFFER, RescindInverseOffer: &scheduler.Event_RescindInverseOffer{InverseOfferID: mesos.OfferID{Value: "i1"}}},
		&scheduler.Event{Type: scheduler.Event_UPDATE, Update: &scheduler.Event_Update{Status: mesos.TaskStatus{
			TaskID: mesos.TaskID{Value: "t"}, State: new(mesos.TASK_RUNNING), UUID: []byte("0123456789abcdef")}}},
		&scheduler.Event{Type: scheduler.Event_MESSAGE, Message: &scheduler.Event_Message{AgentID: *agent, ExecutorID: mesos.ExecutorID{Value: "e"}, Data: []byte("hello")}},
		&scheduler.Event{Type: scheduler.Event_FAILURE, Failure: &scheduler.Event_Failure{AgentID: agent}},
		&scheduler.Event{Type: scheduler.Event_FAILURE, Failure: &scheduler.Event_Failure{AgentID: agent, ExecutorID: &mesos.ExecutorID{Value: "e"}, Status: new(int32(3))}},
		errorEvent("odd"))
}

func TestSubscribesAgainWithTheSameID(t *testing.T) {
	m := startMaster(t)
	var given *mesos.FrameworkInfo
	d := startDriver(t, m.host(), func(c *Config) {
		c.Framework.FailoverTimeout = new(0.0) // mesos-go would omit the id
		given = c.Framework
	})
	first := m.next(t)
	if first.call.FrameworkID != nil {
		t.Fatalf("the ID in a new framework's call: got %v, want none", first.call.FrameworkID)
	}
	if first.call.Subscribe.FrameworkInfo.ID != nil {
		t.Fatalf("the ID in a new framework's info: got %v, want none", first.call.Subscribe.FrameworkInfo.ID)
	}
	first.send(subscribedEvent("fw-1", time.Hour))
	expect[EventSubscribed](d)
	close(first.cut)
	if lost := expect[EventDisconnected](d); !errors.Is(lost.Err, errStreamEnded) {
		t.Fatalf("disconnected with %v", lost.Err)
	}
	second := m.next(t)
	assert.Equal(t, "the ID in the second call", second.call.FrameworkID.GetValue(), "fw-1")
	assert.Equal(t, "the ID in the second call's framework info", second.call.Subscribe.FrameworkInfo.ID.GetValue(), "fw-1")
	second.send(subscribedEvent("fw-1", time.Hour))
	if again := expect[EventSubscribed](d); !again.Resubscribed {
		t.Fatal("not marked as a resubscription")
	}
	if given.ID != nil {
		t.Fatal("the caller's FrameworkInfo was changed")
	}
}

func TestADifferentFrameworkIDIsNeverAccepted(t *testing.T) {
	m := startMaster(t)
	d := startDriver(t, m.host(), func(c *Config) { c.Framework.ID = &mesos.FrameworkID{Value: "mine"} })
	m.next(t).send(subscribedEvent("other", time.Hour))
	if err := d.end(); !errors.Is(err, ErrFrameworkRemoved) {
		t.Fatalf("Run ended with %v", err)
	}
}

func TestFindsTheLeadingMaster(t *testing.T) {
	for name, reply := range map[string]func(w http.ResponseWriter, leader string){
		"redirect as Mesos writes it": func(w http.ResponseWriter, leader string) { redirect(w, "//"+leader+"/master/api/v1/scheduler") },
		"redirect with scheme":        func(w http.ResponseWriter, leader string) { redirect(w, "http://"+leader+schedulerPath) },
		"redirect to a bare host":     redirect,
		"redirect to nowhere":         func(w http.ResponseWriter, _ string) { redirect(w, "") },
		"redirect elsewhere":          func(w http.ResponseWriter, _ string) { redirect(w, "ftp://x/") },
		"no leader elected":           func(w http.ResponseWriter, _ string) { answer(503, "No leading master elected")(w) },
		"not a master":                func(w http.ResponseWriter, _ string) { answer(200, "<html>")(w) },
	} {
		t.Run(name, func(t *testing.T) {
			leader, standby := startMaster(t), startMaster(t)
			standby.script(func(w http.ResponseWriter, _ *http.Request) bool { reply(w, leader.host()); return true }, nil)
			d := startDriver(t, strings.Join([]string{netutil.ReserveAddr(t), standby.host(), leader.host()}, ","), nil)
			leader.next(t).send(subscribedEvent("fw", time.Hour))
			if got := expect[EventSubscribed](d).MasterURL; got != leader.URL {
				t.Fatalf("subscribed at %s, want %s", got, leader.URL)
			}
			if n := standby.subscribeCount(); n != 1 {
				t.Fatalf("the standby was asked %d times", n)
			}
		})
	}
}

func TestWaitsForALeadingMaster(t *testing.T) {
	for name, reply := range map[string]func(w http.ResponseWriter, m *fakeMaster){
		"election":              func(w http.ResponseWriter, _ *fakeMaster) { answer(503, "No leading master elected")(w) },
		"redirects in a circle": func(w http.ResponseWriter, m *fakeMaster) { redirect(w, "//"+m.host()+schedulerPath) },
	} {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			var leads atomic.Bool
			m.script(func(w http.ResponseWriter, _ *http.Request) bool {
				if leads.Load() {
					return false
				}
				reply(w, m)
				return true
			}, nil)
			d := startDriver(t, m.host(), nil)
			testutil.WaitUntil(t, "ErrNoLeadingMaster", func() bool { return errors.Is(d.Status().Err, ErrNoLeadingMaster) })
			leads.Store(true)
			m.next(t).send(subscribedEvent("fw", time.Hour))
			expect[EventSubscribed](d) // no EventDisconnected before the first subscription
			if st := d.Status(); !st.Subscribed || st.Err != nil || st.FrameworkID != "fw" || st.MasterURL != m.URL {
				t.Fatalf("Status = %+v, want framework fw subscribed at %s without an error", st, m.URL)
			}
		})
	}
}

func TestCancelingTheContextStopsTheClient(t *testing.T) {
	m := startMaster(t)
	arrived := make(chan struct{})
	m.script(nil, func(http.ResponseWriter, *scheduler.Call) bool { close(arrived); <-m.stopped; return true })
	d, s := subscribed(t, m, nil)
	inFlight := make(chan error, 1)
	go func() { inFlight <- d.Revive(context.Background()) }()
	receiveClosed(t, arrived)
	d.cancel()
	if err := d.end(); !errors.Is(err, context.Canceled) {
		t.Fatalf("Run ended with %v", err)
	}
	if err := receive(t, inFlight, "the end of the call"); !errors.Is(err, mesosutil.ErrCallOutcomeUnknown) {
		t.Fatalf("the call in flight ended with %v", err)
	}
	receiveClosed(t, s.ended)
	if err := d.Revive(context.Background()); !errors.Is(err, mesosutil.ErrNotSubscribed) {
		t.Fatalf("a call after Run: %v", err)
	}
	if err := d.Run(context.Background()); !errors.Is(err, ErrUsed) {
		t.Fatalf("a second Run: %v", err)
	}
	if n := len(m.seen()); n != 1 {
		t.Fatalf("the master saw %d calls", n)
	}
}

func receiveClosed(t *testing.T, c <-chan struct{}) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(waitTimeout):
		t.Fatal("never closed")
	}
}

func TestCredentialsAreSentAsBasicAuthentication(t *testing.T) {
	const secret = "s3cret-word"
	m := startMaster(t)
	var logs testutil.LogBuffer
	creds, err := mesosutil.NewCredentials("spark", secret)
	assert.NoError(t, err)
	d, s := subscribed(t, m, func(c *Config) {
		c.Credentials = creds
		c.Logger = slog.New(slog.NewTextHandler(&logs, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	assert.NoError(t, d.Revive(context.Background()))
	if got := s.call.Subscribe.FrameworkInfo.GetPrincipal(); got != "spark" {
		t.Fatalf("principal = %q, want spark", got)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, h := range m.headers {
		user, pass, ok := (&http.Request{Header: h}).BasicAuth()
		if !ok || user != "spark" || pass != secret {
			t.Fatalf("Authorization = %q, want basic authentication as spark with its secret", h.Get("Authorization"))
		}
	}
	if strings.Contains(logs.String(), secret) {
		t.Fatal("the secret is in the log")
	}
}

func TestHTTPSIsNeverDowngradedWithCredentials(t *testing.T) {
	secure, plain := newMaster(t), startMaster(t)
	secure.StartTLS()
	pool := x509.NewCertPool()
	pool.AddCert(secure.Certificate())
	creds, _ := mesosutil.NewCredentials("spark", "secret")
	d := startDriver(t, secure.host(), func(c *Config) {
		c.TLS = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
		c.Credentials = creds
	})
	s := secure.next(t)
	s.send(subscribedEvent("fw", time.Hour))
	if got := expect[EventSubscribed](d).MasterURL; got != "https://"+secure.host() {
		t.Fatalf("subscribed at %s", got)
	}
	secure.script(func(w http.ResponseWriter, _ *http.Request) bool {
		redirect(w, plain.URL+schedulerPath)
		return true
	}, nil)
	close(s.cut)
	expect[EventDisconnected](d)
	testutil.WaitUntil(t, "refusal to leave https", func() bool {
		err := d.Status().Err
		return err != nil && strings.Contains(err.Error(), "in the clear")
	})
	if plain.subscribeCount() != 0 {
		t.Fatal("the secret went out in the clear")
	}
}

// tableDetector returns what the test sends it; nil is a failure.
type tableDetector chan []string

func (d tableDetector) Detect(ctx context.Context, previous []string) ([]string, error) {
	select {
	case now := <-d:
		if now == nil {
			return nil, errors.New("no ZooKeeper")
		}
		return now, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestDetectorMovesTheSubscription(t *testing.T) {
	old, new := startMaster(t), startMaster(t)
	detected := make(tableDetector)
	d := startDriver(t, "", func(c *Config) { c.Detector = detected })
	detected <- nil
	detected <- []string{} // no master yet
	detected <- []string{old.host(), new.host()}
	old.next(t).send(subscribedEvent("fw", time.Hour))
	expect[EventSubscribed](d)
	detected <- []string{old.host()} // same leader: no effect
	detected <- []string{new.host(), old.host()}
	if lost := expect[EventDisconnected](d); !errors.Is(lost.Err, ErrMasterChanged) {
		t.Fatalf("disconnected with %v", lost.Err)
	}
	detected <- []string{new.host(), old.host()}
	new.next(t).send(subscribedEvent("fw", time.Hour))
	if got := expect[EventSubscribed](d).MasterURL; got != new.URL {
		t.Fatalf("subscribed at %s", got)
	}
}

func TestConfigurationIsChecked(t *testing.T) {
	good := func() Config {
		return Config{Master: "host:5050", Framework: &mesos.FrameworkInfo{Name: "x"}}
	}
	if _, err := New(good()); err != nil {
		t.Fatal(err)
	}
	creds, _ := mesosutil.NewCredentials("a", "")
	for name, change := range map[string]func(*Config){
		"no master":                func(c *Config) { c.Master = "" },
		"bad master":               func(c *Config) { c.Master = "host:port" },
		"zk without detector":      func(c *Config) { c.Master = "zk://a/mesos" },
		"master and detector":      func(c *Config) { c.Detector = staticMasters{"a"} },
		"no framework":             func(c *Config) { c.Framework = nil },
		"nameless framework":       func(c *Config) { c.Framework = &mesos.FrameworkInfo{} },
		"two principals":           func(c *Config) { c.Framework.Principal = new("b"); c.Credentials = creds },
		"codec":                    func(c *Config) { c.Codec = "xml" },
		"misses":                   func(c *Config) { c.HeartbeatMisses = 101 },
		"wire.Backoff upside down": func(c *Config) { c.BackoffMin, c.BackoffMax = 2, 1 },
		"negative call timeout":    func(c *Config) { c.CallTimeout = -1 },
		"negative buffer":          func(c *Config) { c.Buffer = -1 },
		"negative record limit":    func(c *Config) { c.MaxRecordBytes = -1 },
	} {
		cfg := good()
		change(&cfg)
		if _, err := New(cfg); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: New = %v, want ErrConfig", name, err)
		}
	}
}

func TestAClientChangesOnlyItsShareOfTheGauges(t *testing.T) {
	reg := prometheus.NewRegistry()
	var clients []*running
	for _, secondary := range []bool{true, false, false, true} {
		d, stream := subscribed(t, startMaster(t), func(c *Config) { c.Registerer, c.Secondary = reg, secondary })
		stream.send(offersEvent("o1"))
		expect[EventOffers](d)
		clients = append(clients, d)
	}
	for ended, want := range []float64{1, 1, 1, 0} {
		families, err := reg.Gather()
		assert.NoError(t, err)
		got := map[string]float64{}
		for _, f := range families {
			got[strings.TrimPrefix(f.GetName(), "ha_dispatcher_mesos_")] = f.Metric[0].GetGauge().GetValue()
		}
		if offers := float64(len(clients) - ended); got["subscribed"] != want || got["offers_held"] != offers {
			t.Errorf("after %d clients ended: %v, want subscribed:%v and offers_held:%v", ended, got, want, offers)
		}
		clients[ended].cancel()
		_ = clients[ended].end()
	}
}

func TestDriversShareMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	m := startMaster(t)
	with := func(c *Config) { c.Registerer = reg }
	for range 2 {
		d, _ := subscribed(t, m, with)
		assert.NoError(t, d.Revive(context.Background()))
		d.cancel()
		_ = d.end()
	}
	families, err := reg.Gather()
	assert.NoError(t, err)
	got := map[string]float64{}
	for _, f := range families {
		for _, metric := range f.Metric {
			got[f.GetName()] += metric.GetCounter().GetValue() + metric.GetGauge().GetValue() + float64(metric.GetHistogram().GetSampleCount())
		}
	}
	want := map[string]float64{
		"ha_dispatcher_mesos_subscribed": 0, "ha_dispatcher_mesos_offers_held": 0, "ha_dispatcher_mesos_subscriptions_total": 2,
		"ha_dispatcher_mesos_events_total": 2, "ha_dispatcher_mesos_calls_total": 2, "ha_dispatcher_mesos_call_duration_seconds": 2,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("metrics (-want +got):\n%s", diff)
	}
}

func TestRunOutlastsTheCallsInFlight(t *testing.T) {
	m := startMaster(t)
	m.script(nil, func(w http.ResponseWriter, _ *scheduler.Call) bool {
		w.WriteHeader(http.StatusBadRequest)
		return true
	})
	var d *running
	stopped := false
	stopDuringCall := func(_ []string, a slog.Attr) slog.Attr {
		if a.Value.String() == "call failed" {
			stopped = true
			d.cancel()
			select {
			case <-d.done:
				t.Fatal("Run has returned during a call")
			case <-time.After(100 * time.Millisecond):
			}
		}
		return a
	}
	d, _ = subscribed(t, m, func(c *Config) {
		//nolint:sloglint // slog.DiscardHandler would not call ReplaceAttr
		c.Logger = slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: stopDuringCall}))
	})
	if err := d.Revive(bg); !stopped {
		t.Fatalf("the call has ended with %v, and logged no failure", err)
	}
}

func TestARedirectMayLeaveHTTPSOnlyWithoutASecret(t *testing.T) {
	for _, c := range []struct {
		location  string
		hasSecret bool
		want      string // empty if it is refused
	}{
		{"https://b:1/x", true, "https://b:1"}, {"b:1", true, "https://b:1"}, {"10.0.0.1:1", true, "https://10.0.0.1:1"},
		{"http://b:1", false, "http://b:1"}, {"http://b:1", true, ""}, {"ftp://b:1", false, ""}, {"http:///x", false, ""}, {"%", false, ""},
	} {
		got, err := (&masterClient{hasSecret: c.hasSecret}).redirect(&http.Response{
			Header: http.Header{"Location": {c.location}}, Request: &http.Request{URL: &url.URL{Scheme: "https", Host: "a:1"}},
		})
		assert.Equal(t, "the redirect to "+c.location, strings.TrimSuffix(got, schedulerPath), c.want)
		assert.Equal(t, "it is refused", err != nil, c.want == "")
	}
}

func TestAFrameworkSubscribesWithItsPrincipalAndItsSingleRoleSuppressed(t *testing.T) {
	for _, credentials := range []*mesosutil.Credentials{nil, assert.Must(mesosutil.NewCredentials("ann", "s"))} {
		c, err := New(Config{
			Master: "m:1", Suppressed: true, Credentials: credentials,
			Framework: &mesos.FrameworkInfo{Name: "f", Principal: new("ann"), Role: new("eng")},
		})
		assert.NoError(t, err)
		call := c.subscribeCall().Subscribe
		assert.Equal(t, "the principal", call.FrameworkInfo.GetPrincipal(), "ann")
		assert.Elements(t, "suppressed roles", call.SuppressedRoles, []string{"eng"})
	}
	for _, cfg := range []Config{{HeartbeatMisses: -1}, {BackoffMin: -1}} {
		cfg.Master, cfg.Framework = "m:1", &mesos.FrameworkInfo{Name: "f"}
		_, err := New(cfg)
		assert.ErrorIs(t, "a negative setting", err, ErrConfig)
	}
}
