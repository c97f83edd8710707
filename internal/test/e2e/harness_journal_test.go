package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// journal is the file in which the drivers of a story record what they do:
// "start", "end" or "fail", the name of the driver, its process, the
// nanoseconds since 1970, and the sandbox. In append mode, short lines do not
// mix.
type journal struct{ path string }

func newJournal(dir string) journal { return journal{filepath.Join(dir, "journal")} }

func (j journal) note(what, name string) string {
	now := "date +%s%N"
	if runtime.GOOS == "darwin" { // its date may not know %N
		now = "date +%s000000000"
	}
	return fmt.Sprintf(`echo %s %s $$ $(%s) "$(pwd)" >> %s; `, what, name, now, j.path)
}

// runs returns a driver that works for a while.
func (j journal) runs(name, seconds string) command {
	return command{name: name, shell: j.note("start", name) + "sleep " + seconds + "; " + j.note("end", name)}
}

// failsFirst returns a supervised driver whose first attempt fails.
func (j journal) failsFirst(name string) command {
	marker := j.path + "-" + name
	return command{
		name: name,
		shell: j.note("start", name) + fmt.Sprintf("if [ ! -e %s ]; then : > %s; ", marker, marker) +
			j.note("fail", name) + "exit 1; fi; " + j.note("end", name),
		props: map[string]string{"spark.driver.supervise": "true"},
	}
}

// attempt is one process in the journal.
type attempt struct {
	taskID     string
	pid        int
	start, end int64 // ns; end 0: none recorded
	failed     bool
}

// taskOf extracts the task id from the path of a sandbox: Mesos' executor for a
// command has the id of the task.
var taskOf = regexp.MustCompile(`/executors/([^/]+)/runs/`)

// read returns the attempts by name of the driver, in the order of their start.
func (j journal) read(t *testing.T) map[string][]attempt {
	t.Helper()
	raw, err := os.ReadFile(j.path)
	if err != nil {
		t.Fatal(err)
	}
	all := make(map[string][]attempt)
	for line := range strings.Lines(string(raw)) {
		var what, name, sandbox string
		var pid int
		var at int64
		if n, err := fmt.Sscan(line, &what, &name, &pid, &at, &sandbox); n != 5 {
			t.Fatalf("journal: %q: %v", line, err)
		}
		if what == "start" {
			found := taskOf.FindStringSubmatch(sandbox)
			if found == nil {
				t.Fatalf("no task id in %s", sandbox)
			}
			all[name] = append(all[name], attempt{taskID: found[1], pid: pid, start: at})
			continue
		}
		ended := false
		for i := range all[name] {
			if a := &all[name][i]; a.pid == pid && a.end == 0 {
				a.end, a.failed, ended = at, what == "fail", true
			}
		}
		if !ended {
			t.Errorf("journal: %q from a process without a start", line)
		}
	}
	return all
}
