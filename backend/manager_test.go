package backend

import (
	"errors"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func manager() *MesosManager {
	state := fsm.New()
	return &MesosManager{
		Config: Config{State: state, Log: &fake.Log{State: state}, Logger: testLogger()},
	}
}

func contextWith(pairs ...string) Context {
	return Context{AppName: "app", SparkHome: "/path", Conf: props(pairs...)}
}

// The cases of upstream's MesosClusterManagerSuite.
func TestClusterManagerCreatesTheBackendOfTheConfiguredMode(t *testing.T) {
	for _, c := range []struct {
		name, url, coarse, master string
		fine                      bool
	}{
		{"mesos fine-grained", "mesos://localhost:1234", "false", "localhost:1234", true},
		{"mesos coarse-grained", "mesos://localhost:1234", "true", "localhost:1234", false},
		{"mesos with zookeeper, fine-grained", "mesos://zk://localhost:1234,localhost:2345/mesos", "false", "zk://localhost:1234,localhost:2345/mesos", true},
		{"mesos with zookeeper", "mesos://zk://localhost:1234,localhost:2345/mesos", "", "zk://localhost:1234,localhost:2345/mesos", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var pairs []string
			if c.coarse != "" {
				pairs = []string{"spark.mesos.coarse", c.coarse}
			}
			m := manager()
			b, err := m.CreateSchedulerBackend(contextWith(pairs...), c.url, new(fakeTasks))
			if err != nil {
				t.Fatal(err)
			}
			if fine, isFine := b.(*Fine); isFine != c.fine {
				t.Errorf("the backend is a %T, want fine-grained: %t", b, c.fine)
			} else if isFine && fine.cfg.Master != c.master {
				t.Errorf("master = %s, want %s", fine.cfg.Master, c.master)
			}
			if coarse, isCoarse := b.(*Coarse); isCoarse && coarse.cfg.Master != c.master {
				t.Errorf("master = %s, want %s", coarse.cfg.Master, c.master)
			}
		})
	}
	t.Run("no I/O encryption in fine-grained mode", func(t *testing.T) {
		_, err := manager().CreateSchedulerBackend(contextWith("spark.io.encryption.enabled", "true", "spark.mesos.coarse", "false"), "mesos", nil)
		if !errors.Is(err, ErrIOEncryption) {
			t.Errorf("CreateSchedulerBackend = %v, want ErrIOEncryption", err)
		}
	})
}

func TestClusterManagerRequiresAMesosMasterURL(t *testing.T) {
	m := manager()
	for url, want := range map[string]bool{
		"mesos": true, "mesos://h:5050": true, "mesosphere": true, "Mesos://h": false, "spark://h:7077": false, "local": false, "": false, "xmesos://h": false,
	} {
		if m.CanCreate(url) != want {
			t.Errorf("CanCreate(%q) is %v", url, !want)
		}
	}
	for _, url := range []string{"mesos", "mesos:/h:5050", "mesosx"} {
		if _, err := m.CreateSchedulerBackend(contextWith(), url, nil); !errors.Is(err, ErrNoMasterInURL) {
			t.Errorf("CreateSchedulerBackend(%q) = %v, want ErrNoMasterInURL", url, err)
		}
	}
	b, err := m.CreateSchedulerBackend(contextWith(), "mesosx://mesos://h:5050", nil)
	assert.NoError(t, err)
	assert.Equal(t, "the master, from the first match", b.(*Coarse).cfg.Master, "h:5050")
	if _, err := m.CreateSchedulerBackend(contextWith("spark.mesos.coarse", "maybe"), "mesos://h", nil); err == nil {
		t.Error("a value that is no boolean is taken for one")
	}
	for _, ts := range []TaskScheduler{nil, noScheduler{}} {
		if _, err := m.CreateSchedulerBackend(contextWith("spark.mesos.coarse", "false"), "mesos://h", ts); !errors.Is(err, ErrNoFineScheduler) {
			t.Errorf("CreateSchedulerBackend with the task scheduler %T = %v, want ErrNoFineScheduler", ts, err)
		}
	}
}

