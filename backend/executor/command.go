package executor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

const (
	maxCommandBytes = 1 << 20                               // maximum size of a task's data, in bytes
	maxArgs         = 10_000                                // maximum number of arguments, and of variables
	tokenEnv        = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN" // the executor's credential for the agent, which commands don't inherit
	maxTimeout      = 365 * 24 * time.Hour
	shellBinary     = "/bin/sh"

	maxPortVariables = 64 // PORT0 to PORT63
)

// Command is what a task of Commands runs, as JSON in the task's data.
type Command struct {
	// Argv is the program, looked up in PATH, and its arguments. Exactly one of
	// Argv and Shell is required.
	Argv []string `json:"argv,omitempty"`
	// Shell is a command line for /bin/sh -c.
	Shell string `json:"shell,omitempty"`
	// Env adds variables to the executor's own environment, or overrides them.
	Env map[string]string `json:"env,omitempty"`
	// Timeout is the time limit of the command, in Go's format ("30s"). After
	// that, it is killed as by KILL, and the task fails. Default: no limit.
	Timeout string `json:"timeout,omitempty"`

	timeout time.Duration // Timeout as parsed by check; 0: no limit
}

// ParseCommand parses the data of a task, at most 1 MiB. Unknown fields are
// refused. Errors wrap ErrCommand.
func ParseCommand(data []byte) (Command, error) {
	var c Command
	if len(data) > maxCommandBytes {
		return c, fmt.Errorf("%w: %d bytes, at most %d are allowed", ErrCommand, len(data), maxCommandBytes)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&c); err != nil {
		return Command{}, fmt.Errorf(`%w: expected JSON such as {"argv":["date"]}: %w`, ErrCommand, err)
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return Command{}, fmt.Errorf("%w: unexpected data after the JSON object", ErrCommand)
	}
	if err := c.check(); err != nil {
		return Command{}, fmt.Errorf("%w: %w", ErrCommand, err)
	}
	return c, nil
}

// check validates a command, and parses its Timeout.
func (c *Command) check() (err error) {
	switch {
	case (len(c.Argv) == 0) == (c.Shell == ""):
		return errors.New("exactly one of argv and shell is required")
	case len(c.Argv) > 0 && c.Argv[0] == "":
		return errors.New("the first word of argv is empty")
	case len(c.Argv) > maxArgs || len(c.Env) > maxArgs:
		return fmt.Errorf("more than %d arguments or variables", maxArgs)
	case strings.ContainsRune(c.Shell+strings.Join(c.Argv, ""), 0):
		return errors.New("a NUL byte in the command")
	}
	for name, value := range c.Env {
		if name == "" || strings.ContainsAny(name, "=\x00") {
			return fmt.Errorf("env: %q is not a valid name", name)
		}
		if strings.ContainsRune(value, 0) {
			return fmt.Errorf("env: a NUL byte in the value of %q", name)
		}
	}
	if c.Timeout == "" {
		return nil
	}
	if c.timeout, err = time.ParseDuration(c.Timeout); err != nil || c.timeout <= 0 || c.timeout > maxTimeout {
		return fmt.Errorf("timeout %q is not a duration such as 30s, of at most a year", c.Timeout)
	}
	return nil
}

// Commands is a Runner whose tasks run commands; see Command.
type Commands struct {
	// Dir is the executor's sandbox.
	Dir string
	// Env is the base environment for commands; nil means that of this process
	// without the executor's token.
	Env []string
	// MaxOutput is how many bytes from the end of a command's stdout become the Data of its result. Default: none.
	MaxOutput int
}

// Run implements Runner. It runs the task's command in a process group of its own, and returns once the command has
// exited. Any process that is then left in the group is killed.
func (r Commands) Run(ctx context.Context, t *Task) Result {
	c, err := ParseCommand(t.Info.Data)
	if err != nil {
		return failedResult(err)
	}
	p, err := r.prepare(c, t.ID(), t.Ports())
	if err != nil {
		return failedResult(err)
	}
	defer p.close()
	// Linux ties the parent-death signal to the thread that started the child,
	// so this thread must exist until the child has ended.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := p.cmd.Start(); err != nil {
		return failedResult(fmt.Errorf("starting the command: %w", err))
	}
	exited := make(chan struct{})
	guardDone := make(chan bool, 1)
	go func() { guardDone <- p.guard(ctx, t, c.timeout, exited) }()
	t.Running()
	awaitExit(p.cmd)
	// Kill whatever the command has left behind. On Linux, awaitExit has not reaped the group's leader, so the group's
	// ID cannot have been reused.
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
	close(exited)
	timedOut := <-guardDone
	// Reap the process only now that guard can send no more signals. Its exit status is in p.cmd.ProcessState.
	_ = p.cmd.Wait()
	result := p.result(timedOut, c)
	if result.Data, err = p.output(int64(r.MaxOutput)); err != nil {
		return failedResult(fmt.Errorf("%s, but its output cannot be read: %w", result.Message, err))
	}
	return result
}

