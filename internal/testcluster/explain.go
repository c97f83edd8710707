package testcluster

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/localmesos"
)

// tailLines is how much of the log a failed test prints.
const tailLines = 200

// tail keeps the last lines of a log.
type tail struct {
	mu    sync.Mutex
	lines []string
}

func (t *tail) Write(line []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines = append(t.lines[max(0, len(t.lines)+1-tailLines):], string(line))
	return len(line), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.Join(t.lines, "")
}

// Logger writes to the log that all nodes share, whose end is printed if the test fails.
func (c *Cluster) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(&c.log, nil)) }

// LogTail returns the end of the log that all nodes share.
func (c *Cluster) LogTail() string { return c.log.String() }

// explainFailure prints what the nodes and Mesos were doing, because a rare failure may not happen again.
func (c *Cluster) explainFailure() {
	t, ok := c.t.(interface {
		Failed() bool
		Log(...any)
	})
	if !ok || !t.Failed() {
		return
	}
	var report strings.Builder
	for _, n := range c.Running() {
		fmt.Fprintf(&report, "%s: %+v\n", n.ID, n.Store().Status())
	}
	var frameworks []localmesos.FrameworkView
	if c.Mesos != nil {
		frameworks = c.Mesos.Frameworks()
	}
	for _, f := range frameworks[:min(10, len(frameworks))] {
		fmt.Fprintf(&report, "in Mesos: %+v\n", f)
	}
	t.Log(report.String() + "the log ends with:\n" + c.log.String())
}
