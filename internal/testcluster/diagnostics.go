package testcluster

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
)

// This file keeps the end of the nodes' log, and prints it with the state of the cluster when a test fails.

// tailLines is how many lines of the log a failed test prints.
const tailLines = 200

// logTail is an io.Writer that keeps the last tailLines lines of a log. Each call of Write must be one line, as it is
// from a slog.TextHandler.
type logTail struct {
	mu    sync.Mutex
	lines []string
}

func (t *logTail) Write(line []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines = append(t.lines[max(0, len(t.lines)+1-tailLines):], string(line))
	return len(line), nil
}

func (t *logTail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.Join(t.lines, "")
}

// Logger returns a logger that writes to the log that all nodes share. The end of that log is printed if the test
// fails.
func (c *Cluster) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(&c.log, nil)) }

// LogTail returns the end of the log that all nodes share.
func (c *Cluster) LogTail() string { return c.log.String() }

// explainFailure prints the status of the nodes, the frameworks in Mesos and the end of the log if the test has failed.
// A rare failure may not happen again, so its first occurrence has to explain it.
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
