package storage

import (
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
)

const servedFile = "served.mark"

// Period is a time in which a node's cluster had a leader, by that node's own clock.
type Period struct{ From, Until time.Time }

// MaxPeriods is how many periods fit in a sector.
const MaxPeriods = 30

// servedMark has Unix times in nanoseconds. Unused periods are zero.
type servedMark [MaxPeriods]struct{ From, Until int64 }

func markOf(periods []Period) (mark servedMark) {
	now := time.Now() // the wall clock may have been set since a period began
	for i, p := range periods {
		mark[i].From, mark[i].Until = now.Add(p.From.Sub(now)).UnixNano(), now.Add(p.Until.Sub(now)).UnixNano()
	}
	return mark
}

// allThePast is the record of a cluster that must be assumed to have served until now.
func allThePast() []Period { return []Period{{time.Unix(0, 0), time.Now()}} }

// Served is a node's record of when its cluster has served. Its updates are not synced, so a power failure may undo the latest.
type Served struct {
	Earlier []Period // from before this start, oldest first

	dir     *Dir
	mu      longlock.Mutex
	file    markFile[servedMark]
	written *servedMark // nil if the file's content is not known
	closed  bool
}

func (d *Dir) openServed() (*Served, error) {
	s := &Served{dir: d, file: markFile[servedMark]{path: filepath.Join(d.Path, servedFile)}}
	mark, found := readMark[servedMark](s.file.path)
	switch status := d.Info().Status(); {
	case found && status != Empty:
		for _, p := range mark {
			if p.Until != 0 {
				s.Earlier = append(s.Earlier, Period{time.Unix(0, p.From), time.Unix(0, p.Until)})
			}
		}
		return s, nil
	case status == Member: // releases up to 0.6.0 keep no record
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

func (s *Served) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.file.close()
}
