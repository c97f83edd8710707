package localmesos_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestATasksFinalStatusSaysHowItsCommandEnded(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	command := func(value string, args ...string) *mesos.CommandInfo {
		no := false
		return &mesos.CommandInfo{Shell: &no, Value: &value, Arguments: args}
	}
	for _, media := range bothMedia {
		f := subscribe(t, m.Addr(), media, aware())
		for i, c := range []struct {
			command *mesos.CommandInfo
			state   mesos.TaskState
			message string
		}{
			{command("/bin/sh", "sh", "-c", "exit 0"), mesos.TASK_FINISHED, "Command exited with status 0"},
			{command("sh", "sh", "-c", "exit 1"), mesos.TASK_FAILED, "Command exited with status 1"},
			{command("sh", "sh", "-c", "exit 255"), mesos.TASK_FAILED, "Command exited with status 255"},
			{command("sh", "sh", "-c", "kill -9 $$"), mesos.TASK_FAILED, "Command terminated with signal Killed"},
			{command("sh", "sh", "-c", "kill -TERM $$"), mesos.TASK_FAILED, "Command terminated with signal Terminated"},
			{command("true"), mesos.TASK_FINISHED, "Command exited with status 0"},
		} {
			id := fmt.Sprint("t", i)
			task := shell(id, "")
			task.Command = c.command
			f.launch(task)
			s := f.until(id, mesos.TASK_STARTING, mesos.TASK_RUNNING, c.state)
			if s.GetMessage() != c.message || s.GetSource() != mesos.SOURCE_EXECUTOR || s.Reason != nil ||
				s.ExecutorID.Value != id || s.ContainerStatus.GetExecutorPID() == 0 || len(s.UUID) != 16 {
				t.Errorf("%v: %v, want %q", c.command, s, c.message)
			}
		}
		f.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
	}
}

func TestTasksFailIfTheirCommandCannotStart(t *testing.T) {
	_, f := start(t, localmesos.Options{})
	no, name := false, "no-such-program"
	task := shell("t", "")
	task.Command = &mesos.CommandInfo{Shell: &no, Value: &name}
	f.launch(task)
	if s := f.until("t", mesos.TASK_STARTING, mesos.TASK_FAILED); !strings.Contains(s.GetMessage(), `"no-such-program" was not found in PATH`) {
		t.Errorf("message: %s", s.GetMessage())
	}
	task.Command, task.TaskID.Value = &mesos.CommandInfo{}, "empty"
	f.launch(task)
	if s := f.until("empty", mesos.TASK_STARTING, mesos.TASK_FAILED); !strings.Contains(s.GetMessage(), "shell command has no value") {
		t.Errorf("message: %s", s.GetMessage())
	}
	image, uri := "spark:3.5", "/does/not/exist"
	for text, change := range map[string]func(*mesos.TaskInfo){
		"not Docker": func(t *mesos.TaskInfo) {
			t.Container = &mesos.ContainerInfo{Type: mesos.ContainerInfo_DOCKER.Enum(), Docker: &mesos.ContainerInfo_DockerInfo{Image: image}}
		},
		"container images are not supported": func(t *mesos.TaskInfo) {
			t.Container = &mesos.ContainerInfo{Type: mesos.ContainerInfo_MESOS.Enum(), Mesos: &mesos.ContainerInfo_MesosInfo{
				Image: &mesos.Image{Type: mesos.Image_DOCKER.Enum(), Docker: &mesos.Image_Docker{Name: image}}}}
		},
		"Failed to fetch all URIs": func(t *mesos.TaskInfo) { t.Command.URIs = []mesos.CommandInfo_URI{{Value: uri}} },
	} {
		task := shell("no", "true")
		change(&task)
		f.launch(task)
		s := f.until("no", mesos.TASK_FAILED)
		if s.GetReason() != mesos.REASON_CONTAINER_LAUNCH_FAILED || s.GetSource() != mesos.SOURCE_AGENT || !strings.Contains(s.GetMessage(), text) {
			t.Errorf("%v, want %q", s, text)
		}
	}
	mesosType := shell("plain", "true")
	mesosType.Container = &mesos.ContainerInfo{Type: mesos.ContainerInfo_MESOS.Enum()}
	f.launch(mesosType)
	f.until("plain", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED)
}

