package dockerfixture

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// cpus is the agent's number of CPUs. An offer of all of them shows that no earlier task still holds resources.
const cpus = 4

// Agent is a Mesos agent with the Docker containerizer, and the ports 31000 to 31999.
type Agent struct {
	daemon    daemon
	framework *tasks.Framework
	workDir   string
	launched  int // counts the calls of Create, to give each task its own ID
}

// Require starts an agent for the duration of a test; see fixture.Require.
func Require(t fixture.TB) *Agent {
	t.Helper()
	engine := fixture.Require(t, func() (string, error) { return Engine(t.Context()) })
	dir, err := os.MkdirTemp("", "docker-") // the path of a socket must be short
	if err != nil {
		t.Fatalf("create a directory for the mock Docker daemon: %v", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket := filepath.Join(dir, "socket")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatalf("start the mock Docker daemon: %v", err)
	}
	a := new(Agent)
	server := &http.Server{Handler: a.daemon.handler(), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	env := realmesos.DockerEnv(filepath.Join(engine, "usr/bin/docker"), socket)
	env = append(env, "MESOS_ALLOCATION_INTERVAL=50ms", "DOCKER_CONFIG="+dir)
	m := realmesos.Require(t, realmesos.Options{Resources: fmt.Sprintf("cpus:%d;mem:4096;ports:[31000-31999]", cpus), Env: env})
	a.framework = tasks.Subscribe(t, m.Addr())
	a.workDir = m.WorkDir()
	return a
}

// Create returns the container that Docker is asked to create for a task, or the error with which Mesos or the
// client rejected it.
//
// The real Mesos fixture has only a replacement for mesos-docker-executor, which starts the containers of command tasks.
// The agent starts executors' containers with the same code as the original, so a command task is launched as an executor.
func (a *Agent) Create(task mesos.TaskInfo) (*Container, error) {
	executor := mesos.ExecutorInfo{
		Type: mesos.ExecutorInfo_CUSTOM, Command: task.Command, Container: task.Container, Resources: task.Resources,
	}
	if task.Executor != nil {
		executor = *task.Executor
	}
	a.launched++
	id := fmt.Sprint("container-", a.launched)
	executor.ExecutorID, executor.FrameworkID = mesos.ExecutorID{Value: id}, nil
	a.framework.AwaitOffer(cpus) // earlier containers have released their ports
	a.framework.Launch(id, mesos.TaskInfo{Executor: &executor})
	var status mesos.TaskStatus
	for status.TaskID.Value != id {
		status = tasks.Next[scheduler.EventUpdate](a.framework).Status
	}
	if created := a.daemon.take(); created != nil {
		return created, nil
	}
	var stderr []byte
	pattern := filepath.Join(a.workDir, "local/agents/*/work/slaves/*/frameworks/*/executors", id, "runs/latest/stderr")
	if files, _ := filepath.Glob(pattern); len(files) > 0 {
		stderr, _ = os.ReadFile(files[0])
	}
	return nil, fmt.Errorf("%v: %s\n%s", status.GetState(), status.GetMessage(), stderr)
}
