package framework_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// lookingMesos calls the hook once a minute, as a scheduler client would, and reports the first attempt that passes it.
type lookingMesos struct {
	framework.Mesos
	master mesosapi.Master
	passed func()
}

func (m lookingMesos) Run(ctx context.Context) error {
	for {
		_, err := mesosapi.HookOf(ctx)(ctx, m.master)
		if err == nil {
			m.passed()
			<-ctx.Done()
		}
		if errors.Is(err, scheduler.ErrGate) || !retry.Sleep(ctx, time.Minute) {
			return err
		}
	}
}

func TestWhenALeaderMaySubscribe(t *testing.T) {
	const (
		labels    = `[{"key":"ha-dispatcher.cluster","value":"other"},{"key":"ha-dispatcher.generation","value":"0"}]`
		other     = `{"frameworks":[{"id":"fw","labels":` + labels
		gone      = other + `}]}`
		connected = other + `,"connected":true}]}`
		recovered = other + `,"recovered":true}]}`
		running   = `{"frameworks":[{"id":"fw","tasks":[{"state":"TASK_RUNNING"}]}]}`
		inList    = `{"get_frameworks":{"frameworks":[{"connected":true,"framework_info":{"id":{"value":"fw"},"labels":{"labels":` +
			labels + `}}}]}}`
		failure = "no answer"
	)
	for name, tc := range map[string]struct {
		restored bool
		replies  []string // of its master, which then hides everything
		last     string   // of the master of its latest subscription
		parent   fsm.Framework
		want     string
	}{
		"hidden labels hold nobody up":       {restored: true, want: "0s"},
		"a failed read is repeated":          {replies: []string{failure}, want: "1m0s"},
		"a copy outwaits a brief block":      {restored: true, replies: []string{"blocked", "blocked", "blocked", connected}, want: "yields"},
		"but not a lasting one":              {restored: true, replies: slices.Repeat([]string{"blocked"}, 99), want: "12s"},
		"a failover waits for neither":       {replies: []string{"blocked", "blocked"}, want: "0s"},
		"a copy outwaits a proxy's timeouts": {restored: true, replies: append(slices.Repeat([]string{"busy"}, 80), connected), want: "yields"},
		"a failover waits for half a minute": {replies: slices.Repeat([]string{"busy"}, 99), want: "30s"},
		"only the list shows the owner":      {replies: []string{"{}", inList}, want: "yields"},
		"the owner is gone":                  {restored: true, replies: []string{gone, gone}, want: "1.5s"},
		"the owner is failing over":          {restored: true, replies: []string{gone, connected}, want: "yields"},
		"the master is new":                  {restored: true, replies: []string{recovered, recovered}, want: "12s"},
		"the owner is on another Mesos":      {restored: true, last: connected, want: "yields"},
		"its tasks are on another Mesos":     {last: running, want: "waits"},
		"the previous Mesos is gone":         {restored: true, last: failure, want: "0s"},
		"its dispatcher may be a copy":       {parent: fsm.Framework{Owner: fsm.Ownership{Pending: true}}, want: "waits"},
		"its dispatcher has just yielded":    {parent: fsm.Framework{Retired: true}, want: "waits"},
		"its dispatcher has replaced the cluster": {
			restored: true, replies: []string{connected}, parent: fsm.Framework{Owner: fsm.Ownership{Replaces: "other"}}, want: "0s",
		},
	} {
		t.Run(name, func(t *testing.T) {
			call := func(_ context.Context, master, _ string, _ []byte, into any) error {
				if master == "last" {
					return json.Unmarshal([]byte(cmp.Or(tc.last, "{}")), into)
				}
				if len(tc.replies) == 0 {
					return mesosapi.ErrFrameworkHidden
				}
				reply := tc.replies[0]
				tc.replies = tc.replies[1:]
				if reply == "blocked" {
					return mesosapi.ErrFrameworkTemporarilyHidden
				}
				if reply == "busy" {
					return mesosapi.ErrUnanswered
				}
				return json.Unmarshal([]byte(reply), into)
			}
			got := "waits"
			run(t, func(r *rig) {
				r.log.Cluster, r.cfg.AppID = "self", app
				r.cfg.Parent = func() fsm.Framework { return tc.parent }
				r.log.Clocked.Store(true)
				r.write(r.cfg.Record.EventCommand(&fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: "fw", Master: "last"}))
				r.launch(0)
				if tc.restored {
					r.state.Recover(time.Now())
				}
				r.cfg.NewMesos = func(id string, gate func(context.Context) error) (framework.Mesos, error) {
					m, err := r.newMesos(id, gate)
					return lookingMesos{m, mesosapi.Master{Call: call}, func() { got = time.Since(r.began).String() }}, err
				}
			}, func(r *rig) {
				time.Sleep(90 * time.Second)
				if r.cfg.Record.Framework().Owner.YieldedTo == "other" {
					got = "yields"
				}
			})
			if got != tc.want {
				t.Errorf("got %s, want %s", got, tc.want)
			}
		})
	}
}

