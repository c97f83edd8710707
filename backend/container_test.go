package backend

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/dockerfixture"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const (
	secretValues = "spark.mesos.executor.secret.values"
	secretFiles  = "spark.mesos.executor.secret.filenames"
)

var published = []string{mesosutil.DockerImageKey, "image:1", mesosutil.NetworkNameKey, "overlay1", mesosutil.DockerPortMapsKey, "31005:4040,31005:53:udp,0:80"}

// coarseTask returns the first executor of an application on an agent with the ports of a real one.
func coarseTask(t *testing.T, pairs ...string) mesos.TaskInfo {
	t.Helper()
	s := newSuite(t, pairs...)
	s.offer(offerOf("1", 2000, 1, portsOf(31000, 31999)))
	return s.launched("o1")[0]
}

// firstFineTask is coarseTask for fine-grained mode.
func firstFineTask(t *testing.T, pairs ...string) mesos.TaskInfo {
	t.Helper()
	set := fineSettings(t, Context{SparkHome: "/opt/spark", TaskExecutor: []byte("jar")}, pairs...)
	p := classifyOffers(&fsm.App{}, set, []mesos.Offer{offerOf("1", 2000, 2, portsOf(31000, 31999))}, time.UnixMilli(1),
		func(string) bool { return false })
	if refused := p.assign(set, []TaskDescription{{ExecutorID: "s1"}}, 0); len(refused) > 0 {
		t.Fatalf("the task was refused: %v", refused[0].err)
	}
	executor, _, err := set.agentExecutor(set.AgentExecutor, AgentExecutorSpec{AppID: "app", ExecutorID: "s1"}, p.usable[0].newExecutor)
	if err != nil {
		t.Fatal(err)
	}
	return mesos.TaskInfo{Executor: executor}
}

func TestRealDockerCreatesTheContainersOfExecutors(t *testing.T) {
	agent := dockerfixture.Require(t)
	for mode, task := range map[string]func(*testing.T, ...string) mesos.TaskInfo{"coarse": coarseTask, "fine": firstFineTask} {
		c, err := agent.Create(task(t, append(slices.Clone(published), mesosutil.DockerVolumesKey, "/scratch,/empty:ro,/srv:/data:ro",
			secretValues, "swordfish", "spark.mesos.executor.secret.envkeys", "DB_PASSWORD")...))
		if err != nil {
			t.Fatalf("creating the container in %s mode: %v", mode, err)
		}
		assert.Equal(t, mode+": network", c.HostConfig.NetworkMode, "overlay1")
		assert.Equal(t, mode+": ports", fmt.Sprint(c.HostConfig.PortBindings), "map[4040/tcp:[{31005}] 53/udp:[{31005}] 80/tcp:[{}]]")
		assert.Equal(t, mode+": anonymous volumes", fmt.Sprint(c.Volumes), "map[/scratch:{}]")
		if binds := fmt.Sprint(c.HostConfig.Binds); !strings.Contains(binds, "/.volume-1:/empty:ro") || !strings.Contains(binds, "/srv:/data:ro") {
			t.Errorf("%s: volumes = %s, want /.volume-1:/empty:ro and /srv:/data:ro among them", mode, binds)
		}
		if !slices.Contains(c.Env, "DB_PASSWORD=swordfish") {
			t.Errorf("%s: no secret in %q", mode, c.Env)
		}
	}
	for parameter, network := range map[string]string{"net=host": "host", "network=bridge": "bridge", "net=none": "none", "network=overlay1": "overlay1"} {
		c, err := agent.Create(coarseTask(t, mesosutil.DockerImageKey, "image:1", mesosutil.DockerParamsKey, parameter))
		if err != nil {
			t.Fatalf("creating a container with the parameter %s: %v", parameter, err)
		}
		assert.Equal(t, parameter, c.HostConfig.NetworkMode, network)
		assert.Equal(t, parameter+": binds to the agent's address", strings.Contains(c.Cmd[1], "--hostname"), network == "host")
	}
}

