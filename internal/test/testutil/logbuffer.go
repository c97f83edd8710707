package testutil

import (
	"os/exec"
	"strings"
	"sync"
)

// This file keeps a log in memory, so that a test can read it while it is
// being written.

// LogBuffer is an io.Writer that can be used concurrently. The zero value is empty.
type LogBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write appends p to the buffer. It never fails.
func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns everything written so far.
func (b *LogBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Contains reports whether s has been written.
func (b *LogBuffer) Contains(s string) bool { return strings.Contains(b.String(), s) }

// ProcessStreams keeps the standard output and error of a process apart. In a shared pipe, a write to one can land in the
// middle of a line of the other. That happens with PySpark, which writes each argument of print separately while
// the JVM logs. The zero value is empty.
type ProcessStreams struct{ stdout, stderr LogBuffer }

// Capture makes a command write to s.
func (s *ProcessStreams) Capture(cmd *exec.Cmd) {
	cmd.Stdout = &s.stdout
	cmd.Stderr = &s.stderr
}

// String returns the standard error so far, followed by the standard output.
func (s *ProcessStreams) String() string { return s.stderr.String() + "\n" + s.stdout.String() }

// Contains reports whether text has been written.
func (s *ProcessStreams) Contains(text string) bool { return strings.Contains(s.String(), text) }

// CombinedOutput is like cmd.CombinedOutput, but keeps the streams apart as ProcessStreams does.
func CombinedOutput(cmd *exec.Cmd) (string, error) {
	var s ProcessStreams
	s.Capture(cmd)
	err := cmd.Run()
	return s.String(), err
}
