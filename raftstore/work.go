package raftstore

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// hasWork reports whether the state may hold something that a user has put there.
func (a *applier) hasWork() bool {
	if m, ok := a.machine.(commandset.WorkHolder); ok {
		return m.HasWork()
	}
	return a.work.Load() != nil || a.restored.Load() > 0
}

// noteWork is called before a command is applied.
func (a *applier) noteWork(e Entry) {
	m, ok := a.machine.(commandset.Housekeeper)
	reinstates := ok && m.IsReinstatement(e.Data)
	if w := a.work.Load(); reinstates || ((w == nil || w.Term < e.Term) && !a.isHousekeeping(e.Data)) {
		a.work.Store(&membership.Activity{Term: e.Term, At: time.Now(), Reinstates: reinstates})
	}
}

func (a *applier) isHousekeeping(command []byte) bool {
	if m, ok := a.machine.(commandset.Housekeeper); ok {
		return m.IsHousekeeping(command)
	}
	return a.typed != nil && typed.IsKindsEntry(command)
}
