package scheduler

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// cluster is a Mesos that these tests run against.
type cluster struct {
	masters       string
	standby       string // a master that is not the leader
	restartMaster func(t *testing.T)
}

// onEachMesos runs the test on every available Mesos.
func onEachMesos(t *testing.T, story func(*testing.T, cluster)) {
	t.Run("local", func(t *testing.T) {
		m := localmesos.ForTest(t, localmesos.Options{Standbys: []string{"127.0.0.1:0"}})
		story(t, cluster{masters: m.Addr(), standby: m.Addrs()[1], restartMaster: func(t *testing.T) {
			assert.NoError(t, m.FailoverMaster(t.Context()))
		}})
	})
	t.Run("real", func(t *testing.T) { story(t, startReal(t, realmesos.Options{Separate: true, Standby: true})) })
}

func startReal(t *testing.T, options realmesos.Options) cluster {
	t.Helper()
	m := realmesos.Require(t, options)
	c := cluster{masters: m.Addr(), restartMaster: func(t *testing.T) {
		m.KillMaster()
		assert.NoError(t, m.RestartMaster(context.Background()))
	}}
	if options.Standby {
		c.standby = strings.TrimPrefix(m.StandbyURL(), "http://")
	}
	return c
}

// onMesos starts a client with its own framework, or with the framework id.
func onMesos(t *testing.T, masters, id string, change func(*Config)) *running {
	t.Helper()
	return startDriver(t, masters, func(c *Config) {
		info, err := Framework{User: "root", Name: t.Name(), ID: id, FailoverTimeout: time.Minute}.Info()
		assert.NoError(t, err)
		c.Framework = info
		if change != nil {
			change(c)
		}
	})
}

// await receives events until a T matches. Meanwhile, it declines offers and
// acknowledges updates.
func await[T Event](d *running, fits func(T) bool) T {
	d.t.Helper()
	for {
		ev := receive(d.t, d.Events(), "an event")
		switch ev := ev.(type) {
		case EventUpdate:
			status := ev.Status
			if err := d.Acknowledge(bg, status.AgentID.GetValue(), status.TaskID.Value, status.UUID); err != nil && !subscriptionEnded(err) {
				d.t.Error(err)
			}
		case EventOffers:
			if _, wanted := Event(ev).(T); !wanted {
				for _, o := range ev.Offers {
					if err := d.Decline(bg, []string{o.ID.Value}, 0); err != nil && !subscriptionEnded(err) {
						d.t.Error(err)
					}
				}
			}
		}
		if got, ok := ev.(T); ok && (fits == nil || fits(got)) {
			return got
		}
	}
}

// subscriptionEnded reports whether a call came too late, which happens in tests
// that break the subscription.
func subscriptionEnded(err error) bool {
	return errors.Is(err, mesosutil.ErrNotSubscribed) || errors.Is(err, mesosutil.ErrStaleStream) || errors.Is(err, mesosutil.ErrStaleOffer) ||
		errors.Is(err, mesosutil.ErrMasterGone) || errors.Is(err, mesosutil.ErrCallOutcomeUnknown)
}

func awaitState(d *running, taskID string, state mesos.TaskState) mesos.TaskStatus {
	d.t.Helper()
	return await(d, func(u EventUpdate) bool {
		if u.Status.TaskID.Value == taskID && u.Status.GetState() != state {
			d.t.Logf("%s is %v: %s", taskID, u.Status.GetState(), u.Status.GetMessage())
		}
		return u.Status.TaskID.Value == taskID && u.Status.GetState() == state
	}).Status
}

// launch starts a shell command on the next offer and returns its agent.
func launch(d *running, taskID, command string) (agentID string) {
	d.t.Helper()
	assert.NoError(d.t, d.Revive(bg))
	offer := await[EventOffers](d, nil).Offers[0]
	scalar := func(name string, value float64) mesos.Resource {
		return mesos.Resource{Name: name, Type: new(mesos.SCALAR), Scalar: &mesos.Value_Scalar{Value: value}, AllocationInfo: offer.AllocationInfo}
	}
	task := mesos.TaskInfo{
		Name: taskID, TaskID: mesos.TaskID{Value: taskID}, AgentID: offer.AgentID,
		Resources: []mesos.Resource{scalar("cpus", 0.1), scalar("mem", 32)},
		Command:   &mesos.CommandInfo{Value: &command},
	}
	assert.NoError(d.t, d.Accept(bg, []string{offer.ID.Value}, []mesos.TaskInfo{task}, 0))
	return offer.AgentID.Value
}

