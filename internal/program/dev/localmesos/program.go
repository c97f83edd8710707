package localmesos

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
)

// Process is a task or an executor that runs as a function; see Options.Program.
type Process struct {
	PID  int
	Args []string // "sh", "-c" and the text, for a shell command
	// Ctx ends when a signal has killed the process. Its function must then return.
	Ctx context.Context

	spec   processSpec
	cancel context.CancelFunc
	code   chan int

	mu     sync.Mutex
	terms  chan struct{} // nil unless it catches SIGTERM
	diedOf syscall.Signal
}

// start starts the process of a task or an executor.
func (m *Mesos) start(spec processSpec) (process, error) {
	if m.opts.Program == nil {
		return m.spawner.start(spec)
	}
	p := &Process{PID: firstPID + int(m.pids.Add(1)), Args: spec.args, spec: spec, code: make(chan int, 1)}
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
	if f, err := os.OpenFile(filepath.Join(p.spec.dir, file), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644); err == nil {
		defer f.Close()
		fmt.Fprintln(f, values...)
	}
}

// CatchTerm makes the process survive SIGTERM, and returns a channel that receives it.
func (p *Process) CatchTerm() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.terms = make(chan struct{}, 1)
	return p.terms
}

// Kill sends SIGKILL, as the kernel does when it is out of memory.
func (p *Process) Kill() { p.signal(syscall.SIGKILL) }

func (p *Process) id() int { return p.PID }

func (p *Process) signal(sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if sig != syscall.SIGTERM || p.terms == nil {
		p.diedOf = cmp.Or(p.diedOf, sig)
		p.cancel()
	} else if len(p.terms) == 0 {
		p.terms <- struct{}{}
	}
}

func (p *Process) wait() syscall.WaitStatus {
	code := <-p.code
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(syscall.WaitStatus(p.diedOf), syscall.WaitStatus(code<<8))
}
