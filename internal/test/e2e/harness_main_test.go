package e2e_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/released"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "spark-submit" {
		if err := playSpark(os.Args[1:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	// Most tests wait more than they compute. Those that need the processors, or set PATH, don't call Parallel.
	if err := flag.Set("test.parallel", "3"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m,
		// This goroutine starts children for as long as the process exists.
		goleak.IgnoreAnyFunction("github.com/ha-dispatcher/ha-dispatcher/internal/devcluster.init.func1.1"),
		goleak.Cleanup(func(code int) {
			os.RemoveAll(binaryDir())
			os.Exit(code)
		}))
}

var binaryDir = sync.OnceValue(func() string {
	dir, err := os.MkdirTemp("", "ha-dispatcher-e2e-")
	if err != nil {
		panic(err)
	}
	return dir
})

var buildBinary = sync.OnceValues(func() (string, error) { return build("ha-dispatcher") })

// build builds the program with additional flags for go build.
func build(name string, flags ...string) (string, error) {
	path := filepath.Join(binaryDir(), name)
	args := append([]string{"build", "-ldflags=-s -w", "-o", path}, flags...)
	if raceEnabled {
		args = append(args, "-race")
	}
	out, err := exec.Command("go", append(args, "github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher")...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	return path, nil
}

// binary returns the program, built for this run.
func binary(t *testing.T) string {
	t.Helper()
	path, err := buildBinary()
	if err != nil {
		t.Fatal("build:", err)
	}
	return path
}

// waitTimeout limits each wait for a condition; starting a JVM on a busy machine
// may take a minute.
const waitTimeout = 3 * time.Minute

// eventually waits for a condition. problem returns why it is not satisfied
// yet, or "" if it is.
func eventually(t *testing.T, what string, problem func() string) {
	t.Helper()
	began, said := time.Now(), time.Now()
	for {
		p := problem()
		switch {
		case p == "":
			return
		case time.Since(began) > waitTimeout:
			t.Fatalf("waiting for %s: %s", what, p)
		case time.Since(said) > 5*time.Second:
			t.Logf("still waiting for %s: %s", what, p)
			said = time.Now()
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// processesOf returns the processes with text in their command line,
// environment or working directory.
func processesOf(t *testing.T, text string) []string {
	t.Helper()
	all, err := testutil.Processes()
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, p := range all {
		if p.PID != os.Getpid() && (strings.Contains(p.Command, text) || strings.Contains(p.Env, text) || strings.Contains(p.Dir, text)) {
			found = append(found, fmt.Sprintf("%d %s", p.PID, p.Command))
		}
	}
	return found
}

// nothingLeft waits until no process uses a directory any more.
func nothingLeft(t *testing.T, dir string) {
	t.Helper()
	eventually(t, "all processes to end", func() string { return strings.Join(processesOf(t, dir), "\n") })
}

func touch(t *testing.T, file string) {
	t.Helper()
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
}

// writeProperties writes the properties file of a campaign's nodes.
func writeProperties(dir string, held bool) error {
	text := fmt.Sprintf("%s true\n%s 1s\n%s 1s\n", sparkconf.AwaitMigration.Name, sparkconf.PreemptAfter.Name, sparkconf.PreemptGrace.Name)
	for _, queue := range []string{guaranteedQueue, "team", "reports"} {
		text += sparkconf.QueuePriorities.Name + queue + " 1\n"
	}
	if held {
		text += fmt.Sprintln(sparkconf.HoldCommandSet.Name, released.Last.CommandSet)
	}
	return os.WriteFile(propertiesIn(dir), []byte(text), 0o644)
}

func propertiesIn(dir string) string { return dir + "/nodes.properties" }

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