func TestTasksGetTheirEnvironmentVariables(t *testing.T) {
	t.Setenv("LOCALMESOS_PRIVATE", "must not be seen")
	m, f := start(t, localmesos.Options{})
	value, path := "a b\n$c'", "/own/path"
	task := shell("env", "env -0 > env; echo out; echo err >&2; pwd")
	task.Command.Environment = &mesos.Environment{Variables: []mesos.Environment_Variable{
		{Name: "MINE", Value: &value},
		{Name: "SECRET", Type: mesos.Environment_Variable_SECRET.Enum(),
			Secret: &mesos.Secret{Type: mesos.Secret_VALUE, Value: &mesos.Secret_Value{Data: []byte("s3cret")}}},
		{Name: "HOME", Value: &path},
	}}
	o := f.launch(task)
	f.until("env", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED)
	v := viewOf(t, m, "env")
	vars := strings.Split(readSandbox(t, m, "env", "env"), "\x00")
	for _, want := range []string{"MINE=" + value, "SECRET=s3cret", "HOME=" + path, "MESOS_SANDBOX=" + v.Sandbox, "MESOS_DIRECTORY=" + v.Sandbox,
		"MESOS_TASK_ID=env", "MESOS_EXECUTOR_ID=env", "MESOS_FRAMEWORK_ID=" + f.id, "MESOS_AGENT_ID=" + o.AgentID.Value,
		"MESOS_SLAVE_ID=" + o.AgentID.Value, "MESOS_ALLOCATION_ROLE=*", "PATH=" + os.Getenv("PATH")} {
		if !slices.Contains(vars, want) {
			t.Errorf("no %q in %q", want, vars)
		}
	}
	if slices.ContainsFunc(vars, func(s string) bool { return strings.HasPrefix(s, "LOCALMESOS_PRIVATE") }) {
		t.Error("this process's environment leaked")
	}
	if out := readSandbox(t, m, "env", "stdout"); out != "out\n"+v.Sandbox+"\n" {
		t.Errorf("stdout %q", out)
	}
	if out := readSandbox(t, m, "env", "stderr"); out != "err\n" {
		t.Errorf("stderr %q", out)
	}
	want := filepath.Join(m.WorkDir(), "slaves", o.AgentID.Value, "frameworks", f.id, "executors", "env", "runs")
	if filepath.Dir(v.Sandbox) != want {
		t.Errorf("sandbox %s is not in %s", v.Sandbox, want)
	}
	latest, err := os.Readlink(filepath.Join(want, "latest"))
	assert.NoError(t, err)
	assert.Equal(t, "the target of the link to the latest run", latest, filepath.Base(v.Sandbox))
}

func TestSecretsAreFilesInTheSandbox(t *testing.T) {
	m, f := start(t, localmesos.Options{})
	volume := func(path string) *mesos.ContainerInfo {
		return &mesos.ContainerInfo{Type: mesos.ContainerInfo_MESOS.Enum(), Volumes: []mesos.Volume{{ContainerPath: path, Mode: mesos.RO.Enum(), Source: &mesos.Volume_Source{
			Type: mesos.Volume_Source_SECRET, Secret: &mesos.Secret{Type: mesos.Secret_VALUE, Value: &mesos.Secret_Value{Data: []byte("s3cret")}},
		}}}}
	}
	task := shell("secret", "cat sub/file")
	task.Container = volume("sub/file")
	f.launch(task)
	f.until("secret", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED)
	if got := readSandbox(t, m, "secret", "stdout"); got != "s3cret" {
		t.Errorf("the task read %q", got)
	}
	for name, container := range map[string]*mesos.ContainerInfo{"absolute": volume("/etc/file"), "host": {Type: mesos.ContainerInfo_MESOS.Enum(), Volumes: []mesos.Volume{{ContainerPath: "x", Mode: mesos.RO.Enum()}}}} {
		task := shell(name, "true")
		task.Container = container
		f.launch(task)
		if s := f.until(name, mesos.TASK_FAILED); !strings.Contains(s.GetMessage(), "runs plain processes") {
			t.Errorf("%s: message = %q, want it to contain 'runs plain processes'", name, s.GetMessage())
		}
	}
}

func TestKillSendsSIGTERMAndThenSIGKILL(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	for _, c := range []struct {
		name, command string
		grace         time.Duration
		message       string
	}{
		{"obeys", "trap 'echo bye; exit 7' TERM; echo ready; while :; do sleep 0.01; done", time.Hour, "Command exited with status 7"},
		{"dies of the signal", "echo ready; exec sleep 1000", time.Hour, "Command terminated with signal Terminated"},
		{"is stubborn", "trap '' TERM; echo ready; while :; do sleep 0.01; done", 50 * time.Millisecond, "Command terminated with signal Killed"},
		{"has no time", "trap '' TERM; echo ready; while :; do sleep 0.01; done", 0, "Command terminated with signal Killed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, aware())
			f.run(shell("t", c.command))
			testutil.WaitUntil(t, "trap is set", func() bool { return strings.Contains(readSandbox(t, m, "t", "stdout"), "ready") })
			f.kill("t", c.grace)
			if s := f.until("t", mesos.TASK_KILLING, mesos.TASK_KILLED); s.GetMessage() != c.message {
				t.Errorf("message %q, want %q", s.GetMessage(), c.message)
			}
			f.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
		})
	}
}

