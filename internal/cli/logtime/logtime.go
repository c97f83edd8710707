// Package logtime filters a task's output by the timestamps of its lines. Most log formats omit the time zone,
// so it infers that from the task's start time.
package logtime

import (
	"bytes"
	"io"
	"regexp"
	"sync"
	"time"
)

// Filter drops the lines before a given time. Lines without a timestamp, such as those of a stack trace,
// belong to the preceding line.
type Filter struct {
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

// NewFilter returns a filter for the output of a task that started at the given time. If the output
// turns out to have no timestamps, it calls warn before it writes any.
func NewFilter(w io.Writer, since, started time.Time, warn func()) *Filter {
	return &Filter{w: w, since: since, started: started, warn: warn}
}

func (s *Filter) Write(p []byte) (int, error) {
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

// Flush stops filtering and writes the buffered output, if there is some and no line had a timestamp.
// It may be called concurrently with Write.
func (s *Filter) Flush() {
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

func (s *Filter) timeOf(line string) (time.Time, bool) {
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
