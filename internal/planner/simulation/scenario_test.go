package simulation

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// scenario is a cluster that a text file controls; see testdata/README.md. It acts only as users and Mesos do. All that
// it reads of the planner is the list of claims.
type scenario struct {
	*cluster
	named   []*job   // in the order of the file
	answers []string // to the questions of this step
}

func scenarioFiles(t *testing.T) []string {
	t.Helper()
	paths, err := filepath.Glob("testdata/*/*.txt")
	assert.NoError(t, err)
	if len(paths) == 0 {
		t.Fatal("got no scenarios in testdata, want some")
	}
	return paths
}

func read(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func TestScenarios(t *testing.T) {
	for _, path := range scenarioFiles(t) {
		t.Run(strings.TrimSuffix(strings.TrimPrefix(path, "testdata/"), ".txt"), func(t *testing.T) {
			for _, in := range setupsOf(t, path) {
				t.Run(setupNames[in], func(t *testing.T) {
					simulate(t, 1, nil, func(c *cluster) {
						c.setup = in
						datadriven.RunTest(c.t, path, (&scenario{cluster: c}).step)
					})
				})
			}
		})
	}
}

// setupsOf returns the setups in which a scenario must give its results. Only the first may rewrite them.
func setupsOf(t *testing.T, path string) []setup {
	t.Helper()
	all := []setup{withMaster}
	_, rest, found := strings.Cut(read(t, path), "# Also with: ")
	if !found || flag.Lookup("rewrite").Value.String() == "true" {
		return all
	}
	line, _, _ := strings.Cut(rest, "\n")
	for name := range strings.SplitSeq(line, ", ") {
		i := slices.Index(setupNames, name)
		if i < 0 {
			t.Fatalf("unknown setup %q, want one of %q", name, setupNames)
		}
		all = append(all, setup(i))
	}
	return all
}

// step lets the events of one step happen, and describes the jobs.
func (s *scenario) step(t *testing.T, d *datadriven.TestData) string {
	if d.Cmd != "run" {
		d.Fatalf(t, "a step begins with %q, want run", d.Cmd)
	}
	s.answers = nil
	for line := range strings.Lines(d.Input) {
		s.happen(parseEvent(t, line))
	}
	var lines, names []string
	for _, j := range s.named {
		if !j.ended {
			lines = append(lines, j.name+": "+s.describe(j))
		}
		if j.id != "" {
			names = append(names, j.id, j.name)
		}
	}
	return strings.NewReplacer(names...).Replace(strings.Join(append(lines, s.answers...), "\n"))
}

// describe says what a job runs, has lost and claims.
func (s *scenario) describe(j *job) string {
	parts := []string{running(j)}
	var victims []string
	s.state.View().Executors(j.name, func(e *fsm.Executor) bool {
		if e.PreemptedBy != "" {
			victims = append(victims, "#"+e.TaskID())
		}
		return true
	})
	if len(victims) > 0 {
		parts = append(parts, "preempted "+strings.Join(victims, " "))
	}
	for _, c := range s.claims() {
		if c.Name() == cmp.Or(j.id, j.name) && !j.fine {
			parts = append(parts, fmt.Sprint("claims ", c.Usage.TotalCores))
		}
	}
	for _, c := range s.state.View().Claims() {
		if cmp.Or(c.DriverId, c.AppId) == cmp.Or(j.id, j.name) && c.Problem != "" {
			parts = append(parts, "guarantee not kept: "+c.Problem)
		}
	}
	return strings.Join(parts, "; ")
}

// running lists a job's driver and executors, with their cores.
func running(j *job) string {
	if j.driver > 0 && j.launched.IsZero() {
		return "queued"
	}
	var sizes []string
	for _, e := range j.live() {
		sizes = append(sizes, fmt.Sprint(e.Cores))
	}
	text := "executors " + strings.Join(sizes, "+")
	if j.fine {
		text = fmt.Sprint("tasks ", len(sizes))
	} else if len(sizes) == 0 {
		text = "no executor"
	}
	switch {
	case j.driver == 0:
		return text
	case j.executors == 0:
		return fmt.Sprint("driver ", j.driver)
	}
	return fmt.Sprintf("driver %d, %s", j.driver, text)
}