func TestExecutorsWaitForThePortsThatTheyPublish(t *testing.T) {
	s := newSuite(t, published...)
	s.offer(offerOf("1", 2000, 1, portsOf(31006, 31999)))
	s.refused("o1")
	assert.Equal(t, "agents without the ports", s.Shortage().Agents[framework.ReasonPorts], 1)

	set := fineSettings(t, Context{SparkHome: "/p"}, append(slices.Clone(published), "spark.blockManager.port", "7000")...)
	running := &fsm.App{AgentExecutors: []*fsm.AgentExecutor{{AgentId: "s2"}}} // its executor has the port
	offers := []mesos.Offer{offerOf("1", 2000, 2, portsOf(31006, 31999)), offerOf("2", 2000, 2), offerOf("3", 2000, 2, portsOf(31005, 31005))}
	p := classifyOffers(running, set, offers, time.UnixMilli(1), func(string) bool { return false })
	if len(p.declines) != 1 || p.declines[0].OfferID != "o1" || p.declines[0].Reason != framework.ReasonPorts {
		t.Errorf("declines = %+v, want only o1, for lack of ports", p.declines)
	}
}

func TestAContainerThatCannotWorkIsRefusedUnlessItsApplicationRuns(t *testing.T) {
	s := newSuite(t)
	cfg := s.config(nil, []string{mesosutil.DockerImageKey, "i", secretValues, "x", secretFiles, "key"})
	cfg.State = s.cfg.State
	if _, err := New(cfg); err != nil {
		t.Errorf("a registered application: %v", err)
	}
	cfg.AppID = "another"
	_, refused := New(cfg)
	_, unparsed := ParseSettings(cfg.Context)
	for _, err := range []error{refused, unparsed} {
		if invalid := (*InvalidError)(nil); !errors.As(err, &invalid) || invalid.Key != secretFiles {
			t.Errorf("got error %v, want an InvalidError for %s", err, secretFiles)
		}
	}
}

// The executor of an image starts outside its sandbox, perhaps as a user who may write to neither.
func TestAnExecutorInAnImageFindsDirectoriesToWriteTo(t *testing.T) {
	const script = "#!/bin/sh\ntouch fetched \"$SPARK_LOCAL_DIRS/block\" && cat \"$MESOS_SANDBOX/data\"\n"
	for name, pairs := range map[string][]string{"relative home": {sparkconf.ExecutorHome.Name, "spark-3"}, "package": {sparkconf.ExecutorURI.Name, "http://h/spark-3.tgz"}} {
		for _, writable := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", writable), func(t *testing.T) {
				image := dockerfixture.NewImage(t, writable)
				home := image.WorkDir
				if name == "package" {
					home = image.Sandbox
				}
				image.Add(filepath.Join(home, "spark-3/bin/spark-class"), script)
				image.Add(filepath.Join(image.Sandbox, "data"), "read")
				command, err := settingsOf(t, nil, append(pairs, mesosutil.DockerImageKey, "i")...).Command(ExecutorSpec{AppID: "a", ExecutorID: "0", Host: "h"})
				if err != nil {
					t.Fatal(err)
				}
				assert.Equal(t, "output", image.Run(command), "read")
				_, err = os.Stat(filepath.Join(image.Sandbox, "block"))
				assert.Equal(t, "data in the sandbox", err == nil, writable)
			})
		}
	}
}

func TestAMissingSecretFileStopsTheExecutor(t *testing.T) {
	cmd := exec.Command("/bin/sh", "-c", commandOf(coarseTask(t, secretValues, "x", secretFiles, "key")))
	cmd.Env = []string{"MESOS_SANDBOX=" + t.TempDir()}
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "The secret file key is missing") {
		t.Errorf("the command ended with %v and printed %q, want it to fail and name the missing secret file", err, out)
	}
}