func TestALeaderYieldsAlthoughTheLogFailsUntilTheOwnerIsOutOfSight(t *testing.T) {
	run(t, func(r *rig) {
		r.log.Cluster, r.cfg.AppID = "self", app
		r.log.Clocked.Store(true)
		failing := func() bool { return time.Since(r.began) < time.Second }
		r.log.Intercept(func(context.Context) error {
			if failing() {
				return errors.New("the disk is full")
			}
			return nil
		}, nil)
		call := func(ctx context.Context, _, _ string, _ []byte, into any) error {
			retry.Sleep(ctx, time.Millisecond)
			if !failing() {
				return mesosapi.ErrFrameworkHidden
			}
			return json.Unmarshal([]byte(`{"frameworks":[{"id":"fw","labels":[
				{"key":"ha-dispatcher.cluster","value":"other"},{"key":"ha-dispatcher.generation","value":"1"}]}]}`), into)
		}
		r.cfg.NewMesos = func(id string, gate func(context.Context) error) (framework.Mesos, error) {
			m := fake.NewMesos(scheduler.Framework{ID: id}, gate)
			return lookingMesos{m, mesosapi.Master{Call: call}, func() { r.t.Error("it takes the framework") }}, nil
		}
	}, func(r *rig) {
		pass(time.Minute)
		if got := r.cfg.Record.Framework().Owner; got.YieldedTo != "other" {
			r.t.Errorf("the ownership is %+v", got)
		}
	})
}

func TestAYieldedApplicationCanBeStoppedWithoutMesos(t *testing.T) {
	run(t, func(r *rig) {
		r.log.Clocked.Store(true)
		r.write(fsmpb.NumberSetOwner, &fsmpb.SetOwner{AppId: app, FrameworkId: "fw", YieldTo: "other"})
		r.cfg.Stopped = func() bool { return true }
	}, func(r *rig) {
		pass(time.Second)
		got := r.cfg.Record.Framework().State
		assert.Equal(r.t, "the framework's state", got, fsm.FrameworkTornDown)
		if len(r.sessions) > 0 {
			r.t.Errorf("the sessions: got %d, want none", len(r.sessions))
		}
	})
}

// wrongMesos is a client that its gate keeps away.
type wrongMesos struct{ framework.Mesos }

func (wrongMesos) Run(ctx context.Context) error {
	retry.Sleep(ctx, 100*time.Millisecond)
	return errors.Join(scheduler.ErrGate, framework.ErrOtherMesos)
}

func TestALeaderAtAnotherMesosReportsThatAndPauses(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.NewMesos = func(id string, gate func(context.Context) error) (framework.Mesos, error) {
			m, err := r.newMesos(id, gate)
			return wrongMesos{m}, err
		}
	}, func(r *rig) {
		pass(time.Second / 2)
		got := r.cfg.Record.Framework().State
		assert.Equal(r.t, "the framework's state", got, fsm.FrameworkDisconnected)
		assert.Equal(r.t, "the number of sessions", len(r.sessions), 1)
	})
}
