package jobs

import (
	"bytes"
	"io"
	"regexp"
	"strings"
	"time"
)

// This file filters a task's output by the timestamps of its lines.
//
// Most log formats omit the time zone, so it has to be inferred. That takes two passes: the caller first writes the
// end of the output to a timeSample, and then the output itself to a timeFilter.
//
// The last timestamp cannot be later than the last write, which gives the westernmost possible zone. The first cannot
// be earlier than the launch, which gives the easternmost. The filter assumes the westernmost zone, in which each line
// is as recent as it can be. So a wrong guess keeps too many lines, but drops none that were asked for.

const (
	// Offsets from UTC are multiples of zoneStep, between westernmost and easternmost.
	zoneStep    = 15 * time.Minute
	westernmost = -12 * time.Hour
	easternmost = 14 * time.Hour

	// clockTolerance allows for clocks that differ, and for output that was buffered.
	clockTolerance = 5 * time.Minute
)

// timeSample is an io.Writer that receives the end of a task's output, and records what a timeFilter needs to know about it:
// the last timestamp, and how much output follows that. The caller sets the exported fields before writing.
type timeSample struct {
	Launched time.Time // no output was written before this time
	Written  time.Time // no output was written after this time
	Exact    bool      // Written is the time of the last write, not just an upper bound

	partial []byte    // the current line, until its newline arrives
	last    timestamp // the timestamp of the last line that has one

	// Both counts start at the first line whose timestamp equals the field last. stampedBytes counts to the end
	// of the last such line, and totalBytes to the end of the sample.
	stampedBytes, totalBytes int
}

// Write implements io.Writer. It never fails.
func (s *timeSample) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		s.partial = append(s.partial, part...)
		if part[len(part)-1] == '\n' {
			s.endLine()
		}
	}
	return len(p), nil
}

// endLine accounts for the line in s.partial, and starts a new line.
func (s *timeSample) endLine() {
	s.totalBytes += len(s.partial)
	if ts, found := parseTimestamp(s.partial, s.Written); found {
		if ts != s.last {
			s.last = ts
			s.totalBytes = len(s.partial) // counting restarts at this line
		}
		s.stampedBytes = s.totalBytes
	}
	s.partial = s.partial[:0]
}

// End completes the sample, and reports whether it has a timestamp.
func (s *timeSample) End() bool {
	s.endLine()
	return s.stampedBytes > 0
}

// timeFilter is an io.Writer that drops the lines before a given time. Once one line is recent enough, all later lines pass
// through.
//
// A line without a timestamp, such as one of a stack trace, belongs to the preceding line. The exception is lines after
// the last timestamp, which are kept if the last write is recent enough.
type timeFilter struct {
	w      io.Writer
	since  time.Time
	sample *timeSample
	warn   func(string)

	passThrough bool              // the first recent line has been found, or the output has no timestamps
	partial     []byte            // the current line, until its newline arrives
	dropped     bool              // at least one line has been dropped
	zones       map[int]zoneRange // by index in formats
	seenBytes   int               // bytes since the first line with the sample's last timestamp, like timeSample.totalBytes
}

// zoneRange is the range of offsets from UTC that the timestamps of one format may have.
type zoneRange struct{ west, east time.Duration }

// newTimeFilter returns a filter that writes the lines from the time since on to w. sample must have received the end of
// the same output. The filter calls warn whenever it has to guess.
func newTimeFilter(w io.Writer, since time.Time, sample *timeSample, warn func(string)) *timeFilter {
	f := &timeFilter{
		w: w, since: since, sample: sample, warn: warn, passThrough: !sample.End(), zones: map[int]zoneRange{},
	}
	if f.passThrough && sample.totalBytes > 0 {
		warn("the lines have no timestamps, so all are printed; --tail prints the last ones")
	}
	return f
}

