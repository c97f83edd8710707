package framework

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// cutOff is a sole node that cannot reach Mesos.
type cutOff struct {
	Peers
	dials int
}

func (*cutOff) SetNote(_, _ string)                    {}
func (*cutOff) Notes(string) map[string]raftstore.Note { return nil }

func (n *cutOff) Dial(context.Context, string) (net.Conn, error) {
	n.dials++
	return nil, syscall.ECONNREFUSED
}

func (n *cutOff) check(ctx context.Context, master string, fw fsm.Framework) error {
	f := Eligibility{
		Peers: n, Master: master, Framework: func() fsm.Framework { return fw },
		ClientConfig: func() (scheduler.Config, error) { return scheduler.Config{Master: master, Dialer: n}, nil },
	}
	return f.Check(ctx)
}

func TestTheFrameworksOfANodeShareTheirProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := new(cutOff)
		for _, master := range []string{"a", "b", "a", "a", "b"} {
			if err := n.check(t.Context(), master, fsm.Framework{}); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("Check = %v, want the probe's error", err)
			}
		}
		if n.dials != 2 {
			t.Errorf("got %d connections, want one for each master", n.dials)
		}
	})
}

func TestThereIsNoOutageWhileTheLeaderIsSubscribed(t *testing.T) {
	for _, fw := range []fsm.Framework{{State: fsm.FrameworkSubscribed}, {State: fsm.FrameworkDisconnected}} {
		if err := new(cutOff).check(t.Context(), "a", fw); errors.Is(err, raftstore.ErrOutage) != (fw.State == fsm.FrameworkDisconnected) {
			t.Errorf("%s: Check = %v", fw.State, err)
		}
	}
}

// amongPeers is a node that cannot reach Mesos, and has these notes from the others. n1 leads.
type amongPeers struct {
	cutOff
	notes map[string]raftstore.Note
}

func (n *amongPeers) Notes(string) map[string]raftstore.Note { return n.notes }
func (*amongPeers) LeaderID() string                         { return "n1" }

func TestARefusalIsRememberedUntilMesosMayHaveChangedItsMind(t *testing.T) {
	for name, tc := range map[string]struct {
		then      func(context.Context, *Eligibility, *amongPeers)
		forgotten bool
	}{
		"nothing happens": {func(context.Context, *Eligibility, *amongPeers) {}, false},
		"Mesos restarts": {func(ctx context.Context, f *Eligibility, n *amongPeers) {
			_, _ = f.probe(ctx, scheduler.Config{Master: "a", Dialer: n})
		}, true},
		"a probe is canceled": {func(ctx context.Context, f *Eligibility, n *amongPeers) {
			ctx, cancel := context.WithCancel(ctx)
			cancel()
			_, _ = f.probe(ctx, scheduler.Config{Master: "a", Dialer: n})
		}, false},
		"it subscribes": {func(_ context.Context, f *Eligibility, _ *amongPeers) {
			f.Status = func() Status { return Status{Subscribed: true} }
		}, true},
		"a leader with its settings subscribes": {func(_ context.Context, _ *Eligibility, n *amongPeers) {
			n.notes["n1"] = raftstore.Note{Text: `{"master":"a"}`}
		}, true},
		"that leader uses another Mesos": {func(_ context.Context, _ *Eligibility, n *amongPeers) {
			n.notes["n1"] = raftstore.Note{Text: `{"master":"b"}`}
		}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &amongPeers{notes: map[string]raftstore.Note{"n1": {Text: `{"master":"a","user":"allowed"}`}}}
			status := Status{Err: scheduler.ErrRefused}
			f := &Eligibility{
				Peers: n, Master: "a", Status: func() Status { return status },
				Framework: func() fsm.Framework { return fsm.Framework{State: fsm.FrameworkSubscribed} },
			}
			f.publish(scheduler.Config{}, nil)
			if err := f.checkRefusal(); !IsSubscriptionRefused(err) {
				t.Fatalf("got %v, want the refusal", err)
			}
			status = Status{}
			tc.then(t.Context(), f, n)
			if err := f.checkRefusal(); (err == nil) != tc.forgotten {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}

func TestANodeThatIsDownDoesNotObjectToANewlyElectedMaster(t *testing.T) {
	note := raftstore.Note{Text: `{"master":"a,b","leader":"a:5050","current":true}`, Down: true}
	f := Eligibility{Peers: &amongPeers{notes: map[string]raftstore.Note{"n1": note, "n2": {}}}}
	if !f.clusterSetup().majoritySupports(f.candidate("b:5050", "b:5050")) {
		t.Error("its last sighting counts against a master that it lists")
	}
}

func TestFrameworksWithDifferentCredentialsDoNotShareAProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := new(cutOff)
		for i, login := range [][2]string{{"spark", "old"}, {"spark", "new"}, {"other", "new"}} {
			credentials, err := mesosutil.NewCredentials(login[0], login[1])
			if err != nil {
				t.Fatal(err)
			}
			_, err = (&Eligibility{Peers: n}).probeMesos(t.Context(), scheduler.Config{Master: "a", Dialer: n, Credentials: credentials})
			if n.dials != i+1 {
				t.Fatalf("%s has got another's answer: %v", login, err)
			}
		}
	})
}

type dialingFunc func(context.Context, string) (net.Conn, error)

func (f dialingFunc) Dial(ctx context.Context, addr string) (net.Conn, error) { return f(ctx, addr) }

func TestAProgramsDialerMayBeAFunction(t *testing.T) {
	cfg := scheduler.Config{Master: "a", Dialer: dialingFunc(new(cutOff).Dial)}
	if _, err := new(Eligibility).probeMesos(t.Context(), cfg); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v, want the dialer's error", err)
	}
}

func TestTheErrorOfAnImpatientCallerIsNotShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		for _, ctx := range []context.Context{canceled, t.Context()} {
			if _, err := cachedProbe(ctx, t, func() (map[string]string, error) { return nil, ctx.Err() }); !errors.Is(err, ctx.Err()) {
				t.Errorf("got %v, want %v", err, ctx.Err())
			}
		}
	})
}
