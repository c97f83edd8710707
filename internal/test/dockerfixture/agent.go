package dockerfixture

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/tasks"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// TB is the part of testing.TB that Require needs.
type TB interface {
	realmesos.TB
	tasks.T
}

// cpus is the agent's number of CPUs. An offer of all of them shows that no earlier task still holds resources.
const cpus = 4

// Agent is a Mesos agent with the Docker containerizer, and the ports 31000 to 31999.
type Agent struct {
	daemon    daemon
	framework *tasks.Framework
	workDir   string
	launched  int
}

// Require starts an agent for the duration of a test; see fixture.Require.
func Require(t TB) *Agent {
	t.Helper()
	program := fixture.Require(t, func() (string, error) { return clientPath(t.Context()) })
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
	m := realmesos.Require(t, realmesos.Options{Resources: fmt.Sprintf("cpus:%d;mem:4096;ports:[31000-31999]", cpus), Env: []string{
		"MESOS_CONTAINERIZERS=docker,mesos", "MESOS_DOCKER=" + program, "MESOS_DOCKER_SOCKET=" + socket,
		"MESOS_DOCKER_KILL_ORPHANS=false", "MESOS_ALLOCATION_INTERVAL=50ms", "DOCKER_CONFIG=" + dir,
	}})
	a.framework = tasks.Subscribe(t, m.Addr())
	a.workDir = m.WorkDir()
	return a
}

// Create returns the container that Docker is asked to create for a task, or the error with which Mesos or the
// client rejected it.
//
// The real Mesos fixture lacks mesos-docker-executor, which starts the containers of command tasks. The agent uses
// the same code to start executors' containers, so a command task is launched as an executor instead.
func (a *Agent) Create(task mesos.TaskInfo) (*Container, error) {
	executor := mesos.ExecutorInfo{Type: mesos.ExecutorInfo_CUSTOM, Command: task.Command, Container: task.Container, Resources: task.Resources}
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

// Container is the part of a request to create a container that tests look at.
type Container struct {
	Image      string
	Env        []string
	Cmd        []string
	Volumes    map[string]struct{} // anonymous ones, by their path
	HostConfig struct {
		NetworkMode  string
		Binds        []string
		PortBindings map[string][]struct{ HostPort string } // by the container's port, such as 80/tcp
	}
}

// daemon is a mock Docker daemon that claims to have every image and no container. It records the latest request to
// create a container, and then rejects the request.
type daemon struct {
	mu      sync.Mutex
	created *Container
}

// handler serves the part of the Docker Engine API that the agent's client uses.
func (d *daemon) handler() http.Handler {
	mux := http.NewServeMux()
	reply := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Api-Version", "1.41")
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			_, _ = w.Write([]byte(body))
		}
	}
	mux.Handle("/", reply(http.StatusNotFound, `{"message":"No such container"}`))
	mux.Handle("GET /_ping", reply(http.StatusOK, "OK"))
	mux.Handle("GET /{version}/containers/json", reply(http.StatusOK, "[]"))
	mux.Handle("GET /{version}/images/{name...}", reply(http.StatusOK, `{"ContainerConfig":{"Entrypoint":null,"Env":null}}`))
	mux.HandleFunc("POST /{version}/containers/create", func(w http.ResponseWriter, r *http.Request) {
		var c Container
		if err := json.NewDecoder(r.Body).Decode(&c); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		d.mu.Lock()
		d.created = &c
		d.mu.Unlock()
		reply(http.StatusInternalServerError, `{"message":"the mock starts nothing"}`)(w, r)
	})
	return mux
}

// take returns and clears the latest request to create a container. It returns nil if there is none.
func (d *daemon) take() (c *Container) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, d.created = d.created, nil
	return c
}

// Name is the name of this fixture in fixture.RequireEnv.
const Name = "docker"

// unpackClient is a shell script that extracts the docker client from Debian's package without installing the package.
const unpackClient = `set -e
apt-get download -qq docker.io || { apt-get update -qq && apt-get download -qq docker.io; }
dpkg-deb --fsys-tarfile docker.io_*.deb | tar -x ./usr/bin/docker`

// clientPath returns the path of the docker client in the fixture cache, and downloads the client if necessary.
func clientPath(ctx context.Context) (string, error) {
	dir, err := fixture.CacheDir(Name)
	if err != nil {
		return "", err
	}
	unlock, err := fixture.Lock(ctx, filepath.Join(dir, "lock"))
	if err != nil {
		return "", err
	}
	defer unlock()
	program := filepath.Join(dir, "docker")
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	scratch, err := fixture.Scratch(dir)
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	cmd := fixture.Command(ctx, "sh", "-c", unpackClient)
	cmd.Dir = scratch
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", &fixture.UnavailableError{Name: Name, Missing: fmt.Sprintf("Debian's package docker.io (%v: %s)", err, out), Remedy: "use Debian 12, as root"}
	}
	return program, os.Rename(filepath.Join(scratch, "usr/bin/docker"), program)
}