// Write implements io.Writer. Until it has found the first recent line, it holds back an incomplete line.
func (f *timeFilter) Write(p []byte) (int, error) {
	n := 0
	for part := range bytes.Lines(p) {
		if f.passThrough {
			rest, err := f.w.Write(p[n:])
			return n + rest, err
		}
		n += len(part)
		f.partial = append(f.partial, part...)
		if part[len(part)-1] == '\n' {
			if err := f.Flush(); err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

// Flush ends the current line, and writes or drops it. Call it at the end of the output, whose last line may lack a
// newline.
func (f *timeFilter) Flush() error {
	line := f.partial
	f.partial = f.partial[:0]
	if len(line) == 0 {
		return nil
	}
	f.passThrough = f.observeLine(line)
	if !f.passThrough {
		f.dropped = true
		return nil
	}
	_, err := f.w.Write(line)
	return err
}

// observeLine advances f.seenBytes past line, and reports whether line is the first one to print. It warns if that is
// a guess. It must be called for each line in order.
func (f *timeFilter) observeLine(line []byte) bool {
	s := f.sample
	ts, found := parseTimestamp(line, s.Written)
	if f.seenBytes > 0 || (found && ts == s.last) {
		f.seenBytes += len(line)
	}
	switch {
	case f.seenBytes > s.totalBytes: // the line was written after the sample was taken
		return true
	case f.seenBytes > s.stampedBytes && !s.Written.Before(f.since): // the line follows the last timestamp
		f.warn("the last lines have no timestamps, so some of them may be older than --since")
		return true
	case !found:
		return false
	}
	isFirstTimestamp := len(f.zones) == 0
	zone := f.zoneOf(ts)
	if ts.in(zone.west).Before(f.since) {
		return false
	}
	if ts.in(zone.east).Before(f.since) {
		f.warn("the time zone of the timestamps is uncertain, so some lines may be older than --since")
	}
	if isFirstTimestamp && f.dropped {
		f.warn("the lines before the first timestamp are left out; omit --since to see them")
	}
	return true
}

// zoneOf returns the possible zones of the format of ts. It determines them from the first timestamp in that format,
// and caches the result.
func (f *timeFilter) zoneOf(ts timestamp) zoneRange {
	if zone, known := f.zones[ts.format]; known {
		return zone
	}
	s := f.sample
	zone := zoneRange{
		west: -roundDown(s.Written.Add(clockTolerance).Sub(s.last.clock)),
		east: roundDown(ts.clock.Add(clockTolerance).Sub(s.Launched)),
	}
	if zone.west < westernmost || zone.west > easternmost {
		zone.west = westernmost
	}
	switch {
	case ts.format != s.last.format && zone.east >= westernmost:
		// The western bound comes from another format, which may use another zone, as Mesos and a container can.
		zone.west = min(zone.west, zone.east)
	case s.Exact && s.stampedBytes == s.totalBytes:
		// The last line has a timestamp and its time of writing is known, which determines the zone.
		zone.east = zone.west
	}
	f.zones[ts.format] = zone
	return zone
}

// roundDown rounds d down to a multiple of zoneStep. Unlike Duration.Truncate, it rounds negative values down too.
func roundDown(d time.Duration) time.Duration { return d - (d%zoneStep+zoneStep)%zoneStep }

// timestamp is the time at the start of a log line.
type timestamp struct {
	format int           // index in formats
	clock  time.Time     // the date and time as written, interpreted as UTC
	zoned  bool          // the line states its offset from UTC
	offset time.Duration // valid only if zoned
}

// in returns the instant that s stands for in a zone with the given offset from UTC. If the line states its own offset,
// that one is used instead.
func (s timestamp) in(offset time.Duration) time.Time {
	if s.zoned {
		offset = s.offset
	}
	return s.clock.Add(-offset)
}

// formats lists the timestamp formats that can start a log line: Spark's, ISO 8601 as Python and most others write it,
// and Mesos' without and with the year. The groups of each pattern are the date, the time and the zone, and date is the
// layout of the first group.
var formats = []struct {
	pattern *regexp.Regexp
	date    string
}{
	{regexp.MustCompile(`^(\d\d/\d\d/\d\d) (\d\d:\d\d:\d\d)()`), "06/01/02"},
	{regexp.MustCompile(`^(?:\[|\{"ts":")?(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)(?:[.,]\d+)?(Z|[+-]\d\d:?\d\d)?`), time.DateOnly},
	{regexp.MustCompile(`^[IWEF](\d{4}) (\d\d:\d\d:\d\d)()`), "0102"},
	{regexp.MustCompile(`^[IWEF](\d{8}) (\d\d:\d\d:\d\d)()`), "20060102"},
}

// parseTimestamp returns the timestamp at the start of line, and whether there is one. written is an upper bound on the
// time of the line, and supplies the year if the format has none.
func parseTimestamp(line []byte, written time.Time) (timestamp, bool) {
	for i, f := range formats {
		m := f.pattern.FindSubmatch(line)
		if m == nil {
			continue
		}
		clock, err := time.Parse(f.date+" "+time.TimeOnly, string(m[1])+" "+string(m[2]))
		s := timestamp{format: i, clock: clock}
		// Pick the latest year that does not put the line after written. The extra day allows for the unknown zone.
		if clock.Year() == 0 {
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
	return timestamp{}, false
}
