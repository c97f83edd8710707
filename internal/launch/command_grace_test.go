package launch

import (
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

var withGrace = props{KeyKillGracePeriod: "10m"}

// killWhenReady starts a driver, sends SIGTERM once it has created the file "ready", and waits for its first
// process, as Mesos does. Docker signals only that process.
func (s sandbox) killWhenReady(t *testing.T, cmd *exec.Cmd, docker bool) {
	t.Helper()
	log, err := os.Create(s.path("log")) // with a pipe, Wait would wait for the other processes too
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for !s.has("ready") {
		select {
		case err := <-ended:
			t.Fatalf("the driver ended early: %v\n%s", err, output(t, s.shell(t, "tail -n 30 log")))
		case <-time.After(10 * time.Millisecond):
		}
	}
	target := -cmd.Process.Pid
	if docker {
		target = cmd.Process.Pid
	}
	if err := syscall.Kill(target, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	<-ended
	_ = cmd.Cancel() // fails if no process is left
}

func TestEveryProcessOfAKilledDriverGetsTheGracePeriod(t *testing.T) {
	all := maps.Clone(forms)
	all["plug-in and secret"] = pluginAndSecret
	all["command"] = props{KeyCommand: "cd . && sh work; touch next # comment"}
	all["command in the background"] = props{KeyCommand: "sh work & wait"}
	all["Docker command"] = props{KeyCommand: "sh work | cat; touch next", "spark.mesos.executor.docker.image": "i"}
	for name, form := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSandbox(t, `cd "$MESOS_SANDBOX"; sh work; touch next`) // dies at once, like PySpark's JVM
			s.write(t, "work", `trap 'sleep 0.1; touch flushed; exit' TERM; : >ready; while :; do sleep 0.1; done`)
			s.killWhenReady(t, s.driver(t, form, withGrace), strings.HasPrefix(name, "Docker"))
			if !s.has("flushed") || s.has("next") {
				t.Errorf("finished its work: %v, ran the next command: %v; want true, false", s.has("flushed"), s.has("next"))
			}
		})
	}
}

func TestADriverInDockerGetsSIGTERMWithoutAGracePeriod(t *testing.T) {
	for name, variant := range map[string]props{
		"spark-submit":       {},
		"a site's wrapper":   {"spark.mesos.executor.home": "$MESOS_SANDBOX/site"},
		"plug-in and secret": pluginAndSecret,
		"command":            {KeyCommand: "sh work | cat; touch next"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSandbox(t, `cd "$MESOS_SANDBOX"; sh work; touch next`)
			s.write(t, "site/bin/spark-submit", "#!/bin/sh\nspark-submit \"$@\"; touch next\n")
			s.write(t, "work", `trap 'touch signaled; exit' TERM; : >ready; while :; do sleep 0.1; done`)
			s.killWhenReady(t, s.driver(t, forms["Docker"], variant), true)
			assert.Equal(t, "the job got SIGTERM", s.has("signaled"), true)
			assert.Equal(t, "the next command ran", s.has("next"), false)
		})
	}
}

func TestADriverInDockerThatIsKilledDuringItsPreparationDoesNotStart(t *testing.T) {
	s := newSandbox(t, "touch started")
	s.write(t, "spark-3/bin/id", "#!/bin/sh\nkill $(cat first)\n") // which the command runs to find HOME
	cmd := s.driver(t, forms["Docker"])
	cmd.Args[2] = "echo $$ >first; " + strings.Replace(cmd.Args[2], "command -p id", "id", 1)
	_ = cmd.Run() // its status is checked below
	// Without a handler, the shell would die of the signal here, and ignore it as the first process of a container.
	assert.Equal(t, "the exit status", cmd.ProcessState.ExitCode(), 143)
	assert.Equal(t, "Spark started", s.has("started"), false)
}

func TestALargeDriverInDockerLosesOnlyItsRelay(t *testing.T) {
	c := home(t)
	sub := inImage(props{KeyCommand: "job '" + strings.Repeat(`{"k":"v"},`, 10_000) + "'"}) // quoting it again makes it too long
	sub.AppResource, sub.MainClass = "", ""
	sub.Args = nil
	line := task(t, c, sub).Command.GetValue()
	assert.Contains(t, line, "export SPARK_SUBMIT_OPTS")
	assert.NotContains(t, line, "relay")
}

func TestTheLargestDriversInDockerHaveNoExtraWords(t *testing.T) {
	sub := inImage(props{})
	b := newBuilder(home(t), describe(t, home(t), sub), sparkconf.New(sub.Properties), Placement{})
	b.shortened = true
	line, _, err := b.commandLine()
	assert.NoError(t, err)
	assert.NotContains(t, line, "exec ", "trap ")
}

// A trap that made the shell exit at its own signal would skip the rest of the command, and give a failure the status 0 in bash.
func TestACommandInDockerThatSignalsItsOwnGroupIsLeftAsItIs(t *testing.T) {
	for _, command := range []string{`trap "kill 0" EXIT; job & exit 3`, `trap tidy EXIT; job & kill 0; upload`} {
		line := newSandbox(t, "").driver(t, forms["Docker"], props{KeyCommand: command}).Args[2]
		assert.Equal(t, "the line ends with "+command, strings.HasSuffix(line, "; "+command), true)
		assert.NotContains(t, line, " TERM; ")
	}
}

