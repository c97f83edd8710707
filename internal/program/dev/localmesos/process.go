package localmesos

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

// processSpec describes the process of a task.
type processSpec struct {
	path string // absolute
	args []string
	env  []string
	dir  string // the sandbox, for stdout and stderr
}

// process is a running task or executor.
type process interface {
	id() int
	signal(syscall.Signal)
	wait() syscall.WaitStatus
}

// osProcess is the leader of its own session and process group.
type osProcess struct {
	cmd     *exec.Cmd
	pid     int
	spawner *spawner

	mu     sync.Mutex
	reaped bool
}

// spawner starts processes and ensures that none outlives this one, however it ends:
//   - On Linux, each has a parent-death signal. It is tied to the thread that started the
//     process, not to our process. So one goroutine, locked to its thread, starts
//     them all and ends last.
//   - That signal does not reach what a task or executor has started itself. So a
//     guard, a small shell, knows every session, and kills what is left of them
//     when its standard input ends. It may not know a task that has just started,
//     so each task also has a marker in its environment.
type spawner struct {
	mark     string
	requests chan startRequest
	done     chan struct{}

	mu      sync.Mutex // guards writes to the guard
	guard   *exec.Cmd
	guardIn io.WriteCloser
}

type startRequest struct {
	spec  processSpec
	reply chan startReply // capacity 1
}

type startReply struct {
	p   *osProcess
	err error
}

// markName is the variable that marks the processes of tasks. The guard gets its
// value as $0.
const markName = "LOCALMESOS"

const guardScript = `trap '' HUP INT TERM QUIT
p=" "
while read -r op id; do
  case $op in
    +) p="$p$id " ;;
    -) case $p in *" $id "*) p="${p%% $id *} ${p#* $id }" ;; esac ;;
  esac
done
` + sweepScript + "exit 0\n"

func startSpawner() (*spawner, error) {
	s := &spawner{
		mark:     fmt.Sprintf("%d-%d", os.Getpid(), time.Now().UnixNano()),
		requests: make(chan startRequest), done: make(chan struct{}),
	}
	s.guard = exec.Command("/bin/sh", "-c", guardScript, s.mark)
	s.guard.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // so that ^C does not reach it
	s.guard.Env = []string{"PATH=/usr/bin:/bin"}
	s.guard.Dir = "/"
	var err error
	if s.guardIn, err = s.guard.StdinPipe(); err != nil {
		return nil, err
	}
	if err := s.guard.Start(); err != nil {
		return nil, err
	}
	go s.run()
	return s, nil
}

func (s *spawner) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(s.done)
	for req := range s.requests {
		p, err := s.startHere(req.spec)
		req.reply <- startReply{p, err}
	}
}

// close must only be called once every process has ended.
func (s *spawner) close() error {
	close(s.requests)
	<-s.done
	s.guardIn.Close()
	if err := s.guard.Wait(); err != nil {
		return fmt.Errorf("localmesos: guard of task processes: %w", err)
	}
	return nil
}

func (s *spawner) start(spec processSpec) (*osProcess, error) {
	reply := make(chan startReply, 1)
	s.requests <- startRequest{spec, reply}
	r := <-reply
	return r.p, r.err
}

func (s *spawner) startHere(spec processSpec) (*osProcess, error) {
	var files [2]*os.File
	for i, name := range []string{"stdout", "stderr"} {
		f, err := os.OpenFile(filepath.Join(spec.dir, name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		files[i] = f
	}
	cmd := &exec.Cmd{Path: spec.path, Args: spec.args, Env: append(slices.Clip(spec.env), markName+"="+s.mark), Dir: spec.dir,
		Stdout: files[0], Stderr: files[1], SysProcAttr: taskProcAttr()}
	if err := startRetryingBusy(cmd); err != nil {
		return nil, err
	}
	p := &osProcess{cmd: cmd, pid: cmd.Process.Pid, spawner: s}
	s.tellGuard('+', p.pid)
	return p, nil
}

// startRetryingBusy starts cmd. If the program has just been written, a child that
// another goroutine is forking may still have it open for writing for a moment
// (golang.org/issue/22315).
func startRetryingBusy(cmd *exec.Cmd) error {
	for wait := time.Millisecond; ; wait *= 2 {
		err := cmd.Start()
		if !errors.Is(err, syscall.ETXTBSY) || wait > 100*time.Millisecond {
			return err
		}
		time.Sleep(wait)
	}
}

func (s *spawner) tellGuard(op byte, pid int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.guardIn, "%c %d\n", op, pid) // if the guard is gone, the parent-death signal must suffice
}

func (p *osProcess) id() int { return p.pid }

// signal signals the whole process group, and the rest of the session.
func (p *osProcess) signal(sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return // the pid may have been reused
	}
	_ = syscall.Kill(-p.pid, sig) // fails if the processes have already ended
	for _, pid := range sessionMembers(p.pid) {
		_ = syscall.Kill(pid, sig)
	}
}

// wait returns once the process has ended and everything that it left behind has
// been killed.
func (p *osProcess) wait() syscall.WaitStatus {
	awaitExit(p.cmd)
	// On Linux, it has not been reaped yet, so the ids of the group and session
	// cannot have been reused.
	p.signal(syscall.SIGKILL)
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = p.cmd.Wait() // the status contains the error
	p.reaped = true
	p.spawner.tellGuard('-', p.pid)
	status, _ := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return status
}
