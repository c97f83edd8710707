package backend

import (
	"errors"
	"fmt"
	"os"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// executorSettings are properties that shape the description of an executor.
var executorSettings = map[string][]string{
	"plain": nil,
	"options": {
		"spark.executor.extraClassPath", "/my.jar", "spark.executor.extraJavaOptions", "-Did={{APP_ID}}", "spark.executor.extraLibraryPath", "/lib",
		"spark.executorEnv.A", "b", "spark.mesos.uris", "http://files/a.gz,http://files/b?c", "spark.mesos.network.name", "cni",
	},
	"package": {"spark.executor.uri", "http://files/spark-3.5.1.tgz", "spark.mesos.fetcherCache.enable", "true"},
	"docker": {
		mesosutil.DockerImageKey, "spark", mesosutil.DockerVolumesKey, "/a:/b:ro,/c", mesosutil.DockerPortMapsKey, "31000:80,0:81",
		mesosutil.DockerParamsKey, "label=a", "spark.mesos.network.name", "mine", "spark.mesos.network.labels", "a:b",
		"spark.mesos.executor.secret.values", "word", "spark.mesos.executor.secret.envkeys", "WORD",
	},
	"docker-package": {
		mesosutil.DockerImageKey, "spark", mesosutil.DockerParamsKey, "net=host", "spark.executor.uri", "http://files/spark-3.5.1.tgz",
		"spark.mesos.executor.docker.forcePullImage", "true",
	},
	"mesos-image": {
		mesosutil.DockerImageKey, "spark", mesosutil.ContainerizerKey, "mesos", mesosutil.DockerVolumesKey, "/a:/b",
		"spark.mesos.executor.secret.names", "name", "spark.mesos.executor.secret.filenames", "file",
	},
}

// If this fails, an upgrade would end running executors: add the description of the last release to earlierExecutors.
func TestReleasedExecutorsCanStillBeDescribed(t *testing.T) {
	jar, err := sparkplugin.TaskExecutor()
	if err != nil {
		t.Fatal(err)
	}
	var today []string
	for name, pairs := range executorSettings {
		for kind, jar := range map[string][]byte{"plug-in": jar, "libmesos": nil} {
			s, err := parseSettings(Context{
				AppName: "app", User: "user", SparkHome: "/spark", TaskExecutor: jar, Conf: props(pairs...),
			}, fineGrained)
			if err != nil {
				t.Fatal(err)
			}
			for _, build := range s.earlierExecutors() {
				_, fingerprint, err := s.agentExecutor(build, AgentExecutorSpec{AppID: "app", ExecutorID: "agent", Host: "host"}, nil)
				if err != nil {
					t.Fatal(err)
				}
				today = append(today, fmt.Sprintf("%s %s %016x", name, kind, fingerprint))
			}
		}
	}
	released.Keeps(t, "executors.txt", today)
}

func TestReleasedExecutorJarIsKept(t *testing.T) {
	file := fmt.Sprintf("released/%s.jar.gz", released.Last.Commit)
	_, err := os.Stat(file)
	if err != nil && released.Updating() {
		var jar []byte
		if jar, err = sparkplugin.TaskExecutor(); err == nil {
			err = os.WriteFile(file, jar, 0o644)
		}
	}
	if err != nil {
		t.Errorf("%v; follow the steps after a release in CONTRIBUTING.md", err)
	}
	if all := assert.Must(os.ReadDir("released")); len(all) > 1 {
		t.Errorf("the folder released has %v; delete all but %s", all, file)
	}
}

func TestAnExecutorOfTheLastReleaseKeepsGettingTasks(t *testing.T) {
	s := newFineSuite(t, func(c *Config) { c.Context.TaskExecutor = releasedJar() }, mesosutil.DockerImageKey, "spark")
	s.restarted(func() { s.cfg.Executor = s.settings.executorWithoutHome })
	before := s.run(1, "1").Executor
	s.status(1, "1", mesos.TASK_FINISHED)
	s.ended(1, mesosutil.TaskFinished)

	s.restarted(func() { s.cfg.Executor, s.cfg.Context.TaskExecutor = nil, []byte("a new jar") })
	if after := s.run(2, "1").Executor; !after.Equal(before) {
		t.Errorf("the running executor is described as %v, and was started as %v", after, before)
	}
	if s.run(3, "2").Executor.Command.GetValue() == before.Command.GetValue() {
		t.Error("a new executor has the command of the last release")
	}
}

func TestAnExecutorThatTheLastReleaseHasNotConfinedKeepsGettingTasks(t *testing.T) {
	s := newFineSuite(t, nil, mesosutil.DockerImageKey, "spark")
	before := s.run(1, "1").Executor
	for i, refusal := range []error{errors.New("the image is not listed"), nil} {
		s.restarted(func() {
			s.cfg.Context.Confine = func(_ *mesos.CommandInfo, info *mesos.ContainerInfo) (*mesos.CommandInfo, *mesos.ContainerInfo, error) {
				return &mesos.CommandInfo{Value: new("confined")}, info, refusal
			}
		})
		if after := s.run(int64(2+i), "1").Executor; !after.Equal(before) {
			t.Errorf("the running executor is described as %v, and was started as %v", after, before)
		}
	}
	assert.Equal(t, "the command of a new executor", s.run(4, "2").Executor.Command.GetValue(), "confined")
}

func TestAnExecutorDoesNotGetZooKeepersPassword(t *testing.T) {
	const master = "mesos://zk://mesos:hunter@22@zk1/mesos"
	sc := Context{AppName: "app", User: "user", SparkHome: "/spark", Conf: props("spark.master", master)}
	s := assert.Must(parseSettings(sc, fineGrained))
	spec := AgentExecutorSpec{AppID: "app", ExecutorID: "agent", Host: "host"}
	info := assert.Must(s.AgentExecutor(spec))
	assert.Contains(t, string(info.Data), "mesos://zk://zk1/mesos")
	assert.NotContains(t, string(info.Data), "hunter")
}
