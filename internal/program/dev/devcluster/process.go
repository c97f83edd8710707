package devcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// process is a child process with its log file. It can be started again after it has exited.
type process struct {
	name    string
	args    []string // the command line, including the program
	logPath string   // receives stdout and stderr of all starts
	env     []string // added to the environment of this process

	mu   sync.Mutex    // guards the fields below, which start replaces
	cmd  *exec.Cmd     // nil before the first start
	done chan struct{} // closed when the process has exited
}

// spawner returns a channel whose jobs run on one thread that lives as long as this process. Children must be started
// there, because the kernel sends the parent-death signal when the forking thread exits, not when its process does.
var spawner = sync.OnceValue(func() chan<- func() {
	jobs := make(chan func())
	go func() {
		runtime.LockOSThread()
		for job := range jobs {
			job()
		}
	}()
	return jobs
})

// start starts the process, and arranges for it to be killed if this program dies; see procAttr and guard.
func (p *process) start() error {
	if err := os.MkdirAll(filepath.Dir(p.logPath), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(p.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := exec.Command(p.args[0], p.args[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(os.Environ(), p.env...)
	cmd.SysProcAttr = procAttr()
	started := make(chan error)
	spawner() <- func() { started <- cmd.Start() }
	if err := <-started; err != nil {
		return fmt.Errorf("start %s: %w", p.name, err)
	}
	release, err := guard(cmd.Process.Pid)
	if err != nil {
		_ = cmd.Process.Kill() // fails if it has already ended
		_ = cmd.Wait()
		return fmt.Errorf("start the guard of %s: %w", p.name, err)
	}
	done := make(chan struct{})
	go func() {
		_ = cmd.Wait() // callers only need to know that it has ended
		release()
		close(done)
	}()
	p.mu.Lock()
	p.cmd, p.done = cmd, done
	p.mu.Unlock()
	return nil
}

// pid returns the ID of the latest process, even if that has exited, or 0 if none was started.
func (p *process) pid() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		return 0
	}
	return p.cmd.Process.Pid
}

// exited returns a channel that is closed when the latest process has exited. It is nil before the first start.
func (p *process) exited() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.done
}

// running reports whether the process has been started and has not exited.
func (p *process) running() bool {
	select {
	case <-p.exited():
		return false
	default:
		return p.pid() != 0
	}
}

// signal sends sig only to the process, not to its group.
func (p *process) signal(sig syscall.Signal) error {
	if !p.running() {
		return fmt.Errorf("%s is not running", p.name)
	}
	return syscall.Kill(p.pid(), sig)
}

// stop sends SIGTERM to the process, and SIGKILL to its whole group after the grace period. It returns once the process
// has exited.
func (p *process) stop(grace time.Duration) {
	if p.cmd == nil || !p.running() {
		return
	}
	_ = p.signal(syscall.SIGTERM) // fails if it has just ended
	select {
	case <-p.exited():
	case <-time.After(grace):
		_ = syscall.Kill(-p.pid(), syscall.SIGKILL)
		<-p.exited()
	}
}
