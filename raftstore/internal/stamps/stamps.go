// Package stamps has counterparts of raftstore.Timed and raftstore.Dated. Package remote exports them, so that a client
// can import a service's argument types without linking Raft.
package stamps

import "time"

// Timed gives a command that embeds it the log time. It has the same JSON as raftstore.Timed.
type Timed struct {
	Now time.Time `json:"logTime,omitzero"`
}

// Dated gives a command that embeds it the leader's wall-clock time. It has the same JSON as raftstore.Dated.
type Dated struct {
	WallTime time.Time `json:"leaderWallTime,omitzero"`
}

func (t *Timed) setLogTime(now time.Time)  { t.Now = now }
func (d *Dated) setWallTime(now time.Time) { d.WallTime = now }

// HasTimed is implemented by pointers to the types that embed Timed.
type HasTimed interface{ setLogTime(time.Time) }

// HasDated is implemented by pointers to the types that embed Dated.
type HasDated interface{ setWallTime(time.Time) }

var (
	_ HasTimed = (*Timed)(nil)
	_ HasDated = (*Dated)(nil)
)

// Set stores the log time and the wall-clock time in the Timed and the Dated that command embeds, if any. command must
// be a pointer.
func Set(command any, logTime, wallTime time.Time) {
	if t, ok := command.(HasTimed); ok {
		t.setLogTime(logTime)
	}
	if d, ok := command.(HasDated); ok {
		d.setWallTime(wallTime)
	}
}
