package devcluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

// This file runs servers as child processes that end with this program.

// Process is a child process with its log file and its own process group. It can be started again after it has exited.
type Process struct {
	Name      string   // for error messages
	Args      []string // the command line, including the program
	Env       []string // as in exec.Cmd
	Dir       string   // as in exec.Cmd
	LogPath   string   // receives stdout and stderr of all starts
	TailLines int      // how many lines LogTail returns

	mu   sync.Mutex    // guards the fields below, which Start replaces
	cmd  *exec.Cmd     // nil before the first start
	done chan struct{} // closed when the process has exited
}

// Start starts the process, and arranges for it to be killed if this program dies; see procAttr and guard.
func (p *Process) Start() error {
	if err := os.MkdirAll(filepath.Dir(p.LogPath), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(p.LogPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := exec.Command(p.Args[0], p.Args[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env, cmd.Dir = p.Env, p.Dir
	cmd.SysProcAttr = procAttr()
	started, done := make(chan error), make(chan struct{})
	go func() {
		defer close(done)
		p.run(cmd, started)
	}()
	if err := <-started; err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cmd, p.done = cmd, done
	return nil
}

// run starts cmd, reports the outcome to started, and waits for cmd to exit.
func (p *Process) run(cmd *exec.Cmd, started chan<- error) {
	// The kernel sends the parent-death signal when the forking thread exits, not when its process does, so run keeps
	// that thread. The thread may have started other children before, so it must not end with the goroutine either.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		started <- fmt.Errorf("start %s: %w", p.Name, err)
		return
	}
	release, err := guard(cmd.Process.Pid)
	if err != nil {
		_ = cmd.Process.Kill() // fails if it has already ended
		_ = cmd.Wait()
		started <- fmt.Errorf("start the guard of %s: %w", p.Name, err)
		return
	}
	defer release()
	started <- nil
	_ = cmd.Wait() // see ExitStatus
}

// Await calls ready at intervals until it returns true. It fails if the process exits or ctx ends first.
func (p *Process) Await(ctx context.Context, interval time.Duration, ready func() bool) error {
	for !ready() {
		select {
		case <-p.Exited():
			return fmt.Errorf("%s ended during its start: %s", p.Name, strings.TrimPrefix(p.LogTail(), "Error: "))
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w\n%s", p.Name, ctx.Err(), p.LogTail())
		case <-time.After(interval):
		}
	}
	return nil
}

// LogTail returns the last lines of the log, for error messages.
func (p *Process) LogTail() string {
	raw, err := os.ReadFile(p.LogPath)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(raw)), "\n")
	return strings.Join(lines[max(0, len(lines)-p.TailLines):], "\n")
}

// PID returns the ID of the latest process, even if that has exited, or 0 if none was started.
func (p *Process) PID() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		return 0
	}
	return p.cmd.Process.Pid
}

// Exited returns a channel that is closed when the latest process has exited. It is nil before the first start.
func (p *Process) Exited() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.done
}

// ExitStatus says how the latest process ended. It must have exited, and must not be started again meanwhile.
func (p *Process) ExitStatus() string { return p.cmd.ProcessState.String() }

// Running reports whether the process has been started and has not exited.
func (p *Process) Running() bool {
	select {
	case <-p.Exited():
		return false
	default:
		return p.PID() != 0
	}
}

// Signal sends sig only to the process, not to its group.
func (p *Process) Signal(sig syscall.Signal) error {
	if !p.Running() {
		return fmt.Errorf("%s is not running", p.Name)
	}
	return syscall.Kill(p.PID(), sig)
}

// Stop sends SIGTERM to the process, and kills it after the grace period. It returns once the process has exited.
func (p *Process) Stop(grace time.Duration) {
	if !p.Running() {
		return
	}
	_ = p.Signal(syscall.SIGTERM) // fails if it has just ended
	select {
	case <-p.Exited():
	case <-time.After(grace):
		p.Kill()
	}
}

// Kill sends SIGKILL to the whole group, and waits for the process to exit. It does nothing if that is not running.
func (p *Process) Kill() {
	if p.Running() {
		_ = syscall.Kill(-p.PID(), syscall.SIGKILL) // fails if it has just ended
		<-p.Exited()
	}
}
