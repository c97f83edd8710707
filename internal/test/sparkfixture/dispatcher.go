package sparkfixture

import (
	"context"
	"net/http"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// This file runs Spark's own dispatcher as a fixture, to test the migration from it.
//
// The dispatcher is the unmodified class of Spark 3.5.1, with its Java binding for Mesos. The native part of the binding
// is built here, from source/, on top of the scheduler driver of libmesos 1.11.0, which comes from package realmesos. So
// the dispatcher registers as in production: through libmesos and libprocess, not through the HTTP API for schedulers.

// startTimeout bounds the start of the dispatcher. It is long enough for a JVM on a busy machine.
const startTimeout = 3 * time.Minute

// DispatcherOptions configure a dispatcher.
type DispatcherOptions struct {
	Master    string // host:port of Mesos
	ZooKeeper string // host:port, for its state
	Dir       string // the dispatcher's directory in ZooKeeper
	WorkDir   string // for its log and its configuration; must exist
	// Conf are additional properties, for example "spark.mesos.maxDrivers=10".
	Conf []string
}

// Dispatcher is a running dispatcher. Its methods are not safe for concurrent
// use.
type Dispatcher struct {
	url     string
	process *devcluster.Process
}

// StartDispatcher runs a dispatcher, and returns when it has registered with Mesos and
// accepts submissions. The error wraps fixture.ErrUnavailable if it cannot be
// built on this machine. After a failure, nothing is left running.
func StartDispatcher(ctx context.Context, o DispatcherOptions) (*Dispatcher, error) {
	p, err := build(ctx)
	if err != nil {
		return nil, err
	}
	restPort, err := netutil.ReservePort()
	if err != nil {
		return nil, err
	}
	defer restPort.Release() // when StartDispatcher succeeds, the dispatcher is listening on the port
	webPort, err := netutil.ReservePort()
	if err != nil {
		return nil, err
	}
	defer webPort.Release()
	args := []string{filepath.Join(p.spark.Home(), "bin", "spark-class"),
		"org.apache.spark.deploy.mesos.MesosClusterDispatcher", "--host", "127.0.0.1", "--port", restPort.String(),
		"--webui-port", webPort.String(), "--master", "mesos://" + o.Master, "--name", "old"}
	javaOpts := "-Dspark.deploy.recoveryMode=ZOOKEEPER -Dspark.deploy.zookeeper.url=" + o.ZooKeeper + " -Dspark.deploy.zookeeper.dir=" + o.Dir
	for _, c := range o.Conf {
		javaOpts += " -D" + c
	}
	d := &Dispatcher{url: "http://" + restPort.Addr(), process: &devcluster.Process{
		Name: "Spark's dispatcher", Args: args, Dir: o.WorkDir, LogPath: filepath.Join(o.WorkDir, "dispatcher.log"), TailLines: 30,
		Env: append(p.mesosEnv(), "SPARK_LOCAL_HOSTNAME=127.0.0.1", "SPARK_CONF_DIR="+o.WorkDir, "SPARK_DAEMON_MEMORY=512m",
			"SPARK_DAEMON_JAVA_OPTS="+javaOpts),
	}}
	if err := d.process.Start(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := d.process.Await(ctx, 100*time.Millisecond, d.responds); err != nil {
		d.Kill()
		return nil, err
	}
	return d, nil
}

// responds reports whether the REST server, which the dispatcher starts last, sends any response.
func (d *Dispatcher) responds() bool {
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * time.Second}
	r, err := c.Get(d.url + "/v1/submissions/status/none")
	if err == nil {
		_ = r.Body.Close()
	}
	return err == nil
}

// URL returns the URL of the dispatcher's REST server.
func (d *Dispatcher) URL() string { return d.url }

// PID returns the dispatcher's process ID.
func (d *Dispatcher) PID() int { return d.process.PID() }

// Stop stops the dispatcher with SIGTERM, as stop-mesos-dispatcher.sh does. Drivers keep running.
func (d *Dispatcher) Stop() { d.process.Stop(30 * time.Second) }

// Kill ends the dispatcher with SIGKILL, as in a crash. It may be called after the dispatcher has exited.
func (d *Dispatcher) Kill() { d.process.Kill() }

// RequireDispatcher runs a dispatcher until the end of a test; see fixture.Require. It has no fixture name of its own, and
// is covered by the names of the fixtures that it uses.
func RequireDispatcher(t fixture.TB, o DispatcherOptions) *Dispatcher {
	t.Helper()
	d := fixture.Require(t, func() (*Dispatcher, error) { return StartDispatcher(t.Context(), o) })
	t.Cleanup(d.Kill)
	return d
}
