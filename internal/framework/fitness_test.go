package framework

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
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
	f := Fitness{
		Peers: n, Master: master, Framework: func() fsm.Framework { return fw },
		Client: func() (scheduler.Config, error) { return scheduler.Config{Master: master, Dialer: n}, nil },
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
