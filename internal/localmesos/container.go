package localmesos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/google/uuid"
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesossize"
)

// This file does the work of Mesos' containerizer, without any isolation. A container is only a sandbox directory, an
// environment and a process.

// sandbox returns the path of a sandbox. The layout is that of Mesos, so that tools find it.
func (a *agent) sandbox(frameworkID, executorID, containerID string) string {
	return filepath.Join(a.m.workDir, "slaves", a.id, "frameworks", frameworkID, "executors", executorID, "runs", containerID)
}

// container is a sandbox with one process: that of a command task, or that of an executor with all its tasks. Its
// identity and its sandbox never change, so preparing it needs no lock.
type container struct {
	agent       *agent
	frameworkID string
	executorID  string // for a command task, the id of the task
	role        string
	containerID string
	sandbox     string // absolute; empty if it was never created

	// These fields are guarded by Mesos.mu.
	cancel context.CancelFunc
	proc   process // nil until started
	pid    int     // 0 until started
	exited bool    // no process is running, and none will be started
}

// newContainer returns a container with a new ID. Its sandbox does not exist until prepare.
func (a *agent) newContainer(frameworkID, executorID, role string) *container {
	c := &container{agent: a, frameworkID: frameworkID, executorID: executorID, role: role, containerID: uuid.NewString()}
	c.sandbox = a.sandbox(frameworkID, executorID, c.containerID)
	return c
}

// signal sends a signal to all processes of the container, if it has any. The caller holds mu, so the signal is sent in
// the background: finding the members of a session means listing all processes.
func (c *container) signal(s syscall.Signal) {
	if p := c.proc; !c.exited && p != nil {
		c.agent.m.wg.Go(func() { p.signal(s) })
	}
}

// status returns the ContainerStatus for status updates, or nil if no process has been started.
func (c *container) status() *mesos.ContainerStatus {
	if c.pid == 0 {
		return nil
	}
	return &mesos.ContainerStatus{
		ContainerID: &mesos.ContainerID{Value: c.containerID}, ExecutorPID: new(uint32(c.pid)),
		NetworkInfos: []mesos.NetworkInfo{{IPAddresses: []mesos.NetworkInfo_IPAddress{{
			Protocol: mesos.IPv4.Enum(), IPAddress: address(c.agent.m.servers[0].addr).IP}}}},
	}
}

// prepare creates the sandbox, writes the secrets into it, and fetches the command's URIs. It may take long, so the
// caller must not hold mu.
func (c *container) prepare(ctx context.Context, command *mesos.CommandInfo, info *mesos.ContainerInfo) error {
	if hook := c.agent.m.faults.Load().Launch; hook != nil {
		if err := hook(c.agent.id, c.executorID); err != nil {
			return err
		}
	}
	if err := checkContainerSupported(info); err != nil {
		return err
	}
	if err := c.makeSandbox(); err != nil {
		return fmt.Errorf("Failed to create sandbox: %w", err)
	}
	if err := c.mountSecrets(info); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	return fetchAll(ctx, command.GetURIs(), c.sandbox, &c.agent.m.opts)
}

// makeSandbox creates the sandbox with empty files stdout and stderr, and points the link "latest" beside it at the
// sandbox.
func (c *container) makeSandbox() error {
	if err := os.MkdirAll(c.sandbox, 0o755); err != nil {
		return err
	}
	// The link is relative, so it still works if the directory is moved, and for readers that must stay inside it. A
	// rename replaces the link of an earlier run atomically.
	latest := filepath.Join(filepath.Dir(c.sandbox), "latest")
	next := filepath.Join(filepath.Dir(c.sandbox), "."+c.containerID)
	if err := os.Symlink(c.containerID, next); err != nil {
		return err
	}
	if err := os.Rename(next, latest); err != nil {
		return err
	}
	return cmp.Or(appendOutput(c.sandbox, "stdout", ""), appendOutput(c.sandbox, "stderr", ""))
}

// writeLaunchError writes a launch error to stderr in the sandbox, where users look first.
func (c *container) writeLaunchError(err error) {
	_ = appendOutput(c.sandbox, "stderr", fmt.Sprintln(err)) // without a sandbox, the status message must suffice
}

