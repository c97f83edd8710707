package raftstore

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// hasWork reports whether the state may hold something that a user has put there.
func (a *applier) hasWork() bool {
	if m, ok := a.machine.(commandset.Housekeeper); ok {
		return m.HasWork()
	}
	return a.worked.Load() || a.restored.Load() > 0
}

// noteWork is called before a command is applied.
func (a *applier) noteWork(command []byte) {
	if !a.worked.Load() && (a.typed == nil || !typed.IsKindsEntry(command)) {
		a.worked.Store(true)
	}
}
