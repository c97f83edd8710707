package dispatcher_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

var (
	sparkDriver = props{"spark.mesos.dispatcher.command": ""}
	wholePlugin = []byte("the whole plug-in")
)

// bootstrapping configures a node whose agents all have this stderr, or do not respond if it is nil.
func bootstrapping(stderr *string) func(*dispatcher.Config) {
	return func(c *dispatcher.Config) {
		c.Launch.DriverMaster, c.Launch.Plugin, c.Launch.Bootstrap = launch.PluginScheme, wholePlugin, []byte("bootstrap")
		c.ReadFile = func(ctx context.Context, _ mesosapi.TaskFile, offset int64) ([]byte, int64, error) {
			if stderr == nil {
				<-ctx.Done()
				return nil, 0, ctx.Err()
			}
			size := int64(len(*stderr))
			return []byte((*stderr)[min(offset, size):]), size, nil
		}
	}
}

// members sets the members, and has commands stamped with their command set.
func (s *stage) members(ids ...string) {
	synctest.Wait()
	s.log.Clocked.Store(true)
	s.log.SetMembers(ids...)
}

// announce says that a node serves a plug-in with this hash.
func (s *stage) announce(id, hash string) {
	s.t.Helper()
	n := &fsm.Node{Id: id, RestUrl: "http://" + id, PluginSha256: []byte(hash), CommandVersion: fsm.CommandVersion}
	assert.NoError(s.t, s.svc.Announce(s.t.Context(), n))
}

// start lets a queued driver run, and returns its task.
func (s *stage) start(m *fake.Mesos, id string) mesos.TaskInfo {
	s.t.Helper()
	d := s.in(id, fsm.DriverQueued)
	time.Sleep(10 * time.Second) // longer than any back-off
	offers(m, fmt.Sprint(id, "-", d.NextAttempt))
	task := s.want(m, "ACCEPT").Tasks[0]
	m.Update(task.TaskID.Value, "agent", mesos.TASK_RUNNING)
	s.in(id, fsm.DriverRunning)
	return task
}

func carries(task mesos.TaskInfo) bool {
	return strings.Contains(task.Command.GetValue(), base64.StdEncoding.EncodeToString(wholePlugin))
}

func exit(message string) func(*mesos.TaskStatus) {
	return func(st *mesos.TaskStatus) { st.Message, st.Source = &message, mesos.SOURCE_EXECUTOR.Enum() }
}

const gaveUp = "Command exited with status 213"

func TestTasksCarryThePluginUntilAllMembersHaveAnnouncedTheirs(t *testing.T) {
	onStage(t, bootstrapping(nil), func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1", "n2", "n3")
		s.announce("n1", "A")
		s.announce("n2", "")
		s.announce("removed", "C")
		if !carries(s.start(m, s.submit(sparkDriver))) {
			t.Error("a member has announced no hash, but the task relies on it")
		}
		s.announce("n2", "A")
		if !carries(s.start(m, s.submit(sparkDriver))) {
			t.Error("a member is unknown, but the task relies on it")
		}
		s.announce("n3", "B")
		task := s.start(m, s.submit(sparkDriver))
		want := " 41,42 http://n1" + launch.PluginPath + " http://n2" + launch.PluginPath + " http://n3" + launch.PluginPath + " "
		if carries(task) || !strings.Contains(task.Command.GetValue(), want) {
			t.Errorf("no %q in %s", want, task.Command.GetValue())
		}
	})
}

func TestATaskAcceptsNoPluginOfARefusedMember(t *testing.T) {
	onStage(t, bootstrapping(nil), func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1", "n2")
		s.announce("n1", "A")
		assert.NoError(t, s.svc.Announce(t.Context(), &fsm.Node{Id: "n2", PluginSha256: []byte("B"), CommandVersion: 9}))
		assert.Contains(t, s.start(m, s.submit(sparkDriver)).Command.GetValue(), " 41 http://n1")
	})
}

func TestAFailedBootstrapIsADroppedLaunch(t *testing.T) {
	ours, theirs := "Cannot download\n"+launch.BootstrapFailure+"\nI1226 process.cpp] Stopped\n", "Exception in thread main\n"
	for rule, tc := range map[string]struct {
		conf    props
		stderr  *string
		message string
		want    fsm.DriverState
	}{
		"it gave up":                    {sparkDriver, &ours, gaveUp, fsm.DriverQueued},
		"in Docker":                     {sparkDriver, &ours, "Container exited with status 213", fsm.DriverQueued},
		"the agent does not respond":    {sparkDriver, nil, gaveUp, fsm.DriverQueued},
		"a driver with the same status": {sparkDriver, &theirs, gaveUp, fsm.DriverFailed},
		"a silent one":                  {sparkDriver, new(""), gaveUp, fsm.DriverFailed},
		"a driver with the same words":  {sparkDriver, &ours, "Command exited with status 1", fsm.DriverFailed},
		"a shell command":               {nil, nil, gaveUp, fsm.DriverFailed},
	} {
		t.Run(rule, staged(bootstrapping(tc.stderr), func(t *testing.T, s *stage, m *fake.Mesos) {
			s.members("n1")
			s.announce("n1", "A")
			id := s.submit(tc.conf)
			m.Update(s.start(m, id).TaskID.Value, "agent", mesos.TASK_FAILED, exit(tc.message))
			d := s.in(id, tc.want)
			if a := d.Current(); tc.want == fsm.DriverQueued && (!a.Dropped || a.Last.Message != launch.BootstrapFailure || d.Retries != 0) {
				t.Errorf("%+v, attempt %+v", d, a)
			}
		}))
	}
}

