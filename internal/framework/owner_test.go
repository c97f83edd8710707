package framework_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

type listed = map[string]frameworklist.Framework

func ownedBy(id, cluster string) listed {
	f := frameworklist.Framework{Connected: true}
	f.Info.Labels.Labels = []frameworklist.Label{{Key: "ha-dispatcher.cluster", Value: cluster}, {Key: "ha-dispatcher.generation", Value: "0"}}
	return listed{id: f}
}

// lookingMesos calls the hook as a scheduler client does, and reports each attempt that passes it.
type lookingMesos struct {
	framework.Mesos
	list   func(context.Context) (listed, error)
	passed func() error
}

func (m lookingMesos) Run(ctx context.Context) error {
	for {
		_, err := frameworklist.HookOf(ctx)(ctx, frameworklist.Master{List: m.list})
		if err == nil {
			err = m.passed()
		}
		if errors.Is(err, scheduler.ErrGate) || errors.Is(err, scheduler.ErrFailedOver) || !retry.Sleep(ctx, time.Minute) {
			return err
		}
	}
}

func TestWhenALeaderSubscribesWithoutTheLabels(t *testing.T) {
	silent := func(ctx context.Context) (listed, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	hidden := func(context.Context) (listed, error) { return nil, frameworklist.ErrHidden }
	parentTaken := func(context.Context) (listed, error) { return ownedBy("parent", "other"), nil }
	heldByOld := func(context.Context) (listed, error) { return ownedBy("fw", "old"), nil }
	takenLater := func() func(context.Context) (listed, error) {
		var next listed
		return func(context.Context) (now listed, _ error) {
			now, next = next, ownedBy("fw", "other")
			return now, nil
		}
	}
	for name, tc := range map[string]struct {
		restored bool
		list     func(context.Context) (listed, error)
		end      error // of each subscription
		want     string
	}{
		"a failover waits only briefly":             {list: silent, want: "[1s 1m2s]"},
		"a restored cluster waits for an answer":    {list: silent, restored: true, want: "[]"},
		"so does a leader that was displaced":       {list: silent, end: scheduler.ErrFailedOver, want: "[1s]"},
		"hidden labels hold nobody up":              {list: hidden, restored: true, want: "[0s 1m0s]"},
		"an application follows its dispatcher":     {list: parentTaken, restored: true, want: "[]"},
		"it replaces what its dispatcher replaces":  {list: heldByOld, restored: true, want: "[0s 1m0s]"},
		"each attempt of one client has a new look": {list: takenLater(), want: "[0s]"},
	} {
		t.Run(name, func(t *testing.T) {
			var attempts []time.Duration
			run(t, func(r *rig) {
				r.log.Cluster, r.cfg.AppID = "self", app
				r.cfg.Parent = func() fsm.Framework { return fsm.Framework{ID: "parent", Owner: fsm.Ownership{Replaces: "old"}} }
				r.log.Clocked.Store(true)
				r.launch(0)
				if tc.restored {
					r.state.Recover(time.Now())
				}
				r.cfg.NewMesos = func(id string, gate func(context.Context) error) (framework.Mesos, error) {
					m, err := r.newMesos(id, gate)
					return lookingMesos{m, tc.list, func() error {
						attempts = append(attempts, time.Since(r.began))
						return tc.end
					}}, err
				}
			}, func(*rig) { time.Sleep(90 * time.Second) })
			if got := fmt.Sprint(attempts); got != tc.want {
				t.Errorf("it subscribed at %s, want %s", got, tc.want)
			}
		})
	}
}