func TestSecondKillShortensTheGracePeriod(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	f := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, plainInfo())
	f.run(shell("t", "trap '' TERM; echo ready; while :; do sleep 0.01; done"))
	testutil.WaitUntil(t, "trap is set", func() bool { return strings.Contains(readSandbox(t, m, "t", "stdout"), "ready") })
	f.kill("t", time.Hour)
	f.kill("t", 2*time.Hour)
	f.kill("t", 10*time.Millisecond)
	f.until("t", mesos.TASK_KILLED) // no TASK_KILLING, which it did not request
}

func TestATaskCanBeKilledWhileItsFilesAreFetched(t *testing.T) {
	asked, release := make(chan struct{}), make(chan struct{})
	url := serveSlowly(t, asked, release)
	defer close(release)
	_, f := start(t, localmesos.Options{})
	task := shell("t", "true")
	task.Command.URIs = []mesos.CommandInfo_URI{{Value: url}}
	f.launch(task)
	<-asked
	f.kill("t", time.Hour)
	if s := f.until("t", mesos.TASK_KILLED); s.GetReason() != mesos.REASON_TASK_KILLED_DURING_LAUNCH {
		t.Errorf("update = %v, want REASON_TASK_KILLED_DURING_LAUNCH", s)
	}
}

func TestATaskFailsAfterItsMaxCompletionTime(t *testing.T) {
	_, f := start(t, localmesos.Options{})
	task := shell("t", "sleep 1000")
	task.MaxCompletionTime = &mesos.DurationInfo{Nanoseconds: int64(20 * time.Millisecond)}
	f.launch(task)
	if s := f.until("t", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FAILED); s.GetReason() != mesos.REASON_MAX_COMPLETION_TIME_REACHED {
		t.Errorf("update = %v, want REASON_MAX_COMPLETION_TIME_REACHED", s)
	}
}

// A task's descendants end with it: those in its group, those in their own
// groups, and those that outlive the leader.
func TestDescendantsDieWithTheTask(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	const command = `set -m; sleep 1000 & echo $! >> pids; set +m; (trap '' TERM; sleep 1000 & echo $! >> pids; wait) & echo $! >> pids; `
	for name, c := range map[string]struct {
		command string
		end     func(*framework)
	}{
		"killed": {command + "wait", func(f *framework) {
			f.kill("t", 20*time.Millisecond)
			f.until("t", mesos.TASK_KILLING, mesos.TASK_KILLED)
		}},
		"ended": {command + "while ! test -f go; do sleep 0.01; done", func(f *framework) {
			os.WriteFile(filepath.Join(viewOf(f.t, m, "t").Sandbox, "go"), nil, 0o644)
			f.until("t", mesos.TASK_FINISHED)
		}},
		"torn down": {command + "wait", func(f *framework) { f.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN}) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, aware())
			f.run(shell("t", c.command))
			v := viewOf(t, m, "t")
			descendants := pidsIn(t, v.Sandbox+"/pids", 3)
			c.end(f)
			gone(t, append(descendants, v.PID)...)
			if name != "torn down" {
				f.call(&scheduler.Call{Type: scheduler.Call_TEARDOWN})
			}
		})
	}
}

func TestCloseKillsEverything(t *testing.T) {
	m, err := localmesos.Start(t.Context(), localmesos.Options{})
	assert.NoError(t, err)
	f := subscribe(t, m.Addr(), codecs.MediaTypeProtobuf, aware())
	f.run(shell("t", "trap '' TERM; echo ready; while :; do sleep 1; done"))
	testutil.WaitUntil(t, "trap is set", func() bool { return strings.Contains(readSandbox(t, m, "t", "stdout"), "ready") })
	pid := viewOf(t, m, "t").PID
	if err := m.Close(); err != nil {
		t.Error(err)
	}
	if testutil.IsAlive(pid) {
		t.Error("task outlived Close")
	}
	if _, err := os.Stat(m.WorkDir()); !os.IsNotExist(err) {
		t.Errorf("temporary work dir is still there: %v", err)
	}
	f.ended()
	if err := m.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
}
