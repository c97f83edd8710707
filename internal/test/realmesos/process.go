package realmesos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/procs"
)

// workEnv marks every process of a Mesos with its work directory. It works
// because the agent passes variables that do not start with MESOS_ to its
// executors.
const workEnv = "HA_DISPATCHER_REALMESOS_WORK"

// process is a program of Mesos that can be killed and restarted with the same
// port and work directory.
type process struct {
	role string // master, agent or local
	path string
	env  []string
	port *port.Port
	log  string // file, appended to

	shouldRun  bool // started, and not ended by kill
	paused     bool
	pid        int
	done       chan struct{} // closed when the process has been reaped; nil before the first start
	exitStatus string        // how it ended; set before done is closed
}

// start runs the process. A goroutine keeps the starting thread alive as long
// as the process runs, because Linux sends Pdeathsig when that thread ends.
// This way, a killed test binary also ends its Mesos.
func (p *process) start() error {
	if p.running() {
		return fmt.Errorf("realmesos: the %s is already running", p.role)
	}
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	cmd := exec.Command(p.path)
	cmd.Env = p.env
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = procs.EndWithParent(&syscall.SysProcAttr{Setpgid: true}, syscall.SIGKILL)

	started, done := make(chan error, 1), make(chan struct{})
	go func() {
		defer close(done)
		defer func() { _ = log.Close() }()
		// The kernel kills a child when the thread that started it ends. This thread may have started others before, such
		// as ZooKeeper, so it must not end with the goroutine.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait()
			p.exitStatus = cmd.ProcessState.String()
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("realmesos: starting the %s: %w", p.role, err)
	}
	p.shouldRun = true
	p.pid, p.done = cmd.Process.Pid, done
	return nil
}

// running reports whether the process has been started and has not been reaped yet.
func (p *process) running() bool {
	if p.done == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// kill sends SIGKILL and waits until the process has ended.
func (p *process) kill() {
	p.shouldRun, p.paused = false, false
	if p.running() {
		_ = syscall.Kill(p.pid, syscall.SIGKILL)
		<-p.done
	}
}

func (p *process) addr() string { return p.port.Addr() }

// logTail returns the last lines of the log, for error messages.
func (p *process) logTail() string {
	const maxBytes = 2000
	file, err := os.Open(p.log)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = file.Close() }()
	if size, err := file.Seek(0, io.SeekEnd); err == nil {
		_, _ = file.Seek(max(size-maxBytes, 0), io.SeekStart)
	}
	tail, _ := io.ReadAll(io.LimitReader(file, maxBytes))
	return string(tail)
}

// killStragglers ends the executors and tasks of the Mesos with this work
// directory. They run in their own sessions and may just be forking, so it
// repeats until it finds none.
func killStragglers(ctx context.Context, work string) error {
	for {
		left, err := stragglers(work)
		if err != nil || len(left) == 0 {
			return err
		}
		for _, pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("realmesos: processes %v do not end", left)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// stragglers returns the IDs of the live processes whose environment ties them to the Mesos with this work directory.
func stragglers(work string) ([]int, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var found []int
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		environ, err := os.ReadFile(filepath.Join("/proc", entry.Name(), "environ"))
		if errors.Is(err, os.ErrPermission) {
			continue // belongs to another user, so it is not ours
		}
		if belongs(environ, work) { // empty for a zombie
			found = append(found, pid)
		}
	}
	return found, nil
}

// belongs reports whether an environment, in the format of /proc, is from a
// process of the Mesos with this work directory.
func belongs(environ []byte, work string) bool {
	for variable := range bytes.SplitSeq(environ, []byte{0}) {
		key, value, _ := strings.Cut(string(variable), "=")
		switch key {
		case workEnv:
			if value == work {
				return true
			}
		case "MESOS_DIRECTORY", "MESOS_SANDBOX", "MESOS_WORK_DIR":
			if value == work || strings.HasPrefix(value, work+"/") {
				return true
			}
		}
	}
	return false
}
