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
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file runs tasks and executors as processes of the operating system. Its main concern is that none of them, and
// nothing that they have started, outlives its task or this program. The parts that differ between systems are in
// process_linux.go and process_other.go.

// processSpec describes the process of a task or an executor.
type processSpec struct {
	path string   // absolute
	args []string // including the program's name
	env  []string // as NAME=VALUE
	dir  string   // the sandbox: the working directory, which also receives stdout and stderr
}

// process is a running task or executor: an osProcess, or a Process if Options.Program is set.
type process interface {
	// id returns the process ID.
	id() int
	// signal sends a signal to the process and to what it has started.
	signal(syscall.Signal)
	// wait blocks until the process has ended. It must be called only once.
	wait() syscall.WaitStatus
}

// osProcess is a process that leads its own session and process group.
type osProcess struct {
	cmd     *exec.Cmd
	pid     int
	spawner *spawner

	mu     sync.Mutex // keeps signal from running while wait reaps the process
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
	marker   string        // the value of markerEnv, unique to this spawner
	requests chan func()   // served by run
	done     chan struct{} // closed when run has returned

	mu      sync.Mutex // guards writes to the guard
	guard   *exec.Cmd
	guardIn io.WriteCloser // the guard's standard input
}

// markerEnv is the environment variable that marks the processes of tasks. The guard gets its value as $0.
const markerEnv = "LOCALMESOS"

// guardScript is the program of the guard. It reads lines of "+ PID" and "- PID", and keeps the live sessions in $p.
// When its input ends, because the spawner was closed or this program has died, it runs sweepScript. It ignores the
// usual termination signals, so that it outlives this program.
const guardScript = `trap '' HUP INT TERM QUIT
p=" "
while read -r op id; do
  case $op in
    +) p="$p$id " ;;
    -) case $p in *" $id "*) p="${p%% $id *} ${p#* $id }" ;; esac ;;
  esac
done
` + sweepScript + "exit 0\n"

// startSpawner starts the guard, and the goroutine that starts all other processes.
func startSpawner() (*spawner, error) {
	s := &spawner{
		marker:   fmt.Sprintf("%d-%d", os.Getpid(), time.Now().UnixNano()),
		requests: make(chan func()), done: make(chan struct{}),
	}
	s.guard = exec.Command("/bin/sh", "-c", guardScript, s.marker)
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

// run serves the start requests on one locked thread until the spawner is closed.
func (s *spawner) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(s.done)
	for request := range s.requests {
		request()
	}
}

// close stops the spawner, and waits for the guard's final sweep. It must only be called once every process has ended.
func (s *spawner) close() error {
	close(s.requests)
	<-s.done
	s.guardIn.Close()
	if err := s.guard.Wait(); err != nil {
		return fmt.Errorf("localmesos: guard of task processes: %w", err)
	}
	return nil
}

// start starts a process on the spawner's thread. It may be called concurrently.
func (s *spawner) start(spec processSpec) (p *osProcess, err error) {
	done := make(chan struct{})
	s.requests <- func() {
		defer close(done)
		p, err = s.startHere(spec)
	}
	<-done
	return p, err
}

// startHere starts a process on the calling thread, and registers it with the guard. Only run may call it.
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
	cmd, err := startRetryingBusy(func() *exec.Cmd {
		return &exec.Cmd{
			Path: spec.path, Args: spec.args, Env: append(slices.Clip(spec.env), markerEnv+"="+s.marker), Dir: spec.dir,
			Stdout: files[0], Stderr: files[1], SysProcAttr: taskProcAttr(),
		}
	})
	if err != nil {
		return nil, err
	}
	p := &osProcess{cmd: cmd, pid: cmd.Process.Pid, spawner: s}
	s.tellGuard('+', p.pid)
	return p, nil
}

// startRetryingBusy starts a command, and retries briefly on ETXTBSY. If the program has just been written, a child that
// another goroutine is forking may still have it open for writing for a moment (golang.org/issue/22315).
// Each attempt calls newCmd, because an exec.Cmd cannot be started twice.
func startRetryingBusy(newCmd func() *exec.Cmd) (*exec.Cmd, error) {
	for delay := time.Millisecond; ; delay *= 2 {
		cmd := newCmd()
		err := cmd.Start()
		if !errors.Is(err, syscall.ETXTBSY) || delay > 100*time.Millisecond {
			return cmd, err
		}
		time.Sleep(delay)
	}
}

// tellGuard adds a session to the guard's list if op is '+', and removes it if op is '-'.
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
	// On Linux, the process has not been reaped yet, so the IDs of the group and session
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

// sessionMembers returns the processes of a session other than its leader. It finds children that have moved to a
// process group of their own.
func sessionMembers(sid int) (pids []int) {
	for _, name := range listProcesses() {
		pid, err := strconv.Atoi(name)
		if err != nil || pid == sid {
			continue
		}
		if session, err := unix.Getsid(pid); err == nil && session == sid {
			pids = append(pids, pid)
		}
	}
	return pids
}
