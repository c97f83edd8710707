package storage

import (
	"os"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
)

// servedFile matches RestoreFilePattern, so that earlier releases delete it when they start. They would not keep it up to date, and
// the time of a rollback would pass for an outage.
const servedFile = "restore-served.tmp"

// ServicePeriod is a time in which a node's cluster had a leader, by that node's own clock.
type ServicePeriod struct {
	From, Until time.Time
	Resumed     time.Time // when the cluster was back at work, and not merely starting; zero if it never was
	HadActivity bool      // it applied a new command other than housekeeping
}

// MaxServicePeriods is how many periods fit in a sector.
const MaxServicePeriods = 20

// servedMark has Unix times in nanoseconds. Unused periods are zero.
type servedMark [MaxServicePeriods]struct {
	From, Until, Resumed int64
	HadActivity          bool
}

func markOf(periods []ServicePeriod) (mark servedMark) {
	now := time.Now() // the wall clock may have been set since a period began
	for i, p := range periods {
		mark[i].From, mark[i].Until = now.Add(p.From.Sub(now)).UnixNano(), now.Add(p.Until.Sub(now)).UnixNano()
		mark[i].HadActivity = p.HadActivity
		if !p.Resumed.IsZero() {
			mark[i].Resumed = now.Add(p.Resumed.Sub(now)).UnixNano()
		}
	}
	return mark
}

// allThePast is the record of a cluster that must be assumed to have served until now.
func allThePast() []ServicePeriod { return []ServicePeriod{{From: time.Unix(0, 0), Until: time.Now()}} }

// ServiceHistory is a node's record of when its cluster has served. A power failure may undo the updates since the last Sync.
type ServiceHistory struct {
	Previous []ServicePeriod // from before this start, oldest first

	dir     *Dir
	mu      longlock.Mutex
	file    markFile[servedMark]
	written *servedMark // nil if the file's content is not known
	closed  bool
}

func (d *Dir) openServed(lastIndex uint64) (*ServiceHistory, error) {
	s := &ServiceHistory{dir: d, file: markFile[servedMark]{path: filepath.Join(d.Path, servedFile)}}
	mark, found := readMark[servedMark](s.file.path)
	switch status := d.Info().Status(); {
	case found && status != StatusEmpty:
		for _, p := range mark {
			if p.Until == 0 {
				break
			}
			period := ServicePeriod{From: time.Unix(0, p.From), Until: time.Unix(0, p.Until), HadActivity: p.HadActivity}
			if p.Resumed != 0 {
				period.Resumed = time.Unix(0, p.Resumed)
			}
			s.Previous = append(s.Previous, period)
		}
		return s, nil
	case status == StatusMember && !d.Info().stillStopped(lastIndex): // releases up to 0.6.0 keep no record
		s.Previous = allThePast()
	}
	// A member must be able to start with a full disk. Save tries again.
	if err := s.file.writeDurably(markOf(s.Previous)); err != nil && d.Info().Status() != StatusMember {
		s.close()
		return nil, cannotUse(s.file.path, err)
	}
	return s, nil
}

// Save replaces the record. It also notices if a copy has been written over the directory's files, which keep their identity then.
func (s *ServiceHistory) Save(periods []ServicePeriod) {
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
func (s *ServiceHistory) Sync() {
	if f, err := os.OpenFile(s.file.path, os.O_WRONLY, 0); err == nil {
		_ = durable.SyncData(f) // the next Save writes all of it again
		f.Close()
	}
}

func (s *ServiceHistory) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.file.close()
}