func TestAManagerReturnsNoBackendWithAnError(t *testing.T) {
	for _, coarse := range []string{"true", "false"} {
		sc := contextWith("spark.mesos.coarse", coarse, "spark.executor.memory", "much")
		if b, err := manager().CreateSchedulerBackend(sc, "mesos://127.0.0.1:1", nil); err == nil || b != nil {
			t.Errorf("CreateSchedulerBackend = %#v, %v, want nil and an error", b, err)
		}
	}
}

func TestExactlyOneManagerMustMatchAURL(t *testing.T) {
	var all Managers
	if _, err := all.For("mesos://h"); !errors.Is(err, ErrNoManager) {
		t.Errorf("For without managers = %v, want ErrNoManager", err)
	}
	m := manager()
	all.Register(m)
	if cm, err := all.For("mesos://h"); err != nil || cm != m {
		t.Errorf("For(mesos://h) = %v, %v, want the registered manager", cm, err)
	}
	if _, err := all.For("yarn"); !errors.Is(err, ErrNoManager) {
		t.Errorf("For(yarn) = %v, want ErrNoManager", err)
	}
	all.Register(manager())
	if _, err := all.For("mesos://h"); !errors.Is(err, ErrManyManagers) {
		t.Errorf("For with two matching managers = %v, want ErrManyManagers", err)
	}
}

func TestInitializeGivesTheSchedulerItsBackend(t *testing.T) {
	m, ts := manager(), new(fakeTasks)
	b, err := m.CreateSchedulerBackend(contextWith(), "mesos://h:5050", ts)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Initialize(ts, b); err != nil || ts.initiated != b {
		t.Errorf("Initialize = %v and gave the scheduler the backend %p, want nil and %p", err, ts.initiated, b)
	}
	if m.Initialize(nil, b) == nil {
		t.Error("Initialize without a scheduler: got no error, want one")
	}
	if m.Initialize(ts, nil) == nil {
		t.Error("Initialize without a backend: got no error, want one")
	}
	if other, err := m.CreateTaskScheduler(contextWith(), "anything"); err != nil || other == nil {
		t.Errorf("CreateTaskScheduler = %v, %v, want a scheduler", other, err)
	}
}

func TestLaterApplicationsOfAProcessGetFrameworkIDsOfTheirOwn(t *testing.T) {
	m := manager()
	id := func(pairs ...string) string {
		b, err := m.CreateSchedulerBackend(contextWith(pairs...), "mesos://h:5050", nil)
		if err != nil {
			t.Fatal(err)
		}
		return b.(*Coarse).settings.Framework.ID
	}
	const key = "spark.mesos.driver.frameworkId"
	got := []string{id(), id(key, "fw"), id(key, "fw"), id(), id(key, "fw")}
	if want := []string{"", "fw", "fw-0001", "", "fw-0002"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestAManagerUsesItsHooksAndAcceptsEncryptionInCoarseGrainedMode(t *testing.T) {
	tasks := new(fakeTasks)
	m := &MesosManager{
		Config:           new(suite).config(nil, nil),
		NewAppID:         func(sc Context) string { return sc.User + "-1" },
		NewTaskScheduler: func(Context) (TaskScheduler, error) { return tasks, nil },
	}
	sc := Context{AppName: "a", User: "u", SparkHome: "/s", Conf: props("spark.io.encryption.enabled", "true")}
	ts := assert.Must(m.CreateTaskScheduler(sc, ""))
	assert.Equal(t, "the scheduler is the hook's", ts == tasks, true)
	b, err := m.CreateSchedulerBackend(sc, "mesos://127.0.0.1:5050", ts)
	assert.NoError(t, err)
	assert.Equal(t, "the ID in the log", b.(*Coarse).cfg.AppID, "u-1")
}

func TestErrorsAboutAMasterURLHideItsPassword(t *testing.T) {
	const url = "zk://ann:hunter2@h:2181/mesos"
	var all Managers
	_, err := all.For(url)
	assert.NotContains(t, err, "hunter2")
	all.Register(manager())
	all.Register(manager())
	_, err = all.For("mesos://" + url)
	assert.NotContains(t, err, "hunter2")
	_, err = manager().CreateSchedulerBackend(contextWith(), "mesos:"+url, nil)
	assert.NotContains(t, err, "hunter2")
	_, err = all.For("http://ann:hunter2@h:5050")
	assert.NotContains(t, err, "hunter2")
}