// appendOutput adds text to an output file in a sandbox, and creates the file if necessary.
func appendOutput(sandbox, name, text string) error {
	f, err := os.OpenFile(filepath.Join(sandbox, name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return cmp.Or(err, f.Close())
}

// processSpec returns the process that runs a CommandInfo. The variables in extra take precedence over those of the
// agent, and the command's own over both.
func (c *container) processSpec(command *mesos.CommandInfo, extra map[string]string) (spec processSpec, err error) {
	spec.dir = c.sandbox
	env := taskBaseEnv()
	maps.Copy(env, map[string]string{
		"MESOS_SANDBOX": c.sandbox, "MESOS_DIRECTORY": c.sandbox,
		"MESOS_EXECUTOR_ID": c.executorID, "MESOS_FRAMEWORK_ID": c.frameworkID, "MESOS_SLAVE_ID": c.agent.id,
		"MESOS_SLAVE_PID": c.agent.pid(), "MESOS_AGENT_ENDPOINT": c.agent.m.Addr(), "MESOS_CHECKPOINT": "0", "PWD": c.sandbox,
	})
	maps.Copy(env, extra)
	for _, v := range command.GetEnvironment().GetVariables() {
		value, err := variableValue(v)
		if err != nil {
			return spec, err
		}
		env[v.Name] = value
	}
	for name, value := range env {
		spec.env = append(spec.env, name+"="+value)
	}
	if command.GetShell() {
		if command.GetValue() == "" {
			return spec, fmt.Errorf("shell command has no value")
		}
		spec.path, spec.args = "/bin/sh", []string{"sh", "-c", command.GetValue()}
		return spec, nil
	}
	spec.args = command.Arguments
	if len(spec.args) == 0 {
		spec.args = []string{command.GetValue()}
	}
	spec.path, err = lookPath(command.GetValue(), c.sandbox, env["PATH"])
	return spec, err
}

// variableValue validates an environment variable and returns its value, which may be that of a secret.
func variableValue(v mesos.Environment_Variable) (string, error) {
	if v.Name == "" || strings.ContainsAny(v.Name, "=\x00") {
		return "", fmt.Errorf("environment variable %q: not a name", v.Name)
	}
	value := v.GetValue()
	if v.GetType() == mesos.Environment_Variable_SECRET {
		if v.Secret.GetType() != mesos.Secret_VALUE {
			return "", fmt.Errorf("environment variable %q: the embedded Mesos has no secret store; use a secret of type VALUE", v.Name)
		}
		value = string(v.Secret.GetValue().GetData())
	}
	if strings.ContainsRune(value, 0) {
		return "", fmt.Errorf("environment variable %q: value contains a NUL byte", v.Name)
	}
	return value, nil
}

// lookPath finds a program as execvp would in the task's environment: dir is the working directory, and searchPath the value
// of PATH.
func lookPath(name, dir, searchPath string) (string, error) {
	if name == "" {
		return "", fmt.Errorf("command has no value")
	}
	if filepath.IsAbs(name) {
		return name, nil
	}
	if strings.Contains(name, "/") {
		return filepath.Join(dir, name), nil
	}
	for _, p := range filepath.SplitList(searchPath) {
		candidate := filepath.Join(p, name)
		if info, err := os.Stat(candidate); err == nil && !info.IsDir() && info.Mode()&0o111 != 0 {
			return candidate, nil
		}
	}
	return "", fmt.Errorf("%q was not found in PATH %s", name, searchPath)
}

// taskBaseEnv returns the part of this process's environment that tasks
// inherit.
func taskBaseEnv() map[string]string {
	env := map[string]string{"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	for _, name := range []string{"PATH", "HOME", "USER", "LANG", "TZ", "TMPDIR", "JAVA_HOME"} {
		if v, ok := os.LookupEnv(name); ok {
			env[name] = v
		}
	}
	return env
}

// mountSecrets writes secret volumes as files into the sandbox, where Mesos would mount them. It rejects all other
// volumes, because a plain process has no mount namespace of its own.
func (c *container) mountSecrets(info *mesos.ContainerInfo) error {
	if info == nil || len(info.Volumes) == 0 {
		return nil
	}
	root, err := os.OpenRoot(c.sandbox)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, v := range info.Volumes {
		secret := v.GetSource().GetSecret()
		switch {
		case secret == nil:
			return errors.New("the embedded Mesos runs plain processes, so it supports only secrets as volumes")
		case secret.GetType() != mesos.Secret_VALUE:
			return errors.New("the embedded Mesos has no secret store; use a secret of type VALUE")
		case !filepath.IsLocal(v.ContainerPath):
			return errors.New("the embedded Mesos runs plain processes, so the path of a secret must be relative to the sandbox: " +
				v.ContainerPath)
		}
		if err := root.MkdirAll(path.Dir(v.ContainerPath), 0o755); err != nil {
			return err
		}
		if err := root.WriteFile(v.ContainerPath, secret.GetValue().GetData(), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// checkContainerSupported returns an error if c asks for Docker or an image, which this Mesos does not have. c may be
// nil.
func checkContainerSupported(c *mesos.ContainerInfo) error {
	if c == nil {
		return nil
	}
	if c.GetType() == mesos.ContainerInfo_DOCKER {
		return fmt.Errorf(
			"no containerizer could create a container for image %q: the embedded Mesos runs plain processes only, not Docker",
			c.GetDocker().GetImage())
	}
	if c.GetMesos().GetImage() != nil {
		return fmt.Errorf("container images are not supported by the embedded Mesos: it runs plain processes only")
	}
	return nil
}

// agentEnvBytes is roughly how many bytes a real agent adds to the argument that starts a task.
const agentEnvBytes = 2 << 10

// enforceArgLimit returns spec unless the task would exceed Linux's argument limit on a real agent. In that case it
// returns a process that fails the same way, exiting with the error number E2BIG.
func enforceArgLimit(spec processSpec, task *mesos.TaskInfo) processSpec {
	if mesossize.LargestExecArg(task).Size+agentEnvBytes <= mesossize.MaxArgument {
		return spec
	}
	spec.path, spec.env = "/bin/sh", nil
	spec.args = []string{"sh", "-c", `echo "Failed to os::execvpe on path 'mesos-containerizer': 7" >&2; exit 7`}
	return spec
}
