package storage

import (
	"os"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
)

// servedFile matches RestoreFiles, so that earlier releases delete it when they start. They would not keep it up to date, and
// the time of a rollback would pass for an outage.
const servedFile = "restore-served.tmp"

// Period is a time in which a node's cluster had a leader, by that node's own clock.
type Period struct {
	From, Until time.Time
	Resumed     time.Time // when the cluster was back at work, and not merely starting; zero if it never was
	Worked      bool      // it applied a new command other than housekeeping
}

// MaxPeriods is how many periods fit in a sector.
const MaxPeriods = 20

// servedMark has Unix times in nanoseconds. Unused periods are zero.
type servedMark [MaxPeriods]struct {
	From, Until, Resumed int64
	Worked               bool
}

func markOf(periods []Period) (mark servedMark) {
	now := time.Now() // the wall clock may have been set since a period began
	for i, p := range periods {
		mark[i].From, mark[i].Until = now.Add(p.From.Sub(now)).UnixNano(), now.Add(p.Until.Sub(now)).UnixNano()
		mark[i].Worked = p.Worked
		if !p.Resumed.IsZero() {
			mark[i].Resumed = now.Add(p.Resumed.Sub(now)).UnixNano()
		}
	}
	return mark
}

// allThePast is the record of a cluster that must be assumed to have served until now.
func allThePast() []Period { return []Period{{From: time.Unix(0, 0), Until: time.Now()}} }

// Served is a node's record of when its cluster has served. A power failure may undo the updates since the last Sync.
type Served struct {
	Earlier []Period // from before this start, oldest first

	dir     *Dir
	mu      longlock.Mutex
	file    markFile[servedMark]
	written *servedMark // nil if the file's content is not known
	closed  bool
}

func (d *Dir) openServed(lastIndex uint64) (*Served, error) {
	s := &Served{dir: d, file: markFile[servedMark]{path: filepath.Join(d.Path, servedFile)}}
	mark, found := readMark[servedMark](s.file.path)
	switch status := d.Info().Status(); {
	case found && status != Empty:
		for _, p := range mark {
			if p.Until == 0 {
				break
			}
			period := Period{From: time.Unix(0, p.From), Until: time.Unix(0, p.Until), Worked: p.Worked}
			if p.Resumed != 0 {
				period.Resumed = time.Unix(0, p.Resumed)
			}
			s.Earlier = append(s.Earlier, period)
		}
		return s, nil
	case status == Member && !d.Info().stillStopped(lastIndex): // releases up to 0.6.0 keep no record
		s.Earlier = allThePast()
	}
	// A member must be able to start with a full disk. Save tries again.
	if err := s.file.writeDurably(markOf(s.Earlier)); err != nil && d.Info().Status() != Member {
		s.close()
		return nil, cannotUse(s.file.path, err)
	}
	return s, nil
}

// Save replaces the record. It also notices if a copy has been written over the directory's files, which keep their identity then.
func (s *Served) Save(periods []Period) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.dir.presence.failure.Load() != nil {
		return
	}
	found, ok := readMark[servedMark](s.file.path)
	if ok && s.written != nil && found != *s.written {
		_ = s.dir.presence.fail(s.file.path) // it stops the node
		return
	}
	s.written = new(markOf(periods))
	if s.file.write(*s.written) != nil || !ok { // the next call opens or creates it again
		s.file.close()
		s.file.file, s.written = nil, nil
	}
}

// Sync makes the record durable, if the disk allows. It has its own descriptor, so that a slow disk does not delay Save or close.
func (s *Served) Sync() {
	if f, err := os.OpenFile(s.file.path, os.O_WRONLY, 0); err == nil {
		_ = durable.SyncData(f) // the next Save writes all of it again
		f.Close()
	}
}

func (s *Served) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.file.close()
}
