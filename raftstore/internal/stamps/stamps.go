// Package stamps has twins of raftstore.Timed and raftstore.Dated, for types that a client must be able to import without Raft.
package stamps

import "time"

// Timed is stored exactly like raftstore.Timed.
type Timed struct {
	Now time.Time `json:"logTime,omitzero"`
}

// Dated is stored exactly like raftstore.Dated.
type Dated struct {
	WallTime time.Time `json:"leaderWallTime,omitzero"`
}

func (t *Timed) setLogTime(now time.Time)  { t.Now = now }
func (d *Dated) setWallTime(now time.Time) { d.WallTime = now }

// HasTimed is implemented by the types that embed Timed.
type HasTimed interface{ setLogTime(time.Time) }

// HasDated is implemented by the types that embed Dated.
type HasDated interface{ setWallTime(time.Time) }

var (
	_ HasTimed = (*Timed)(nil)
	_ HasDated = (*Dated)(nil)
)

// Set sets the times that a command embeds.
func Set(command any, log, wall time.Time) {
	if t, ok := command.(HasTimed); ok {
		t.setLogTime(log)
	}
	if d, ok := command.(HasDated); ok {
		d.setWallTime(wall)
	}
}