func TestWhichCommandsInDockerStayItsFirstProcess(t *testing.T) {
	for command, want := range map[string]bool{
		"exec job": true, "cd /app && exec job": true, "kill 0; upload": true, `trap "" TERM; kill 0`: true,
		"job": false, "exec >log 2>&1; job": false, "kubectl exec pod job": false, `bash -c "cd /app; exec job"`: false,
		`trap "kill 0" EXIT; job`: true, "kill -0 $pid; job": false,
		`end() { kill -TERM 0; }; trap end INT EXIT; job`: true, `trap "trap - TERM && kill 0" TERM EXIT; job`: true,
	} {
		line := newSandbox(t, "").driver(t, forms["Docker"], props{KeyCommand: command}).Args[2]
		assert.Equal(t, command+" is the first process", !strings.Contains(line, "relay"), want)
	}
}

func TestADriverInDockerGetsItsStopSignalOnceAndKeepsItsExitStatus(t *testing.T) {
	// A script's background jobs, such as `make test &`, ignore SIGINT. The driver's shell would inherit that, and could not
	// trap the signal. If this process handles the signal, its children get the default action instead.
	if signal.Ignored(syscall.SIGINT) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGINT)
	}
	const job = `trap 'echo got >>signals' TERM INT; : >ready; until [ -e signals ]; do sleep 0.05; done; sleep 0.5; exit 5`
	for name, c := range map[string]struct {
		script string
		signal syscall.Signal
	}{
		"SIGTERM":                 {"exec bash work", syscall.SIGTERM},
		"SIGINT":                  {"exec bash work", syscall.SIGINT},
		"a wrapper that forwards": {`trap 'sleep 0.2; kill $!; wait $!; exit $?' TERM; bash work & wait`, syscall.SIGTERM},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSandbox(t, `cd "$MESOS_SANDBOX"; `+c.script)
			s.write(t, "work", job)
			cmd := s.driver(t, forms["Docker"])
			cmd.Stderr = nil
			assert.NoError(t, cmd.Start())
			testutil.WaitUntil(t, "the job to start", func() bool { return s.has("ready") })
			assert.NoError(t, cmd.Process.Signal(c.signal))
			_ = cmd.Wait()   // its status is checked below
			_ = cmd.Cancel() // fails if no process is left
			assert.Equal(t, "the exit status", cmd.ProcessState.ExitCode(), 5)
			assert.Equal(t, "the signals", string(assert.Must(os.ReadFile(s.path("signals")))), "got\n")
		})
	}
}

// An image may have no /bin/sh, and the kill of busybox does not know "--".
func TestTheScriptsOfADriverInDockerSuitOtherShells(t *testing.T) {
	for _, grace := range []props{nil, withGrace} {
		line := newSandbox(t, "").driver(t, forms["Docker"], grace, props{KeyCommand: "job"}).Args[2]
		assert.NotContains(t, line, "/bin/sh", "-- -$$")
	}
}

func TestACommandInDockerKeepsItsShellAndItsExitStatus(t *testing.T) {
	bash := assert.Must(exec.LookPath("bash")) // as with the Docker parameter entrypoint=bash
	cmd := newSandbox(t, "").driver(t, forms["Docker"], props{KeyCommand: `a=(x 'y z'); echo "$0" $# "${a[1]}"; exit 7 # comment`})
	cmd.Path, cmd.Args[0] = bash, bash
	out, _ := cmd.Output() // its status is checked below
	assert.Equal(t, "the output", string(out), bash+" 0 y z\n")
	assert.Equal(t, "the exit status", cmd.ProcessState.ExitCode(), 7)
}

func TestAGracePeriodDoesNotChangeHowACommandEndsByItself(t *testing.T) {
	for _, name := range []string{"PATH", "Docker"} {
		cmd := newSandbox(t, "").driver(t, forms[name], withGrace, props{KeyCommand: `sleep 3600 >&- 2>&- & echo "$#" '$a'; exit 7`})
		out, err := cmd.Output()
		if string(out) != "0 $a\n" || cmd.ProcessState.ExitCode() != 7 {
			t.Errorf("%s: got %q, %v, want 0 $a and exit status 7", name, out, err)
		}
		if err := cmd.Cancel(); err != nil {
			t.Errorf("%s: killing the background process: %v", name, err)
		}
	}
}

func TestTheManualsStreamFinishesItsBatchOnRealSpark(t *testing.T) {
	page, err := os.ReadFile("../../docs/drivers.md")
	if err != nil {
		t.Fatal(err)
	}
	_, stream, _ := strings.Cut(string(page), "```python\n")
	stream, _, _ = strings.Cut(stream, "```")
	// The signal arrives in the middle of the first batch.
	stream = strings.Replace(stream, "    batch.write", "    open('ready', 'w').close(); stopping.wait()\n    batch.write", 1)
	withRealSpark(t, func(t *testing.T, s sandbox) {
		s.write(t, "app.py", stream+"open('stopped', 'w').close()")
		s.killWhenReady(t, s.driver(t, withGrace, props{KeyDriverMaster: "local[1]", "spark.ui.enabled": "false"}), false)
		for file, want := range map[string]bool{"out/batch=0/_SUCCESS": true, "out/_checkpoint/commits/0": true, "out/_checkpoint/commits/1": false, "stopped": true} {
			if s.has(file) != want {
				t.Fatalf("%s exists: %v, want %v\n%s", file, !want, want, output(t, s.shell(t, "tail -n 40 log")))
			}
		}
	})
}

func TestAGracePeriodDoesNotChangeTheEnvironment(t *testing.T) {
	p := props{KeyCommand: "echo $mode $stopping", "spark.mesos.driverEnv.mode": "a", "spark.mesos.driverEnv.stopping": "b"}
	for _, name := range []string{"PATH", "Docker"} {
		if got := output(t, newSandbox(t, "").driver(t, forms[name], withGrace, p)); got != "a b\n" {
			t.Errorf("%s: got %q, want a b", name, got)
		}
	}
}
