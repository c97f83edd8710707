package node

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// alone is the store of a node without peers.
type alone struct{ framework.Peers }

func (alone) Notes(string) map[string]raftstore.Note { return nil }

func (alone) SetNote(string, string) {}

func (alone) CheckMembers(context.Context) {}

func TestNoClientOfADeposedLeaderSubscribes(t *testing.T) {
	master := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); bytes.Contains(body, []byte("the-framework")) { // a probe names no framework
			t.Error("a SUBSCRIBE has reached Mesos, and would displace the leader")
		}
		w.WriteHeader(http.StatusBadRequest)
	}))
	defer master.Close()
	c := Config{
		Master: master.Listener.Addr().String(), RESTAddr: "127.0.0.1:0", User: "spark", Logger: slog.New(slog.DiscardHandler),
		Env: func(string) (string, bool) { return "", false },
	}
	if err := c.complete(); err != nil {
		t.Fatal(err)
	}
	ln := assert.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	n := &Node{cfg: c, state: fsm.New(), webLn: ln}
	n.eligibility = &framework.Eligibility{Peers: alone{}, Master: c.Master, ClientConfig: c.probeConfig, Framework: n.state.Framework}
	deposed := func(context.Context) error { return raftstore.ErrNotLeader }
	run := func(m dispatcher.Mesos, err error) {
		if err == nil {
			err = m.Run(t.Context())
		}
		if !errors.Is(err, scheduler.ErrGate) || !errors.Is(err, raftstore.ErrNotLeader) {
			t.Errorf("got %v, want the gate's ErrNotLeader", err)
		}
	}
	run(n.driverMesos("the-framework", deposed))
	run(n.appMesos(scheduler.Framework{Name: "app", ID: "the-framework"}, nil, deposed))
}
