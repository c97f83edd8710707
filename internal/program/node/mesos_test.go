package node

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestNoClientOfADeposedLeaderSubscribes(t *testing.T) {
	master := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		t.Error("a SUBSCRIBE has reached Mesos, and would displace the leader")
		w.WriteHeader(http.StatusForbidden)
	}))
	defer master.Close()
	c := Config{
		Master: master.Listener.Addr().String(), RESTAddr: "127.0.0.1:0", User: "spark", Logger: slog.New(slog.DiscardHandler),
		Env: func(string) (string, bool) { return "", false },
	}
	if err := c.complete(); err != nil {
		t.Fatal(err)
	}
	deposed := func(context.Context) error { return raftstore.ErrNotLeader }
	run := func(m dispatcher.Mesos, err error) {
		if err == nil {
			err = m.Run(t.Context())
		}
		if !errors.Is(err, scheduler.ErrGate) {
			t.Errorf("got %v, want ErrGate", err)
		}
	}
	run(c.mesosFactory("")("fw", deposed))
	run(c.appMesos(scheduler.Framework{Name: "app", ID: "fw"}, nil, deposed))
}