func TestTasksRunAndAreKilledOnEachMesos(t *testing.T) {
	onEachMesos(t, func(t *testing.T, c cluster) {
		for _, codec := range []mesosutil.Codec{mesosutil.CodecProtobuf, mesosutil.CodecJSON} {
			t.Run(string(codec), func(t *testing.T) {
				d := onMesos(t, c.standby, "", func(cfg *Config) { cfg.Codec, cfg.Suppressed = codec, true })
				_, port, _ := strings.Cut(c.masters, ":") // the host name may differ
				if sub := expect[EventSubscribed](d); sub.FrameworkID == "" || sub.Master == nil || sub.HeartbeatInterval < time.Second || !strings.HasSuffix(sub.MasterURL, ":"+port) {
					t.Fatalf("%+v, want the leader %s", sub, c.masters)
				}
				launch(d, "short", "exit 0") // revives the offers
				if last := awaitState(d, "short", mesos.TASK_FINISHED); len(last.UUID) == 0 {
					t.Fatal("an update from the agent without UUID")
				}
				agent := launch(d, "long", "sleep 1000")
				awaitState(d, "long", mesos.TASK_RUNNING)
				for _, ask := range [][]Task{nil, {{"long", agent}}} {
					assert.NoError(t, d.Reconcile(bg, ask))
					answer := awaitState(d, "long", mesos.TASK_RUNNING)
					assert.Equal(t, "the reason in the answer to a reconciliation", answer.GetReason(), mesos.REASON_RECONCILIATION)
					assert.Equal(t, "the bytes of that answer's UUID", len(answer.UUID), 0)
				}
				assert.NoError(t, d.Kill(bg, "long", agent, new(time.Second)))
				awaitState(d, "long", mesos.TASK_KILLED)
				d.teardown()
			})
		}
		d := onMesos(t, c.masters, "", func(cfg *Config) { cfg.Framework.Capabilities = nil }) // roles need MULTI_ROLE
		if err := d.end(); !errors.Is(err, ErrRefused) {
			t.Fatalf("Run ended with %v", err)
		}
	})
}

func TestOldLeaderIsFencedOnEachMesos(t *testing.T) {
	onEachMesos(t, func(t *testing.T, c cluster) {
		old := onMesos(t, c.masters, "", nil)
		id := expect[EventSubscribed](old).FrameworkID
		agent := launch(old, "task", "sleep 1000")
		awaitState(old, "task", mesos.TASK_RUNNING)
		old.mu.Lock()
		fenced := old.current
		old.mu.Unlock()

		leader := onMesos(t, c.masters, id, nil)
		if got := await[EventSubscribed](leader, nil); got.FrameworkID != id {
			t.Fatalf("subscribed as %s, want %s", got.FrameworkID, id)
		}
		if err := old.end(); !errors.Is(err, ErrFailedOver) {
			t.Fatalf("the old leader's Run ended with %v", err)
		}
		// This also applies to a call that left before the old leader knew.
		kill := &scheduler.Call{Type: scheduler.Call_KILL, FrameworkID: &mesos.FrameworkID{Value: id}, Kill: &scheduler.Call_Kill{TaskID: mesos.TaskID{Value: "task"}}}
		fenced.runCtx = context.Background()
		if err := old.post(bg, fenced, kill); !errors.Is(err, mesosutil.ErrStaleStream) {
			t.Fatalf("a call on the old stream: %v", err)
		}
		assert.NoError(t, leader.Reconcile(bg, []Task{{"task", agent}}))
		awaitState(leader, "task", mesos.TASK_RUNNING)
		leader.teardown()
		late := onMesos(t, c.masters, id, nil)
		if err := late.end(); !errors.Is(err, ErrFrameworkRemoved) {
			t.Fatalf("subscribing with the id of a removed framework: %v", err)
		}
	})
}

func TestClientResubscribesAfterAMasterRestartOnEachMesos(t *testing.T) {
	onEachMesos(t, func(t *testing.T, c cluster) {
		d := onMesos(t, c.masters, "", nil)
		id := expect[EventSubscribed](d).FrameworkID
		agent := launch(d, "task", "sleep 1000")
		awaitState(d, "task", mesos.TASK_RUNNING)
		c.restartMaster(t)
		await[EventDisconnected](d, nil)
		if again := await[EventSubscribed](d, nil); again.FrameworkID != id || !again.Resubscribed {
			t.Fatalf("event after the restart = %+v, want a resubscription of framework %s", again, id)
		}
		// A new master knows a task once its agent has re-registered.
		awaitAnswer(d, Task{"task", agent}, mesos.TASK_RUNNING)
		d.teardown()
	})
}

// awaitAnswer reconciles repeatedly until the task reaches the state.
func awaitAnswer(d *running, task Task, state mesos.TaskState) {
	d.t.Helper()
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			_ = d.Reconcile(bg, []Task{task})
			select {
			case <-stop:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
	awaitState(d, task.TaskID, state)
	close(stop)
	<-stopped
}

func TestCredentialsAreCheckedOnEachMesos(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	assert.NoError(t, os.WriteFile(file, []byte(`{"credentials":[{"principal":"spark","secret":"right"}]}`), 0o600))
	t.Run("local", func(t *testing.T) {
		authenticates(t, localmesos.ForTest(t, localmesos.Options{Credentials: map[string]string{"spark": "right"}}).Addr())
	})
	t.Run("real", func(t *testing.T) {
		authenticates(t, startReal(t, realmesos.Options{Separate: true, Env: []string{
			"MESOS_AUTHENTICATE_HTTP_FRAMEWORKS=true", "MESOS_HTTP_FRAMEWORK_AUTHENTICATORS=basic", "MESOS_CREDENTIALS=file://" + file}}).masters)
	})
}

func authenticates(t *testing.T, masters string) {
	t.Helper()
	for secret, want := range map[string]error{"right": nil, "wrong": mesosutil.ErrUnauthorized, "": mesosutil.ErrUnauthorized} {
		creds, err := mesosutil.NewCredentials("spark", secret)
		assert.NoError(t, err)
		d := onMesos(t, masters, "", func(cfg *Config) { cfg.Credentials = creds })
		if want != nil {
			if err := d.end(); !errors.Is(err, want) {
				t.Errorf("secret %q: %v, want %v", secret, err, want)
			}
			continue
		}
		expect[EventSubscribed](d)
		d.teardown()
	}
}
