package storage

import (
	"os"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
)

// This file stores the periods in which a node's cluster was serving. Package membership compares them with the time of
// a recovery (see recoveries.go), to decide whether the cluster has been replaced.

// serviceHistoryFile is the name of the ServiceHistory's file. It matches RestoreFilePattern on purpose, so that
// earlier releases delete it when they start. They would not keep it up to date, and the duration of a rollback would
// then pass for an outage.
const serviceHistoryFile = "restore-served.tmp"

// ServicePeriod is an interval in which a node's cluster had a leader, by that node's own clock.
type ServicePeriod struct {
	From, Until time.Time
	Resumed     time.Time // when the cluster was serving again, and not merely starting; zero if it never was
	HadActivity bool      // the cluster applied a new command other than housekeeping
}

// MaxServicePeriods is how many periods fit in a sector.
const MaxServicePeriods = 20

// serviceRecord is the stored form of the service periods, with Unix times in nanoseconds. Unused elements are zero.
type serviceRecord [MaxServicePeriods]struct {
	From, Until, Resumed int64
	HadActivity          bool
}

// encodePeriods converts at most MaxServicePeriods periods to their stored form.
func encodePeriods(periods []ServicePeriod) (record serviceRecord) {
	// The wall clock may have been set since a period began. So each time is dated from now, by the monotonic clock.
	now := time.Now()
	for i, p := range periods {
		record[i].From, record[i].Until = now.Add(p.From.Sub(now)).UnixNano(), now.Add(p.Until.Sub(now)).UnixNano()
		record[i].HadActivity = p.HadActivity
		if !p.Resumed.IsZero() {
			record[i].Resumed = now.Add(p.Resumed.Sub(now)).UnixNano()
		}
	}
	return record
}

// servedUntilNow returns the history of a cluster that must be assumed to have always served.
func servedUntilNow() []ServicePeriod {
	return []ServicePeriod{{From: time.Unix(0, 0), Until: time.Now()}}
}

// ServiceHistory stores the periods in which a node's cluster has served. A power failure may undo the updates since
// the last Sync.
type ServiceHistory struct {
	Previous []ServicePeriod // as found at startup, oldest first

	dir     *Dir
	mu      syncutil.Mutex // guards the fields below, and is held while the file is written
	file    recordFile[serviceRecord]
	written *serviceRecord // what the file should contain; nil if that is not known
	closed  bool
}

// openServiceHistory reads the service history, or creates it if the file is unusable or the node is empty. A member
// without a history assumes that its cluster has always served, unless a recovery has stopped it. lastIndex is the end
// of the log.
func (d *Dir) openServiceHistory(lastIndex uint64) (*ServiceHistory, error) {
	s := &ServiceHistory{dir: d, file: recordFile[serviceRecord]{path: filepath.Join(d.Path, serviceHistoryFile)}}
	record, found := readRecord[serviceRecord](s.file.path)
	switch status := d.Info().Status(); {
	case found && status != StatusEmpty:
		for _, p := range record {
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
	case status == StatusMember && !d.Info().isStoppedByRecovery(lastIndex): // releases up to 0.6.0 keep no record
		s.Previous = servedUntilNow()
	}
	// A member must be able to start with a full disk. Save tries again.
	if err := s.file.writeDurably(encodePeriods(s.Previous)); err != nil && d.Info().Status() != StatusMember {
		s.close()
		return nil, cannotUse(s.file.path, err)
	}
	return s, nil
}

// Save replaces the stored periods, without syncing them. It ignores a failed write, which the next call makes up for.
//
// Save also stops the node if the file does not contain what was last written. That reveals a copy that has been
// written over the directory's files, which the presenceChecker misses, because the files keep their identity.
func (s *ServiceHistory) Save(periods []ServicePeriod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.dir.presence.failure.Load() != nil {
		return
	}
	stored, ok := readRecord[serviceRecord](s.file.path)
	if ok && s.written != nil && stored != *s.written {
		_ = s.dir.presence.fail(s.file.path) // it stops the node
		return
	}
	s.written = new(encodePeriods(periods))
	if s.file.write(*s.written) != nil || !ok { // the next call opens or creates it again
		s.file.close()
		s.file.file, s.written = nil, nil
	}
}

// Sync makes the history durable, if the disk allows. It uses a descriptor of its own, so that a slow disk delays
// neither Save nor close.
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
