package realmesos

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/procs"
)

// process is a program of Mesos that can be killed and restarted with the same
// port and work directory.
type process struct {
	role    string // master, standby, agent or local
	path    string
	env     []string
	port    *port.Port
	logPath string // file, appended to

	shouldRun  bool // started, and not ended by kill
	paused     bool // suspended by PauseAgent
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
	log, err := os.OpenFile(p.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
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
	file, err := os.Open(p.logPath)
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