const noJava = "Spark was not started, because the agent has no Java. Install it there, or correct JAVA_HOME.\n"

func TestOnlyTheScriptsOwnCheckProvesThatSparkIsMissing(t *testing.T) {
	for rule, tc := range map[string]struct {
		stderr *string
		status string
		want   fsm.DriverState
	}{
		"the check has failed":          {new(noJava), "214", fsm.DriverQueued},
		"the agent does not respond":    {nil, "214", fsm.DriverFailed},
		"a driver with the same status": {new("Exception in thread main\n"), "214", fsm.DriverFailed},
		"a command that is not found":   {new(noJava), "127", fsm.DriverFailed},
	} {
		t.Run(rule, staged(bootstrapping(tc.stderr), func(t *testing.T, s *stage, m *fake.Mesos) {
			s.members("n1")
			id := s.submit(sparkDriver)
			m.Update(s.start(m, id).TaskID.Value, "agent", mesos.TASK_FAILED, exit("Command exited with status "+tc.status))
			s.in(id, tc.want)
		}))
	}
}

func TestADriverThatFindsJavaNowhereFailsAfterSixLaunches(t *testing.T) {
	onStage(t, bootstrapping(new(noJava)), func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1")
		id := s.submit(sparkDriver)
		for range agenthealth.MaxRelaunches + 1 {
			m.Update(s.start(m, id).TaskID.Value, "agent", mesos.TASK_FAILED, exit("Command exited with status 214"))
		}
		s.in(id, fsm.DriverFailed)
	})
}

func TestOnlyItsOwnTaskWaitsForAnAgentToConfirmAFailedBootstrap(t *testing.T) {
	onStage(t, bootstrapping(nil), func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1")
		s.announce("n1", "A")
		other, id := s.launch(m, nil), s.submit(sparkDriver)
		task := s.start(m, id).TaskID.Value
		m.Update(task, "agent", mesos.TASK_FAILED, exit(gaveUp))
		m.Update(task, "agent", mesos.TASK_GONE)
		m.Update(other, "agent", mesos.TASK_RUNNING)
		s.in(other, fsm.DriverRunning)
		s.kill(other)
		s.want(m, "KILL")
		if d, _ := s.state.Driver(id); d.State != fsm.DriverRunning {
			t.Fatalf("the driver is %s already", d.State)
		}
		if a := s.in(id, fsm.DriverQueued).Current(); !a.Dropped {
			t.Errorf("attempt after the failed bootstrap = %+v, want it dropped", a)
		}
	})
}

// After an outage, the master's answer to RECONCILE overtakes the agent's update, which has the exit status.
func TestAFailedBootstrapIsRecognizedAfterReconciliation(t *testing.T) {
	onStage(t, bootstrapping(nil), func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1")
		s.announce("n1", "A")
		id := s.submit(sparkDriver)
		task := s.start(m, id).TaskID.Value
		m.Update(task, "agent", mesos.TASK_FAILED, func(st *mesos.TaskStatus) { st.Reason, st.UUID = mesos.REASON_RECONCILIATION.Enum(), nil })
		time.Sleep(time.Second)
		s.in(id, fsm.DriverRunning)
		m.Update(task, "agent", mesos.TASK_FAILED, exit(gaveUp))
		s.in(id, fsm.DriverQueued)
	})
}

// An agent may never reach a node, or have its Java where only a wrapper of spark-submit finds it.
func TestAfterFiveFailedBootstrapsTheTaskCarriesThePlugin(t *testing.T) {
	onStage(t, bootstrapping(nil), func(t *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1")
		s.announce("n1", "A")
		id := s.submit(sparkDriver)
		for n := range 6 {
			task := s.start(m, id)
			if carries(task) != (n == 5) {
				t.Fatalf("attempt %d: %s", n, task.Command.GetValue())
			}
			m.Update(task.TaskID.Value, "agent", mesos.TASK_FAILED, exit(gaveUp))
		}
		s.in(id, fsm.DriverFailed)
	})
}

func TestADriverWithoutABootstrapFailsWithItsExitStatus(t *testing.T) {
	for rule, change := range map[string]func(*dispatcher.Config){
		"no bootstrap":         func(c *dispatcher.Config) { c.Launch.Bootstrap = nil },
		"a plug-in from a URI": func(c *dispatcher.Config) { c.Launch.PluginURI = "http://h/plugin.jar" },
	} {
		t.Run(rule, staged(func(c *dispatcher.Config) { bootstrapping(nil)(c); change(c) }, func(_ *testing.T, s *stage, m *fake.Mesos) {
			s.members("n1")
			s.announce("n1", "A")
			id := s.submit(sparkDriver)
			m.Update(s.start(m, id).TaskID.Value, "agent", mesos.TASK_FAILED, exit(gaveUp))
			s.in(id, fsm.DriverFailed)
		}))
	}
}

func TestADriverThatHasRegisteredAnApplicationIsPastItsBootstrap(t *testing.T) {
	onStage(t, bootstrapping(nil), func(_ *testing.T, s *stage, m *fake.Mesos) {
		s.members("n1")
		s.announce("n1", "A")
		id := s.submit(sparkDriver)
		s.start(m, id)
		s.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{
			App:               &fsmpb.RegisterApp{AppId: "app", Spec: []byte("{}"), FrameworkId: s.in(id, fsm.DriverRunning).Current().FrameworkID},
			FailoverTimeoutMs: 60_000,
		})
		m.Update(id, "agent", mesos.TASK_FAILED, exit(gaveUp))
		s.in(id, fsm.DriverFailed)
	})
}
