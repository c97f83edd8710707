package upstream

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// startTimeout bounds the start of the dispatcher. It is long enough for a JVM on a busy machine.
const startTimeout = 3 * time.Minute

// Options configure a dispatcher.
type Options struct {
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
	url, logPath string
	cmd          *exec.Cmd
	exited       chan struct{} // closed when cmd has exited
}

// Start runs a dispatcher, and returns when it has registered with Mesos and
// accepts submissions. The error wraps fixture.ErrUnavailable if it cannot be
// built on this machine. After a failure, nothing is left running.
func Start(ctx context.Context, o Options) (*Dispatcher, error) {
	p, err := build(ctx)
	if err != nil {
		return nil, err
	}
	restPort, err := port.Reserve()
	if err != nil {
		return nil, err
	}
	defer restPort.Release() // when Start succeeds, the dispatcher is listening on the port
	webPort, err := port.Reserve()
	if err != nil {
		return nil, err
	}
	defer webPort.Release()
	args := []string{"org.apache.spark.deploy.mesos.MesosClusterDispatcher", "--host", "127.0.0.1", "--port", restPort.String(),
		"--webui-port", webPort.String(), "--master", "mesos://" + o.Master, "--name", "old"}
	javaOpts := "-Dspark.deploy.recoveryMode=ZOOKEEPER -Dspark.deploy.zookeeper.url=" + o.ZooKeeper + " -Dspark.deploy.zookeeper.dir=" + o.Dir
	for _, c := range o.Conf {
		javaOpts += " -D" + c
	}
	cmd := exec.Command(filepath.Join(p.spark.Home(), "bin", "spark-class"), args...)
	cmd.Dir = o.WorkDir
	cmd.Env = append(p.mesosEnv(), "SPARK_LOCAL_HOSTNAME=127.0.0.1", "SPARK_CONF_DIR="+o.WorkDir, "SPARK_DAEMON_MEMORY=512m",
		"SPARK_DAEMON_JAVA_OPTS="+javaOpts)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	d := &Dispatcher{
		url: "http://" + restPort.Addr(), logPath: filepath.Join(o.WorkDir, "dispatcher.log"), cmd: cmd, exited: make(chan struct{}),
	}
	if err := d.run(ctx); err != nil {
		return nil, err
	}
	return d, nil
}

// run starts the process and waits until it serves requests. If it does not, run kills the process.
func (d *Dispatcher) run(ctx context.Context) error {
	log, err := os.OpenFile(d.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	d.cmd.Stdout, d.cmd.Stderr = log, log
	if err := d.cmd.Start(); err != nil {
		return fmt.Errorf("upstream: %w", err)
	}
	go func() {
		defer close(d.exited)
		_ = d.cmd.Wait()
	}()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := d.waitReady(ctx); err != nil {
		d.Kill()
		return err
	}
	return nil
}

// waitReady polls the REST server, which the dispatcher starts last, until it sends any response.
func (d *Dispatcher) waitReady(ctx context.Context) error {
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * time.Second}
	for {
		r, err := c.Get(d.url + "/v1/submissions/status/none")
		if err == nil {
			_ = r.Body.Close()
			return nil
		}
		select {
		case <-d.exited:
			text, _ := os.ReadFile(d.logPath)
			return fmt.Errorf("upstream: the dispatcher ended: %s", text[max(0, len(text)-2000):])
		case <-ctx.Done():
			text, _ := os.ReadFile(d.logPath)
			return fmt.Errorf("upstream: the dispatcher does not respond: %w: %s", ctx.Err(), text[max(0, len(text)-2000):])
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// URL returns the URL of the dispatcher's REST server.
func (d *Dispatcher) URL() string { return d.url }

// PID returns the dispatcher's process ID.
func (d *Dispatcher) PID() int { return d.cmd.Process.Pid }

// Log returns the path of the dispatcher's log file.
func (d *Dispatcher) Log() string { return d.logPath }

// Stop stops the dispatcher with SIGTERM, as stop-mesos-dispatcher.sh does. Drivers keep running.
func (d *Dispatcher) Stop() { d.terminate(syscall.SIGTERM) }

// Kill ends the dispatcher with SIGKILL, as in a crash. It may be called after the dispatcher has exited.
func (d *Dispatcher) Kill() { d.terminate(syscall.SIGKILL) }

// terminate signals the dispatcher's process group and waits for the dispatcher to exit. It resorts to SIGKILL after 30
// seconds.
func (d *Dispatcher) terminate(s syscall.Signal) {
	_ = syscall.Kill(-d.cmd.Process.Pid, s)
	select {
	case <-d.exited:
	case <-time.After(30 * time.Second):
		_ = syscall.Kill(-d.cmd.Process.Pid, syscall.SIGKILL)
		<-d.exited
	}
}

// TB is the part of testing.TB that Require needs.
type TB interface {
	fixture.TB
	Context() context.Context
	Cleanup(func())
}

// Require runs a dispatcher until the end of a test; see fixture.Require. It has no fixture name of its own, and
// is covered by the names of the fixtures that it uses.
func Require(t TB, o Options) *Dispatcher {
	t.Helper()
	d := fixture.Require(t, func() (*Dispatcher, error) { return Start(t.Context(), o) })
	t.Cleanup(d.Kill)
	return d
}
