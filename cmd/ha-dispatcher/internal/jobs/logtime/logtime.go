// Package logtime filters a task's output by the timestamps of its lines.
//
// Most log formats omit the time zone. The last timestamp cannot be later than the last write, which gives the
// westernmost possible zone. In that zone, lines are as recent as they can be, so an error only keeps too many.
package logtime

import (
	"bytes"
	"io"
	"regexp"
	"strings"
	"time"
)

const (
	zoneStep    = 15 * time.Minute
	westernmost = -12 * time.Hour
	easternmost = 14 * time.Hour
	tolerance   = 5 * time.Minute // for clocks that differ, and for buffered output
)

// Sample is a writer that learns from the end of an output how to filter it.
type Sample struct {
	Launched time.Time // nothing was written before
	Written  time.Time // nothing was written after
	Exact    bool      // Written is the time of the last write

	partial []byte
	last    stamp
	// Bytes from the first line with the last timestamp: to the end of the last such line, and of all lines.
	stamped, total int
}

func (s *Sample) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		if s.partial = append(s.partial, part...); part[len(part)-1] == '\n' {
			s.endLine()
		}
	}
	return len(p), nil
}

func (s *Sample) endLine() {
	s.total += len(s.partial)
	if at, found := parse(s.partial, s.Written); found {
		if at != s.last {
			s.last, s.total = at, len(s.partial)
		}
		s.stamped = s.total
	}
	s.partial = s.partial[:0]
}

// End completes the sample, and reports whether it has a timestamp.
func (s *Sample) End() bool {
	s.endLine()
	return s.stamped > 0
}

// Filter drops the lines before a given time. Lines without a timestamp, such as those of a stack trace,
// belong to the preceding line, unless they end the output and may be recent.
type Filter struct {
	w      io.Writer
	since  time.Time
	sample *Sample
	warn   func(string)

	passThrough bool // everything is written from now on
	partial     []byte
	dropped     bool
	zones       map[int]zoneRange // by format
	seen        int               // bytes, counted like Sample.total
}

// zoneRange holds the possible offsets from UTC.
type zoneRange struct{ west, east time.Duration }

// NewFilter returns a filter for the output whose end is in the sample. It calls warn if the result is not exact.
func NewFilter(w io.Writer, since time.Time, sample *Sample, warn func(string)) *Filter {
	f := &Filter{w: w, since: since, sample: sample, warn: warn, passThrough: !sample.End(), zones: map[int]zoneRange{}}
	if f.passThrough && sample.total > 0 {
		warn("the lines have no timestamps, so all are printed; --tail prints the last ones")
	}
	return f
}

func (f *Filter) Write(p []byte) (int, error) {
	n := 0
	for part := range bytes.Lines(p) {
		if f.passThrough {
			rest, err := f.w.Write(p[n:])
			return n + rest, err
		}
		n += len(part)
		if f.partial = append(f.partial, part...); part[len(part)-1] == '\n' {
			if err := f.Flush(); err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

// Flush ends the current line. Call it at the end of the output.
func (f *Filter) Flush() error {
	line := f.partial
	if f.partial = f.partial[:0]; len(line) == 0 {
		return nil
	}
	if f.passThrough = f.recent(line); !f.passThrough {
		f.dropped = true
		return nil
	}
	_, err := f.w.Write(line)
	return err
}

// recent reports whether the output should start with this line.
func (f *Filter) recent(line []byte) bool {
	s := f.sample
	at, found := parse(line, s.Written)
	if f.seen > 0 || found && at == s.last {
		f.seen += len(line)
	}
	switch {
	case f.seen > s.total: // written after the sample was taken
		return true
	case f.seen > s.stamped && !s.Written.Before(f.since):
		f.warn("the last lines have no timestamps, so some of them may be older than --since")
		return true
	case !found:
		return false
	}
	first := len(f.zones) == 0
	zone := f.zoneOf(at)
	if at.in(zone.west).Before(f.since) {
		return false
	}
	if at.in(zone.east).Before(f.since) {
		f.warn("the time zone of the timestamps is uncertain, so some lines may be older than --since")
	}
	if first && f.dropped {
		f.warn("the lines before the first timestamp are left out; omit --since to see them")
	}
	return true
}

// zoneOf returns the possible zones of a format, which it determines from the format's first timestamp.
func (f *Filter) zoneOf(at stamp) zoneRange {
	if zone, known := f.zones[at.format]; known {
		return zone
	}
	s := f.sample
	zone := zoneRange{
		west: -roundDown(s.Written.Add(tolerance).Sub(s.last.clock)),
		east: roundDown(at.clock.Add(tolerance).Sub(s.Launched)),
	}
	if zone.west < westernmost || zone.west > easternmost {
		zone.west = westernmost
	}
	switch {
	case at.format != s.last.format && zone.east >= westernmost: // Mesos and a container may be in different zones
		zone.west = min(zone.west, zone.east)
	case s.Exact && s.stamped == s.total:
		zone.east = zone.west
	}
	f.zones[at.format] = zone
	return zone
}

func roundDown(d time.Duration) time.Duration { return d - (d%zoneStep+zoneStep)%zoneStep }

// stamp is the timestamp of a line.
type stamp struct {
	format int       // index in formats
	clock  time.Time // as written, read as UTC
	zoned  bool      // the line states its offset from UTC
	offset time.Duration
}

// in returns the time, assuming the given offset from UTC unless the line has its own.
func (s stamp) in(offset time.Duration) time.Time {
	if s.zoned {
		offset = s.offset
	}
	return s.clock.Add(-offset)
}

// formats are the timestamp formats that start a log line: Spark's, Python's (and most others'), and Mesos'.
// The groups are the date, the time and the zone.
var formats = []struct {
	pattern *regexp.Regexp
	date    string
}{
	{regexp.MustCompile(`^(\d\d/\d\d/\d\d) (\d\d:\d\d:\d\d)()`), "06/01/02"},
	{regexp.MustCompile(`^(?:\[|\{"ts":")?(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)(?:[.,]\d+)?(Z|[+-]\d\d:?\d\d)?`), time.DateOnly},
	{regexp.MustCompile(`^[IWEF](\d{4}) (\d\d:\d\d:\d\d)()`), "0102"},
}

// parse returns the timestamp of a line that was written no later than the given time.
func parse(line []byte, written time.Time) (stamp, bool) {
	for i, f := range formats {
		m := f.pattern.FindSubmatch(line)
		if m == nil {
			continue
		}
		clock, err := time.Parse(f.date+" "+time.TimeOnly, string(m[1])+" "+string(m[2]))
		s := stamp{format: i, clock: clock}
		if clock.Year() == 0 { // the format has no year
			limit := written.UTC().AddDate(0, 0, 1)
			if s.clock = clock.AddDate(limit.Year(), 0, 0); s.clock.After(limit) {
				s.clock = clock.AddDate(limit.Year()-1, 0, 0)
			}
		}
		if zone, err := time.Parse("Z0700", strings.ReplaceAll(string(m[3]), ":", "")); err == nil {
			_, seconds := zone.Zone()
			s.zoned, s.offset = true, time.Duration(seconds)*time.Second
		}
		return s, err == nil
	}
	return stamp{}, false
}
