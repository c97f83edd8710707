package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/pending/api"
)

// logsSince prints a driver's output, starting at the first line with a timestamp after since.
func logsSince(ctx context.Context, cl *client.Client, id string, since time.Time, o client.LogOptions) error {
	d, err := cl.Get(ctx, id)
	if err != nil {
		return err
	}
	var a api.Attempt
	for _, other := range d.Attempts {
		if o.Attempt == 0 || o.Attempt == other.Number {
			a = other
		}
	}
	if a.EndedAt != nil && a.EndedAt.Before(since) && (!o.Follow || d.FinishedAt != nil) {
		return nil
	}
	started := cmp.Or(a.StartedAt, a.LaunchedAt)
	if started == nil || started.After(since) {
		return cl.Logs(ctx, os.Stdout, id, o)
	}
	w := newSinceWriter(os.Stdout, since, *started, func() {
		fmt.Fprintln(os.Stderr, "the lines have no timestamps, so all are printed; --tail prints the last ones")
	})
	timer := time.AfterFunc(timestampTimeout, w.flush)
	defer timer.Stop()
	err = cl.Logs(ctx, w, id, o)
	w.flush()
	return err
}

// timestampTimeout is how long to wait for the first timestamp before printing all of the output.
const timestampTimeout = 3 * time.Second

// sinceWriter drops the lines before a given time. Lines without a timestamp, such as those of a stack trace,
// belong to the preceding line.
type sinceWriter struct {
	w       io.Writer
	since   time.Time
	started time.Time // when the task started
	warn    func()

	mu          sync.Mutex
	passThrough bool   // everything is written from now on
	pending     []byte // buffered: a partial line, or everything until the first timestamp
	timed       bool   // a timestamp has been seen
	zone        *time.Location
}

// newSinceWriter returns a filter for the output of a task that started at the given time. If the output
// turns out to have no timestamps, it calls warn before it writes any.
func newSinceWriter(w io.Writer, since, started time.Time, warn func()) *sinceWriter {
	return &sinceWriter{w: w, since: since, started: started, warn: warn}
}

func (s *sinceWriter) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.passThrough {
		return s.w.Write(p)
	}
	scanned := bytes.LastIndexByte(s.pending, '\n') + 1
	s.pending = append(s.pending, p...)
	for {
		end := bytes.IndexByte(s.pending[scanned:], '\n')
		if end < 0 {
			break
		}
		if at, found := s.timeOf(string(s.pending[scanned : scanned+end])); found {
			s.timed = true
			if !at.Before(s.since) {
				s.passThrough = true
				_, err := s.w.Write(s.pending[scanned:])
				s.pending = nil
				return len(p), err
			}
		}
		scanned += end + 1
	}
	if s.timed {
		s.pending = append([]byte(nil), s.pending[scanned:]...)
	}
	return len(p), nil
}

// flush stops filtering and writes the buffered output, if there is some and no line had a timestamp.
// It may be called concurrently with Write.
func (s *sinceWriter) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.passThrough || s.timed || len(s.pending) == 0 {
		return
	}
	s.warn()
	_, _ = s.w.Write(s.pending) // the next write reports an error again
	s.passThrough, s.pending = true, nil
}

// formats are the timestamp formats that start a log line: Spark's, Python's (and most others'), and Mesos'.
var formats = []struct {
	pattern *regexp.Regexp
	layout  string
}{
	{regexp.MustCompile(`^\d\d/\d\d/\d\d \d\d:\d\d:\d\d`), "06/01/02 15:04:05"},
	{regexp.MustCompile(`^(?:\[|\{"ts":")?(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)(?:[.,]\d+)?(Z|[+-]\d\d:?\d\d)?`), ""},
	{regexp.MustCompile(`^[IWEF]\d{4} \d\d:\d\d:\d\d`), "0102 15:04:05"},
}

func (s *sinceWriter) timeOf(line string) (time.Time, bool) {
	for _, f := range formats {
		m := f.pattern.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		text, layout := m[0], f.layout
		switch {
		case layout == "":
			text, layout = m[1]+" "+m[2], time.DateTime
			if m[3] != "" {
				at, err := time.Parse(time.DateTime+"Z07:00", text+m[3])
				if err != nil {
					at, err = time.Parse(time.DateTime+"Z0700", text+m[3])
				}
				return at, err == nil
			}
		case layout[0] == '0' && layout[1] == '1': // without a year
			text, layout = s.started.Format("2006")+text[1:], "2006"+layout
		}
		at, err := time.ParseInLocation(layout, text, time.UTC)
		if err != nil {
			return at, false
		}
		if s.zone == nil {
			s.zone = inferZone(at, s.started)
		}
		at, err = time.ParseInLocation(layout, text, s.zone)
		return at, err == nil
	}
	return time.Time{}, false
}

// inferZone infers an agent's time zone from the first timestamp in a task's output, parsed as UTC, and the task's
// start time, which should be close together. If no zone fits, it returns the local one.
func inferZone(first, started time.Time) *time.Location {
	const step, tolerance = 15 * time.Minute, 5 * time.Minute
	ahead := first.Sub(started)
	zone := ahead.Round(step)
	if late := ahead - zone; late < -tolerance || late > tolerance || zone < -12*time.Hour || zone > 14*time.Hour {
		return time.Local
	}
	return time.FixedZone("", int(zone/time.Second))
}
