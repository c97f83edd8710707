package testcluster

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Program stands in for an executable on the agents. args are the words that follow its name. It returns the exit code.
type Program func(p *localmesos.Process, args []string) int

// Journal stands in for the executables on the agents. It has the programs that tasks can run, and records each process
// of a driver. That record is independent of the replicated state, so a test can compare the two. A Journal is
// safe for concurrent use.
type Journal struct {
	mu        sync.Mutex
	programs  map[string]Program // by the name of the executable
	runs      []*Run             // in start order
	exitCodes map[string]int     // the exit codes from End, by key or task ID
	changed   chan struct{}      // closed and replaced by each call of End
}

// Run is one process of a driver.
type Run struct {
	*localmesos.Process
	Key    string // the driver's name
	TaskID string
	Killed bool // it was ended by a signal
	// Overlap means that an earlier process of the same driver was still running when this one started.
	Overlap bool
}

// NewJournal returns a journal with the programs true, false, sleep and run-until. sleep runs until it is killed.
func NewJournal() *Journal {
	j := &Journal{exitCodes: make(map[string]int), changed: make(chan struct{})}
	j.programs = map[string]Program{
		"true":      func(*localmesos.Process, []string) int { return 0 },
		"false":     func(*localmesos.Process, []string) int { return 1 },
		"sleep":     func(p *localmesos.Process, _ []string) int { return j.Await(p) },
		"run-until": func(p *localmesos.Process, args []string) int { return j.RunDriver(p, args[0]) },
	}
	return j
}

// Install adds a program under the given name.
func (j *Journal) Install(name string, program Program) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.programs[name] = program
}

// Script adds a program under a generated name, and returns that name for use as a command.
func (j *Journal) Script(program Program) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	name := fmt.Sprint("script-", len(j.programs))
	j.programs[name] = program
	return name
}

// Execute is a localmesos.Options.Program. It runs the first known program that the last line of the task's command
// names. Earlier lines belong to the script that passes signals on. Like a shell, it returns 127 if it finds no
// program.
func (j *Journal) Execute(p *localmesos.Process) int {
	command := strings.Join(p.Args, " ")
	lastLine := command[strings.LastIndex(command, "\n")+1:]
	words := strings.FieldsFunc(lastLine, func(r rune) bool { return strings.ContainsRune(" '\"", r) })
	for i, word := range words {
		j.mu.Lock()
		program := j.programs[path.Base(word)]
		j.mu.Unlock()
		if program != nil {
			return program(p, words[i+1:])
		}
	}
	p.Println("stderr", "command not found:", p.Args)
	return 127
}

// RunUntilEnd returns the command of a driver that runs until End.
func (j *Journal) RunUntilEnd(key string) string { return "run-until " + key }

// RunFor returns the command of a driver that runs for d and then exits with code.
func (j *Journal) RunFor(key string, d time.Duration, code int) string {
	return j.Script(func(p *localmesos.Process, _ []string) int {
		defer j.record(p, key)()
		retry.Sleep(p.Ctx, d)
		return code
	})
}

// RunDriver is the program behind RunUntilEnd. It records a process of the driver with this key, and runs until End is
// called for the key or the task, or until the process is killed.
func (j *Journal) RunDriver(p *localmesos.Process, key string) int {
	defer j.record(p, key)()
	return j.Await(p, p.Getenv("MESOS_TASK_ID"), key)
}

// record adds p to the runs of the driver with this key. Call ended when the process exits.
func (j *Journal) record(p *localmesos.Process, key string) (ended func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	run := &Run{Process: p, Key: key, TaskID: p.Getenv("MESOS_TASK_ID")}
	run.Overlap = slices.ContainsFunc(j.runs, func(r *Run) bool { return r.Key == key && r.Ctx.Err() == nil })
	j.runs = append(j.runs, run)
	return func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		run.Killed = p.Ctx.Err() != nil
	}
}

// Await waits until the process is killed, or End has been called for one of the names. It returns the exit code.
func (j *Journal) Await(p *localmesos.Process, names ...string) int {
	for {
		code, changed := j.exitCode(names)
		if changed == nil {
			return code
		}
		select {
		case <-changed:
		case <-p.Ctx.Done():
			return 0
		}
	}
}

// exitCode returns the exit code that End has set for one of the names. If there is none yet, it returns a channel that
// is closed by the next call of End.
func (j *Journal) exitCode(names []string) (int, <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, name := range names {
		if code, ended := j.exitCodes[name]; ended {
			return code, nil
		}
	}
	return 0, j.changed
}

// End makes a driver (by its key) or an attempt (by its task id) exit with code.
func (j *Journal) End(keyOrTask string, code int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.exitCodes[keyOrTask] = code
	close(j.changed)
	j.changed = make(chan struct{})
}

// Runs returns all processes so far, in start order.
func (j *Journal) Runs() (runs []Run) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, r := range j.runs {
		runs = append(runs, *r)
	}
	return runs
}

// RunsOf returns the processes of one driver.
func (j *Journal) RunsOf(key string) []Run {
	return slices.DeleteFunc(j.Runs(), func(r Run) bool { return r.Key != key })
}

// End is shorthand for Journal.End.
func (c *Cluster) End(keyOrTask string, code int) {
	c.Journal.End(keyOrTask, code)
}