// failedResult returns the Result of a task that has failed with err.
func failedResult(err error) Result { return Result{State: mesos.TASK_FAILED, Message: err.Error()} }

// process is the operating system's process for one task. It leads a process group, which includes its children.
type process struct {
	cmd *exec.Cmd
}

// prepare creates the task's directory and its output files, and returns the process to start there. The caller must
// close it.
func (r Commands) prepare(c Command, id string, ports []int) (*process, error) {
	if id == "." || id == ".." || strings.ContainsAny(id, "/\x00") || id == "" {
		return nil, fmt.Errorf("the task's id %q cannot be the name of a directory", id)
	}
	dir := filepath.Join(r.Dir, "tasks", id)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("the task's directory: %w", err)
	}
	argv := c.Argv
	if c.Shell != "" {
		argv = []string{shellBinary, "-c", c.Shell}
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Env = r.environment(c, id, dir, ports)
	cmd.SysProcAttr = procAttr()
	p := &process{cmd: cmd}
	for _, out := range []struct {
		name string
		set  func(*os.File)
	}{{"stdout", func(f *os.File) { cmd.Stdout = f }}, {"stderr", func(f *os.File) { cmd.Stderr = f }}} {
		f, err := os.OpenFile(filepath.Join(dir, out.name), os.O_CREATE|os.O_APPEND|os.O_RDWR, 0o644)
		if err != nil {
			p.close()
			return nil, fmt.Errorf("the task's %s: %w", out.name, err)
		}
		out.set(f)
	}
	return p, nil
}

// environment returns the environment of a command: the base environment without the executor's token, then the task's
// ID, directory and ports, and then the command's own variables. Of variables with the same name, the last one counts.
func (r Commands) environment(c Command, id, dir string, ports []int) []string {
	base := r.Env
	if base == nil {
		base = os.Environ()
	}
	variables := slices.DeleteFunc(slices.Clone(base), func(v string) bool { return strings.HasPrefix(v, tokenEnv+"=") })
	variables = append(variables, "MESOS_TASK_ID="+id, "PWD="+dir)
	for i, port := range ports[:min(len(ports), maxPortVariables)] {
		variables = append(variables, fmt.Sprintf("PORT%d=%d", i, port))
	}
	for name, value := range c.Env {
		variables = append(variables, name+"="+value)
	}
	return variables
}

// output returns up to maxBytes bytes from the end of stdout, even if the command has removed that file.
func (p *process) output(maxBytes int64) ([]byte, error) {
	f, ok := p.cmd.Stdout.(*os.File)
	if !ok || maxBytes <= 0 {
		return nil, nil
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, max(info.Size()-maxBytes, 0), maxBytes))
}

// close closes the output files.
func (p *process) close() {
	for _, w := range []io.Writer{p.cmd.Stdout, p.cmd.Stderr} {
		if f, ok := w.(*os.File); ok {
			_ = f.Close()
		}
	}
}

// guard ends the process when the task is killed or times out: first with SIGTERM, and with SIGKILL after the grace
// period. It runs on its own goroutine until exited is closed, and reports whether the task has timed out.
func (p *process) guard(ctx context.Context, t *Task, timeout time.Duration, exited <-chan struct{}) (timedOut bool) {
	var expired <-chan time.Time
	if timeout > 0 {
		expired = time.After(timeout)
	}
	select {
	case <-exited:
		return false
	case <-ctx.Done():
	case <-expired:
		timedOut = true
	}
	p.signal(syscall.SIGTERM)
	// A killed task has its grace period in t.Overdue. A timeout is not a kill, so it needs a timer of its own.
	var graceOver <-chan time.Time
	if timedOut {
		graceOver = time.After(t.gracePeriod(nil))
	}
	select {
	case <-exited:
		return timedOut
	case <-graceOver:
	case <-t.Overdue():
	}
	p.signal(syscall.SIGKILL)
	<-exited
	return timedOut
}

// signal sends a signal to the process group. It must only be called before the group's leader is reaped, because the
// ID may be reused afterward.
func (p *process) signal(s syscall.Signal) { _ = syscall.Kill(-p.cmd.Process.Pid, s) }

// result returns the outcome of a process that has been reaped. The message has the wording of Mesos' own command
// executor.
func (p *process) result(timedOut bool, c Command) Result {
	status, _ := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	message := fmt.Sprintf("Command exited with status %d", status.ExitStatus())
	if status.Signaled() {
		signalName := status.Signal().String()
		message = "Command terminated with signal " + strings.ToUpper(signalName[:1]) + signalName[1:]
	}
	switch {
	case timedOut:
		return Result{State: mesos.TASK_FAILED, Message: fmt.Sprintf("timed out after %v: %s", c.timeout, message)}
	case status.Exited() && status.ExitStatus() == 0:
		return Result{State: mesos.TASK_FINISHED, Message: message}
	}
	return Result{State: mesos.TASK_FAILED, Message: message}
}
