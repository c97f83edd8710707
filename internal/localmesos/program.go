package localmesos

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
)

// With Options.Program, tasks and executors are goroutines instead of processes, so a test can run them in virtual
// time. Process gives such a goroutine what a real process would have: arguments, an environment, output files and
// signals.

// Process is a task or an executor that runs as a function; see Options.Program.
type Process struct {
	PID  int      // made up; see firstPID
	Args []string // "sh", "-c" and the text, for a shell command
	// Ctx ends when a signal has killed the process. Its function must then return.
	Ctx context.Context

	spec   processSpec
	cancel context.CancelFunc // cancels Ctx
	code   chan int           // capacity 1: receives the function's result

	mu       sync.Mutex     // guards the fields below
	sigterm  chan struct{}  // capacity 1; nil unless CatchTerm was called
	killedBy syscall.Signal // the first fatal signal, or 0
}

// startProcess starts the process of a task or an executor, as a call of Options.Program if that is set.
func (m *Mesos) startProcess(spec processSpec) (process, error) {
	if m.opts.Program == nil {
		return m.spawner.start(spec)
	}
	p := &Process{PID: firstPID + int(m.programStarts.Add(1)), Args: spec.args, spec: spec, code: make(chan int, 1)}
	p.Ctx, p.cancel = context.WithCancel(context.Background())
	go func() { p.code <- m.opts.Program(p) }()
	return p, nil
}

// firstPID is above the ids of all real processes, so that a stray signal hits none.
const firstPID = 1 << 23

// Getenv returns a variable of the process's environment, or "".
func (p *Process) Getenv(name string) string {
	for _, variable := range p.spec.env {
		if value, found := strings.CutPrefix(variable, name+"="); found {
			return value
		}
	}
	return ""
}

// Println adds a line to a file in the sandbox, such as "stdout". Like a process's own output, it may be lost.
func (p *Process) Println(file string, values ...any) {
	_ = appendOutput(p.spec.dir, file, fmt.Sprintln(values...))
}

// CatchTerm makes the process survive SIGTERM, and returns a channel that receives it.
func (p *Process) CatchTerm() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sigterm = make(chan struct{}, 1)
	return p.sigterm
}

// Kill sends SIGKILL, as the kernel does when it is out of memory.
func (p *Process) Kill() { p.signal(syscall.SIGKILL) }

func (p *Process) id() int { return p.PID }

// signal kills the process, unless sig is a SIGTERM that it catches. As with real signals, a second SIGTERM is lost
// while the first is pending.
func (p *Process) signal(sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if sig != syscall.SIGTERM || p.sigterm == nil {
		p.killedBy = cmp.Or(p.killedBy, sig)
		p.cancel()
	} else if len(p.sigterm) == 0 {
		p.sigterm <- struct{}{}
	}
}

// wait waits until the function has returned. The result is encoded as by wait(2): the fatal signal if there was one,
// and otherwise the exit code in the second byte.
func (p *Process) wait() syscall.WaitStatus {
	code := <-p.code
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(syscall.WaitStatus(p.killedBy), syscall.WaitStatus(code<<8))
}
