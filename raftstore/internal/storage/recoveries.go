package storage

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/durable"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/crypt"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// Recovery records that a node's data was turned into a new cluster. The nodes of both clusters keep it; see membership/DESIGN.md.
type Recovery struct {
	ID         string            `json:"id"`      // random
	Node       string            `json:"node"`    // whose data it was
	OldCluster string            `json:"of"`      // the id of the old cluster
	Log        format.Position   `json:"log"`     // how far the node had got there
	Members    map[string]string `json:"members"` // the addresses of the old cluster's nodes, by id
	At         time.Time         `json:"at"`      // by the clock of the node that keeps this record
	// Started is when the new cluster first had a leader, by the same clock. It is zero until then.
	Started time.Time `json:"started,omitzero"`
	// HadActivity means that the new cluster has applied a command other than housekeeping. It is never reset.
	HadActivity bool `json:"worked,omitempty"`
	// Moved means that several members got new addresses. Whatever still runs at the old ones is a leftover, and not the original.
	Moved bool `json:"moved,omitempty"`
	// StoppedAt is the last index of the node that keeps this record, if the recovery has stopped that node. Otherwise, it is 0.
	StoppedAt uint64 `json:"stopped_at,omitempty"`
	// Void means that the old cluster goes on all the same. It is never reset.
	Void bool `json:"void,omitempty"`
}

// Recoveries returns a copy of the recoveries that the node knows of.
func (m NodeInfo) Recoveries() []Recovery {
	if m.KnownRecoveries == nil {
		return nil
	}
	return slices.Clone(*m.KnownRecoveries)
}

// SetRecoveries replaces them. The list must not be changed afterward.
func (m *NodeInfo) SetRecoveries(list []Recovery) {
	m.KnownRecoveries = nil
	if len(list) > 0 {
		m.KnownRecoveries = &list
	}
}

// stillStopped reports whether a recovery has stopped the node, and no earlier release has added to its log since.
func (m NodeInfo) stillStopped(lastIndex uint64) bool {
	return slices.ContainsFunc(m.Recoveries(), func(r Recovery) bool {
		return !r.Void && r.OldCluster == m.Cluster && r.StoppedAt > 0 && lastIndex <= r.StoppedAt
	})
}

// VoidRecoveries makes a stopped node ignore all recoveries of its cluster so far, including those that it has yet to hear of.
// It reports whether the node had been replaced by one.
func VoidRecoveries(path string) (replaced bool, _ error) {
	d, err := OpenDir(path, "", &crypt.Keyring{})
	if err != nil {
		return false, err
	}
	defer d.Close()
	served := markFile[servedMark]{path: filepath.Join(path, servedFile)}
	defer served.close()
	if err := served.writeDurably(markOf(allThePast())); err != nil {
		return false, cannotUse(served.path, err)
	}
	err = d.Update(func(m *NodeInfo) {
		list := m.Recoveries()
		for i, r := range list {
			if !r.Void && r.OldCluster == m.Cluster {
				list[i].Void, replaced = true, true
			}
		}
		m.SetRecoveries(list)
	})
	return replaced, err
}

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
